//! `kelp put`: writes one key.

use std::ffi::OsString;
use std::io::Read;
use std::os::unix::ffi::OsStringExt;

use clap::Args;
use kelp_command::{Exit, Failure, terminal};
use kelp_wire::LARGE_VALUE_BYTES_MAX;
use serde_json::json;

use super::DataArgs;
use super::expire::TtlArgs;
use crate::base::{Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct PutArgs {
    /// The key, 1 byte to 32 KiB
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    /// The value, up to 16 MiB; - reads it unchanged from standard input
    #[arg(allow_negative_numbers = true)]
    value: OsString,
    #[command(flatten)]
    ttl: TtlArgs,
    #[command(flatten)]
    client: DataArgs,
}

const EXAMPLES: &str = "\
When it returns with exit code 0 the value is on the disks of a majority of nodes.

Examples:
  kelp put greeting 'hello, kelp'
  kelp put logo - < logo.png
  kelp put session:7 ann --ttl 30m
  kelp put -- -key-with-a-dash value";

pub(crate) fn run(args: PutArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let key = args.key.into_vec();
    let value = match args.value.into_vec() {
        text if text == b"-" => read_value(terminal::input()?.lock())?,
        text => text,
    };
    let options = target.write_options(args.ttl.expiry());
    let written = target.call(async |client| client.put_with(key, value, &options).await)?;
    if target.output == OutputFormat::Json {
        terminal::line(json!({ "revision": written.revision.get() }))?;
    }
    Ok(Exit::Done)
}

/// Reads at most one byte over the limit, so that an oversized value gets the usual error.
fn read_value(input: impl Read) -> Result<Vec<u8>, Failure> {
    let limit = u64::try_from(LARGE_VALUE_BYTES_MAX + 1).expect("16 MiB fits");
    let mut value = Vec::new();
    input
        .take(limit)
        .read_to_end(&mut value)
        .map_err(|error| Failure::usage(format!("cannot read standard input: {error}")))?;
    Ok(value)
}

#[cfg(test)]
mod tests;
