//! `kelp export`: its arguments. `kelp_transfer` does the work.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::Args;
use kelp_command::{Exit, Failure};
use kelp_transfer::export::{self, ExportOptions};

use super::rdb::{self, RdbReader};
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
    /// Write an RDB file for this server [default: redis-7.2 for *.rdb]
    #[arg(long, value_enum, value_name = "SERVER", conflicts_with = "format")]
    rdb_for: Option<RdbReader>,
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

An RDB file is a snapshot: it has all databases, expiry times and functions of one moment, and
Redis and Valkey load it. Each shard has its own moment. The user needs the role backup for it.

Examples:
  kelp export dump.rdb
  kelp export backup.tsv
  kelp export --prefix user: --format jsonl | gzip > users.jsonl.gz
  kelp export backup.tsv --resume";

pub(crate) fn run(args: ExportArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let target = args.client.resolve(context)?;
    let extension = args.file.as_deref().and_then(Path::extension);
    let is_named_rdb = extension.is_some_and(|extension| extension.eq_ignore_ascii_case("rdb"));
    if args.rdb_for.is_some() || (is_named_rdb && args.format.is_none()) {
        if args.prefix.is_some() || args.resume || args.resume_after.is_some() {
            let text =
                "an RDB file has all keys of one moment: it takes no prefix, and is not resumed";
            return Err(Failure::usage(text));
        }
        let reader = args.rdb_for.unwrap_or_default();
        return rdb::run(&target, args.file.as_deref(), reader);
    }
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
