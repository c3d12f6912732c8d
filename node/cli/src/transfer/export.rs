//! `kelp export`: its arguments. `kelp_transfer` does the work.

mod source;

use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use kelp_command::{Exit, Failure};
use kelp_redis::rdb::{DataKinds, Dialect, Selection};
use kelp_transfer::export::{self, ExportOptions};
use kelp_transfer::record::unescape;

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
    /// Export only keys with this prefix, and no functions
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    prefix: Option<OsString>,
    /// Export only these databases, such as 0 or 1,16-255. Functions go with database 0
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = parse_databases)]
    database: Vec<RangeInclusive<u8>>,
    /// Leave these out, separated by commas
    #[arg(long, value_enum, value_name = "KINDS", value_delimiter = ',')]
    without: Vec<DataKind>,
    /// Give tsv a third column with the expiry times of keys. The other formats always have them
    #[arg(long)]
    deadlines: bool,
    /// Resume an interrupted export to FILE
    #[arg(long, requires = "file", conflicts_with = "resume_after")]
    resume: bool,
    /// Start after this key, as printed by an interrupted export to standard output or a pipe
    /// (escapes: \t \n \r \\ \xHH)
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    resume_after: Option<String>,
    /// The database of that key [default: 0]
    #[arg(long, value_name = "N", requires = "resume_after")]
    resume_database: Option<u8>,
    #[command(flatten)]
    client: ClientArgs,
}

/// The oldest server that is to load the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum RdbReader {
    /// Also every later Redis and Valkey. It has no TTLs of hash fields
    #[value(name = "redis-7.2")]
    Common,
    /// Not Valkey
    #[value(name = "redis-7.4")]
    Redis,
    /// Not Valkey. It holds every stream exactly
    #[value(name = "redis-8.8")]
    Redis8_8,
    /// Not Redis
    #[value(name = "valkey-9")]
    Valkey,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum DataKind {
    /// The TTLs of keys and of hash fields
    Ttls,
    /// Only those of hash fields
    FieldTtls,
    /// Hashes, lists, sets, sorted sets and streams
    Collections,
    /// Strings that are longer than a value may be, such as large bitmaps
    LongStrings,
    /// Function libraries
    Functions,
}

const EXAMPLES: &str = "\
An export is one moment of all databases, with their TTLs and the functions. Each shard has its
own moment. Keys are written in order, and `kelp import` reads them back.

jsonl holds everything. RDB is for Redis and Valkey, and tsv for the plain values of database 0.
If the format cannot hold something, the exit code is 1, unless a flag has left that out.

Output goes to FILE.part, which replaces FILE when complete. --resume continues it, at another
moment. Only its owner can read a new file. Pipes and devices are streamed to.

Examples:
  kelp export all.jsonl
  kelp export dump.rdb
  kelp export values.tsv --without ttls,collections
  kelp export --prefix user: --format jsonl | gzip > users.jsonl.gz
  kelp export all.jsonl --resume";

pub(crate) fn run(args: ExportArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let lacks = |kind| args.without.contains(&kind);
    let without = DataKinds {
        key_ttls: lacks(DataKind::Ttls),
        field_ttls: lacks(DataKind::Ttls) || lacks(DataKind::FieldTtls),
        collections: lacks(DataKind::Collections),
        long_strings: lacks(DataKind::LongStrings),
        functions: lacks(DataKind::Functions),
    };
    if args.deadlines && without.key_ttls {
        let text = "give --deadlines or --without ttls, not both";
        return Err(Failure::usage(text));
    }
    let after = args.resume_after.map(|text| unescape(text.as_bytes()));
    let after = after.transpose();
    let after = after.map_err(|error| Failure::usage(format!("--resume-after: {error}")))?;
    let databases = Some(args.database).filter(|ranges| !ranges.is_empty());
    let options = ExportOptions {
        file: args.file,
        format: args.format.map(RecordFormat::into_format),
        rdb_for: args.rdb_for.map(RdbReader::dialect),
        selection: Selection {
            databases: databases.map(|ranges| ranges.into_iter().flatten().collect()),
            prefix: args.prefix.map_or_default(OsString::into_vec),
            after: after.map(|key| (args.resume_database.unwrap_or(0), key)),
            without,
        },
        deadlines: args.deadlines,
        resume: args.resume,
    };
    export::run(options, &source::Cluster(args.client.resolve(context)?))
}

pub(super) fn parse_databases(text: &str) -> Result<RangeInclusive<u8>, &'static str> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.trim().parse(), last.trim().parse()) {
        (Ok(first), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err("give numbers from 0 to 255, or ranges such as 0-15"),
    }
}

impl RdbReader {
    fn dialect(self) -> Dialect {
        match self {
            Self::Common => Dialect::Common,
            Self::Redis => Dialect::Redis,
            Self::Redis8_8 => Dialect::Redis8_8,
            Self::Valkey => Dialect::Valkey,
        }
    }
}
