//! `kelp incr`: adds to the number in a key.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use clap::Args;
use kelp_command::{Exit, Failure, terminal};
use serde_json::json;

use super::DataArgs;
use super::expire::TtlArgs;
use crate::base::{Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = "\
Adds atomically and prints the new value. The key holds a signed 64-bit decimal integer; an
absent key counts as 0. --ttl applies only if the key is created; an existing key keeps its TTL.

Examples:
  kelp incr visitors
  kelp incr stock -3
  kelp incr calls:ann --ttl 1m          calls in a minute")]
pub(crate) struct IncrArgs {
    /// The key
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    /// The amount to add; negative to subtract
    #[arg(default_value_t = 1, allow_negative_numbers = true)]
    by: i64,
    #[command(flatten)]
    ttl: TtlArgs,
    #[command(flatten)]
    client: DataArgs,
}

pub(crate) fn run(args: IncrArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let key = args.key.into_vec();
    let options = target.write_options(args.ttl.expiry());
    let sum = target.call(async |client| client.increment_with(key, args.by, &options).await)?;
    if target.output == OutputFormat::Json {
        terminal::line(json!({ "value": sum.value, "revision": sum.revision.get() }))?;
    } else {
        terminal::line(sum.value)?;
    }
    Ok(Exit::Done)
}
