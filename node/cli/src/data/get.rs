//! `kelp get`: reads one key.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;

use clap::Args;
use kelp_client::Record;
use kelp_command::json_bytes::JsonBytes;
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_transfer::record::escape;
use serde_json::json;

use super::DataArgs;
use super::collection::Collection;
use super::ttl::millis;
use crate::base::{Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct GetArgs {
    /// The key
    #[arg(allow_negative_numbers = true)]
    key: OsString,
    #[command(flatten)]
    client: DataArgs,
}

const EXAMPLES: &str = "\
Prints the exact bytes of the value and a line feed; -o raw omits the line feed.
Exit code 1: no such key. By default the read sees every acknowledged write, on any node.
A Redis collection is shown with one line for each element, and tabs between its columns.
One that is too large for one read, and changes between its reads, ends with exit code 5.

Examples:
  kelp get greeting
  kelp get logo -o raw > logo.png
  kelp get greeting -o json             key, value, revision and TTL";

pub(crate) fn run(args: GetArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let key = args.key.into_vec();
    let options = target.request_options();
    block_on(async {
        let (client, key, options) = (&target.client()?, &key[..], &options);
        let kind = match client.get_with(key, options).await {
            Ok(record) => {
                let record = record.ok_or_else(|| absent(key))?;
                return terminal::data(&printed(key, &record, target.output));
            }
            Err(error) => error.wrong_type().ok_or(error)?,
        };
        let collection = Collection {
            client,
            options,
            key,
            kind,
        };
        match target.output {
            OutputFormat::Table => collection.print_lines().await,
            OutputFormat::Json => collection.print_json().await,
            OutputFormat::Raw => {
                Err(not_plain(key, kind.name()).hint("without `-o raw`, its elements are shown"))
            }
        }
    })?;
    Ok(Exit::Done)
}

/// The error for a missing key.
pub(crate) fn absent(key: &[u8]) -> Failure {
    Failure::negative(format!("no key '{}'", escape(key)))
}

/// The error for a key whose value `-o raw` cannot print.
pub(super) fn not_plain(key: &[u8], type_name: &str) -> Failure {
    let long = if type_name == "string" {
        "very long "
    } else {
        ""
    };
    Failure::usage(format!(
        "'{}' holds a {long}{type_name}, not a plain value",
        escape(key)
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
