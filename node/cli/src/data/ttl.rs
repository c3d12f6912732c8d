//! `kelp ttl`: shows a key's remaining TTL.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

use clap::Args;
use kelp_command::json_bytes::JsonBytes;
use kelp_command::{Exit, Failure, terminal};
use serde_json::json;

use super::DataArgs;
use super::get::absent;
use crate::base::{Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = "\
Prints the milliseconds that are left, as in 4999ms, or `never`. Exit code 1: no such key.

Examples:
  kelp ttl session:7
  kelp ttl session:7 -o json            ttl_ms is null for a key without a TTL")]
pub(crate) struct TtlArgs {
    /// The key
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    #[command(flatten)]
    client: DataArgs,
}

pub(crate) fn run(args: TtlArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let key = args.key.into_vec();
    let record = target.call(async |client| client.head(&key, &target.request_options()).await)?;
    let time_left = record.ok_or_else(|| absent(&key))?.time_left;
    let line = match (target.output, time_left) {
        (OutputFormat::Json, left) => {
            json!({ "key": JsonBytes::of(&key), "ttl_ms": left.map(millis) }).to_string()
        }
        (_, Some(left)) => format!("{}ms", millis(left)),
        (_, None) => "never".to_owned(),
    };
    terminal::line(line)?;
    Ok(Exit::Done)
}

/// At most a thousand years, by the protocol.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
