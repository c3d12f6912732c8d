//! `kelp scan`: lists keys and values in order, page by page.

pub(crate) mod table;

use std::ffi::OsString;
use std::io::{self, BufWriter, Write};
use std::os::unix::ffi::OsStringExt;

use bytes::Bytes;
use clap::Args;
use kelp_client::{Entry, Revision, ScanOptions, ScanRange};
use kelp_command::json_bytes::JsonBytes;
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_transfer::record::escape;
use serde_json::json;

use super::DataArgs;
use super::get::not_plain;
use crate::base::{Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ScanArgs {
    /// Start key, inclusive [default: the first key]
    #[arg(allow_negative_numbers = true)]
    start: Option<OsString>,
    /// End key, exclusive [default: none]
    #[arg(allow_negative_numbers = true)]
    end: Option<OsString>,
    /// List only keys with this prefix
    #[arg(
        long,
        value_name = "TEXT",
        allow_hyphen_values = true,
        conflicts_with_all = ["start", "end"],
    )]
    prefix: Option<OsString>,
    /// List at most N records
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// List in descending key order
    #[arg(long)]
    reverse: bool,
    /// Omit the values
    #[arg(long)]
    keys_only: bool,
    /// Read from one consistent snapshot; the scan must finish within a minute
    #[arg(long)]
    snapshot: bool,
    #[command(flatten)]
    client: DataArgs,
}

const EXAMPLES: &str = "\
Prints one record per line: key, tab, value, escaped with \\t \\n \\r \\\\ and \\xHH. -o json
prints one object per line; -o raw prints only the unescaped values. Scans are read in pages, so
they do not block the cluster. Without --snapshot, concurrent writes may or may not appear.
A Redis collection, and a string over the limit of a value, has no value and a third column such
as type=hash. -o raw ends at such a key, with exit code 2.

Examples:
  kelp scan                              everything
  kelp scan --prefix user: --limit 10    the first ten users
  kelp scan a m                          keys from a up to, not including, m
  kelp scan --reverse --limit 1          the last key
  kelp scan -- -b -m                     keys that begin with a dash";

pub(crate) fn run(args: ScanArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.clone().resolve(context)?;
    let options = ScanOptions {
        range: range(args.start, args.end, args.prefix),
        limit: args.limit,
        reverse: args.reverse,
        keys_only: args.keys_only,
        snapshot: args.snapshot,
        request: target.request_options(),
        ..ScanOptions::default()
    };
    if terminal::is_shell_screen() && target.output == OutputFormat::Table {
        return block_on(table::print(&target, options));
    }
    block_on(async {
        let mut scan = target.client()?.scan(options);
        let mut output = BufWriter::new(terminal::Output);
        while let Some(page) = scan.next_entries().await? {
            for entry in &page {
                let is_raw_value = target.output == OutputFormat::Raw && !args.keys_only;
                if is_raw_value && entry.content.value().is_none() {
                    output.flush().map_err(|error| Failure::output(&error))?;
                    let failure = not_plain(&entry.key, entry.content.type_name());
                    return Err(failure.hint("without `-o raw`, such keys are listed"));
                }
                let written = write_entry(&mut output, entry, target.output, args.keys_only);
                written.map_err(|error| Failure::output(&error))?;
            }
            output.flush().map_err(|error| Failure::output(&error))?;
        }
        Ok(Exit::Done)
    })
}

fn range(start: Option<OsString>, end: Option<OsString>, prefix: Option<OsString>) -> ScanRange {
    let bytes = |text: OsString| Bytes::from(text.into_vec());
    match (prefix, start, end) {
        (Some(prefix), _, _) => ScanRange::Prefix(bytes(prefix)),
        (None, None, None) => ScanRange::All,
        (None, start, end) => ScanRange::Between {
            start: start.map_or_default(bytes),
            // An empty END means the end of all keys: nothing sorts before the empty key.
            end: end.map(bytes).filter(|end| !end.is_empty()),
        },
    }
}

/// The object of a key that has no value to show.
pub(super) fn typed_json(key: &[u8], revision: Revision, type_name: &str) -> String {
    json!({ "key": JsonBytes::of(key), "revision": revision.get(), "type": type_name }).to_string()
}

fn write_entry(
    output: &mut impl Write,
    entry: &Entry,
    format: OutputFormat,
    keys_only: bool,
) -> io::Result<()> {
    let (key, type_name) = (&entry.key, entry.content.type_name());
    match (format, entry.content.value()) {
        (OutputFormat::Json, None) => {
            writeln!(output, "{}", typed_json(key, entry.revision, type_name))
        }
        (OutputFormat::Json, Some(value)) => {
            let mut line = json!({ "key": JsonBytes::of(key), "revision": entry.revision.get() });
            if !keys_only {
                line["value"] = json!(JsonBytes::of(value));
            }
            writeln!(output, "{line}")
        }
        (OutputFormat::Table, _) if keys_only => writeln!(output, "{}", escape(key)),
        (OutputFormat::Table, Some(value)) => {
            writeln!(output, "{}\t{}", escape(key), escape(value))
        }
        (OutputFormat::Table, None) => writeln!(output, "{}\t\ttype={type_name}", escape(key)),
        (OutputFormat::Raw, value) => {
            output.write_all(value.filter(|_| !keys_only).unwrap_or(key))?;
            output.write_all(b"\n")
        }
    }
}

#[cfg(test)]
mod tests;
