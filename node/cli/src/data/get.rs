//! `kelp get`: reads one key.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use clap::Args;
use kelp_client::{CollectionType, Record};
use kelp_command::json_bytes::JsonBytes;
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_transfer::record::escape;
use serde_json::json;

use super::ttl::millis;
use crate::base::{ClientArgs, Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct GetArgs {
    /// The key
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    #[command(flatten)]
    client: ClientArgs,
}

const EXAMPLES: &str = "\
Prints the exact bytes of the value and a line feed; -o raw omits the line feed.
Exit code 1: no such key. By default the read sees every acknowledged write, on any node.
For a Redis collection, the error names its type and the command that reads it.

Examples:
  kelp get greeting
  kelp get logo -o raw > logo.png
  kelp get greeting -o json             key, value, revision and TTL";

pub(crate) fn run(args: GetArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let key = args.key.into_vec();
    let options = target.request_options();
    let record = block_on(async {
        let record = target.client()?.get_with(&key, &options).await;
        record.map_err(|error| match error.wrong_type() {
            Some(kind) => not_plain(&key, kind),
            None => error.into(),
        })
    })?;
    let record = record.ok_or_else(|| absent(&key))?;
    terminal::data(&printed(&key, &record, target.output))?;
    Ok(Exit::Done)
}

/// The error for a missing key.
pub(crate) fn absent(key: &[u8]) -> Failure {
    Failure::new(Exit::Negative, format!("no key '{}'", escape(key)))
}

/// The error for a collection, with the Redis command that reads it.
fn not_plain(key: &[u8], kind: CollectionType) -> Failure {
    let key = escape(key);
    let (name, range) = match kind {
        CollectionType::Hash => ("HGETALL", ""),
        CollectionType::List => ("LRANGE", " 0 -1"),
        CollectionType::Set => ("SMEMBERS", ""),
        CollectionType::SortedSet => ("ZRANGE", " 0 -1 WITHSCORES"),
        CollectionType::Stream => ("XRANGE", " - +"),
        _ => ("DUMP", ""),
    };
    Failure::usage(format!(
        "'{key}' holds a {}, not a plain value",
        kind.name()
    ))
    .hint(format!(
        "read it on the Redis port with `{name} '{key}'{range}`, \
         or with `kelp export --format jsonl --prefix '{key}'`"
    ))
}

fn printed(key: &[u8], record: &Record, output: OutputFormat) -> Vec<u8> {
    match output {
        OutputFormat::Raw => record.value.to_vec(),
        OutputFormat::Table => [&record.value[..], b"\n"].concat(),
        OutputFormat::Json => {
            let line = json!({
                "key": JsonBytes::of(key),
                "value": JsonBytes::of(&record.value),
                "revision": record.revision.get(),
                "ttl_ms": record.time_left.map(millis),
            });
            format!("{line}\n").into_bytes()
        }
    }
}

#[cfg(test)]
mod tests;
