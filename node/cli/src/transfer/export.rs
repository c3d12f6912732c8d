//! `kelp export`: its arguments. `kelp_transfer` does the work.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use kelp_command::{Exit, Failure};
use kelp_transfer::export::{self, ExportOptions};

use super::record::RecordFormat;
use crate::base::{ClientArgs, Context};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ExportArgs {
    /// The file, pipe or device; standard output when absent or -
    file: Option<PathBuf>,
    /// Record format [default: jsonl for *.jsonl, *.ndjson and *.json, else tsv]
    #[arg(long, value_enum)]
    format: Option<RecordFormat>,
    /// Export only keys with this prefix
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    prefix: Option<OsString>,
    /// Also export the expiry times of keys
    #[arg(long)]
    deadlines: bool,
    /// Resume an interrupted export to FILE
    #[arg(long, requires = "file", conflicts_with = "resume_after")]
    resume: bool,
    /// Start after this key, as printed by an interrupted export to standard output or a pipe
    /// (escapes: \t \n \r \\ \xHH)
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    resume_after: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

const EXAMPLES: &str = "\
Records are written in key order and in a canonical form, so exports of equal data are
identical. `kelp import` reads them back. An export is not a snapshot: it may include only some
concurrent writes. Without --deadlines, imported keys never expire. Output goes to FILE.part,
which replaces FILE when complete; --resume continues it. Pipes and devices are streamed to.
Only jsonl holds Redis collections: tsv names those that it omits, and the exit code is 1.

Examples:
  kelp export backup.tsv
  kelp export --prefix user: --format jsonl | gzip > users.jsonl.gz
  kelp export backup.tsv --resume";

pub(crate) fn run(args: ExportArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let options = ExportOptions {
        file: args.file,
        format: args.format.map(RecordFormat::into_format),
        prefix: args.prefix,
        deadlines: args.deadlines,
        resume: args.resume,
        resume_after: args.resume_after,
        request: target.request_options(),
    };
    export::run(options, &target.client()?)
}
