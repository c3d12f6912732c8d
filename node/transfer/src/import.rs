//! `kelp import`: writes the records of a file concurrently, and reports where to resume.

use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use encoding_rs::Encoding;
use futures_util::future::BoxFuture;
use indicatif::HumanBytes;
use kelp_client::{Client, ClientError, Expiry, RequestOptions};
use kelp_seams::{SystemClock, ThreadExecutor, blocking};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::record::Columns;
use super::record::Layout;
use super::record::ReadError;
use super::record::Record;
use super::record::RecordError;
use super::record::RecordReader;
use crate::base::progress::{Measure, Progress};
use crate::cli::base::connection::Target;
use crate::cli::base::interruption::Interruption;
use crate::cli::base::text::{Input, Text, Unpacked};
use crate::cli::base::{ClientArgs, Environment, Exit, Failure, client_runtime, console, files};

mod pipeline;
pub(crate) mod progress;
mod redis;
mod repeats;

use pipeline::{Batch, Certainty, Outcome, Pipeline, Sink, Stop};
use progress::count;
use redis::{Address, Files, RedisArgs};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ImportArgs {
    /// The file, - for standard input, or the URL of a Redis server
    file: PathBuf,
    /// Record format [default: jsonl for *.jsonl and *.json, csv for *.csv, else tsv]
    #[arg(long, value_enum)]
    format: Option<ImportFormat>,
    /// Column or field that holds the values; --key then names the one that holds the keys
    #[arg(long, value_name = "COLUMN", allow_hyphen_values = true)]
    value: Option<String>,
    /// Column or field that holds the keys; use this when --key names a TLS private key
    #[arg(long, value_name = "COLUMN", allow_hyphen_values = true)]
    key_column: Option<String>,
    /// With --format csv: the table has no header, and two columns, the key and the value
    #[arg(long, conflicts_with_all = ["value", "key_column"])]
    no_header: bool,
    /// Text encoding, such as windows-1252 [default: UTF-8, or UTF-16 if detected]
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    encoding: Option<&'static Encoding>,
    /// Resume at this byte offset, as printed by an interrupted import
    #[arg(long, value_name = "BYTES", default_value_t = 0)]
    resume_from: u64,
    /// How many connections to use
    #[arg(
        long,
        value_name = "N",
        default_value_t = 4,
        value_parser = clap::value_parser!(u16).range(1..=64),
    )]
    connections: u16,
    #[command(flatten)]
    redis: RedisArgs,
    #[command(flatten)]
    client: ClientArgs,
}

/// The format of an imported file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ImportFormat {
    /// KEY TAB VALUE, with \t \n \r \\ \xHH escapes; a table with a header if --value names a column
    Tsv,
    /// {"key":"..","value":".."}, with {"b64":".."} for bytes that are not UTF-8; or an array of them
    Jsonl,
    /// A table with a header, separated by commas, semicolons, tabs or bars
    Csv,
}

const EXAMPLES: &str = "\
Formats:
  tsv     a record per line: KEY TAB VALUE; tab, line feed, carriage return and backslash
          are written \\t \\n \\r \\\\, any byte \\xHH
  jsonl   {\"key\":\"..\",\"value\":\"..\"}, in sequence or in an array;
          {\"b64\":\"..\"} instead of a string for bytes that are not UTF-8;
          a number, boolean, object or array as the value is stored as its JSON text
  csv     a header, then a record per row; quotes as in spreadsheets
Gzip and zstd files are decompressed automatically. The columns of a table, and the fields of JSON,
are 'key' and 'value' unless --key and --value name others.

Every acknowledged record is durable on a majority. After an error, the import reports how many
records and bytes were written and how to resume; importing a record twice is harmless. If a key
appears more than once, the last record wins. During an election, a write waits up to 30 s, or
for --timeout if that is longer.

From Redis or Valkey: an RDB file, an append-only file or its directory, or a running server at
redis://[USER:PASSWORD@]HOST[:PORT][/DATABASE]; REDISCLI_AUTH can hold the password. All types and
TTLs are copied and then compared. The exit code is 1 if a key was skipped or differs.

Examples:
  kelp import packages.tsv
  kelp import people.csv --key id --value name
  kelp import dump.jsonl.gz
  kelp import dump.rdb
  kelp import redis://old-cache:6379 --follow
  jq -c '.[]' all.json | kelp import - --format jsonl
  kelp import packages.tsv --resume-from 1048576";

/// Advice for tab-separated text that is not in the format tsv.
const AS_SPREADSHEET: &str = "--format csv reads it as a spreadsheet's, with --key and --value for \
                              the names in its header, or with --no-header";

/// The number of batches read ahead; a batch is a megabyte, or one larger record.
const BATCHES_AHEAD: usize = 4;
/// The minimum timeout of a write, so that a long import survives a failover.
const TIMEOUT_MIN: Duration = Duration::from_secs(30);

fn parse_encoding(name: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label(name.as_bytes())
        .ok_or_else(|| "not known: utf-8, utf-16le, windows-1252 and shift_jis are some".to_owned())
}

pub(crate) fn run(
    mut args: ImportArgs,
    above: ClientArgs,
    environment: Environment<'_>,
) -> Result<Exit, Failure> {
    let columns = args.columns()?;
    if args.no_header && args.format != Some(ImportFormat::Csv) {
        return Err(Failure::usage("--no-header needs --format csv"));
    }
    let mut target = args.client.clone().resolve(above, environment)?;
    target.timeout = target.timeout.max(TIMEOUT_MIN);
    let is_for_records = args.format.is_some()
        || args.encoding.is_some()
        || columns.is_some()
        || args.resume_from > 0;
    let from_redis = |source| {
        if is_for_records {
            return Err(Failure::usage(
                "--format, --encoding, --resume-from and columns do not apply to an import from Redis",
            ));
        }
        client_runtime()?.block_on(redis::import(source, args.redis, &target))
    };
    if let Some(address) = Address::parse(&args.file.to_string_lossy(), environment)? {
        return from_redis(redis::Source::Live(address));
    }
    let manifest = Files::manifest_in(&args.file)?;
    let file = Opened::open(manifest.as_ref().unwrap_or(&args.file))
        .map_err(|failure| with_source_hint(failure, &args.file))?;
    if args.format.is_none() && Files::recognise(&file.contents.head) {
        return from_redis(redis::Source::Files(Files::open(file)?));
    }
    if args.redis != RedisArgs::default() {
        return Err(Failure::usage(
            "--follow, --scan and --no-compare apply only to an import from Redis",
        ));
    }
    let source = Source::open(&args, file, columns)?;
    client_runtime()?.block_on(import(&args, &target, source))
}

/// Adds advice for a data directory of Redis, and for a server's address without its scheme.
fn with_source_hint(failure: Failure, path: &Path) -> Failure {
    let text = path.to_string_lossy();
    let port = text.rsplit_once(':').map(|(_, port)| port.parse::<u16>());
    if files::list(path).is_ok() {
        failure.hint("name a file such as dump.rdb, or a directory of append-only files")
    } else if matches!(port, Some(Ok(_))) && !files::exists(path) {
        failure.hint("the address of a Redis server starts with redis://")
    } else {
        failure
    }
}

impl ImportArgs {
    /// The named columns. After `import`, with `--value` and no `--cert`, `--key` names a column.
    fn columns(&mut self) -> Result<Option<Columns>, Failure> {
        if self.value.is_some() && self.key_column.is_none() {
            self.key_column = self.client.take_key_without_certificate()?;
        }
        let columns = Columns::default();
        match (self.key_column.clone(), self.value.clone()) {
            (None, None) => Ok(None),
            (key, value) => Ok(Some(Columns {
                key: key.unwrap_or(columns.key),
                value: value.unwrap_or(columns.value),
                are_named: true,
            })),
        }
    }
}

/// Retries after an unknown outcome. Each uses another node, to survive a failover or two.
const REPEATS_MAX: u32 = 4;

/// Where records are written. A client connects at its first write.
struct Clients {
    values: Client,
    /// It has a session, because a repeated part would add its elements twice.
    collections: Client,
}

async fn write_part(
    client: Client,
    key: Vec<u8>,
    commands: Vec<Vec<Bytes>>,
) -> Result<Certainty, ClientError> {
    if commands.is_empty() {
        return Ok(Certainty::Once);
    }
    match super::redis_call::call(&client, &commands).await {
        Ok(_) => {}
        // A session keeps only short replies, and each entry of a stream is answered with its id.
        Err(ClientError::AnswerLost { .. }) => console::message(format!(
            "not checked for errors: a part of '{}' that the cluster executed, because its reply was lost",
            key.escape_ascii()
        )),
        Err(error) => return Err(error),
    }
    Ok(Certainty::Once)
}

impl Sink for Clients {
    fn put(&self, record: Record) -> BoxFuture<'static, Result<Certainty, ClientError>> {
        if let Some(part) = record.part {
            return Box::pin(write_part(
                self.collections.clone(),
                record.key,
                part.commands,
            ));
        }
        let client = self.values.clone();
        Box::pin(async move {
            let mut certainty = Certainty::Once;
            let options = RequestOptions {
                expiry: record.expires_ms.map_or(Expiry::Never, Expiry::At),
                ..RequestOptions::default()
            };
            for _ in 0..REPEATS_MAX {
                let written = client.put_with(&record.key, &record.value, &options);
                match written.await {
                    Ok(_) => return Ok(certainty),
                    Err(ClientError::OutcomeUnknown { .. }) => certainty = Certainty::Retried,
                    Err(error) => return Err(error),
                }
            }
            let written = client.put_with(&record.key, &record.value, &options);
            written.await.map(|_| certainty)
        })
    }
}

/// A file of any format, or standard input.
pub(crate) struct Opened {
    path: PathBuf,
    contents: Unpacked,
    /// The length of the contents, where it is known.
    bytes: Option<u64>,
}

impl Opened {
    fn open(path: &Path) -> Result<Self, Failure> {
        let broken = |error: io::Error| Failure::file(Exit::Usage, path, &error);
        let (input, bytes): (Input, _) = if path.as_os_str() == "-" {
            (Box::new(BufReader::new(console::input()?)), None)
        } else {
            let file = files::open(path).map_err(broken)?;
            let bytes = files::length(path).map_err(broken)?;
            (
                Box::new(BufReader::with_capacity(1 << 16, file)),
                Some(bytes),
            )
        };
        let contents = Unpacked::open(input).map_err(broken)?;
        Ok(Self {
            path: path.to_owned(),
            bytes: bytes.filter(|_| contents.is_as_saved),
            contents,
        })
    }
}

/// The records of an import.
struct Source {
    reader: RecordReader<Input>,
    /// The length of the text, where it is known.
    bytes: Option<u64>,
}

impl Source {
    fn open(args: &ImportArgs, file: Opened, columns: Option<Columns>) -> Result<Self, Failure> {
        let broken = |error: io::Error| Failure::file(Exit::Usage, &args.file, &error);
        let name = args.file.to_string_lossy();
        let mut text = Text::decode(file.contents, args.encoding).map_err(broken)?;
        let layout = match args.format {
            Some(ImportFormat::Tsv) => Layout::tsv(columns),
            Some(ImportFormat::Jsonl) => Layout::json(columns),
            Some(ImportFormat::Csv) if args.no_header => Layout::rows(),
            Some(ImportFormat::Csv) => Layout::csv(columns),
            None => {
                let head = text.input.fill_buf().map_err(broken)?;
                let layout = Layout::of_file(&name, head, columns);
                if layout == Layout::Lines {
                    if Layout::is_like_header(head) {
                        header_or_record(&name)?;
                    }
                    warn_if_not_utf8(head);
                }
                layout
            }
        };
        let reader = RecordReader::new(text.input, layout);
        let mut reader = reader
            .map_err(|error| Failure::usage(format!("{name}: {error}; nothing was written")))?;
        reader
            .skip(args.resume_from)
            .map_err(|error| Failure::usage(format!("--resume-from: {error}")))?;
        Ok(Self {
            reader,
            bytes: file.bytes.filter(|_| text.is_as_saved),
        })
    }
}

/// Handles a first line of `key TAB value` when no format is given. In tsv it is a record and gets
/// a warning; in a `.csv` file it is ambiguous and an error.
fn header_or_record(name: &str) -> Result<(), Failure> {
    if name.to_lowercase().contains(".csv") {
        return Err(Failure::usage(format!(
            "{name}: line 1: a header or a record? --format csv or --format tsv says it; nothing was written"
        )));
    }
    console::message(
        "line 1 is taken for a record; if it is a header, name its columns: --value value",
    );
    Ok(())
}

/// Warns about tsv that is not UTF-8: it is imported as raw bytes but may be in another encoding.
fn warn_if_not_utf8(head: &[u8]) {
    let Err(error) = str::from_utf8(head) else {
        return;
    };
    // No error length means that `head` merely ends inside a character.
    if error.error_len().is_some() {
        let before = head.get(..error.valid_up_to()).unwrap_or_default();
        let line = before.split(|byte| *byte == b'\n').count();
        console::message(format!(
            "line {line} is not UTF-8: its bytes are taken as they are; --encoding windows-1252, or another, \
             reads them as letters"
        ));
    }
}

async fn import(args: &ImportArgs, target: &Target, source: Source) -> Result<Exit, Failure> {
    let clients = Clients {
        values: target.client_over(usize::from(args.connections))?,
        collections: target.client_with_session()?,
    };
    let progress = Progress::start("importing", Measure::Bytes(source.bytes));
    let started = Instant::now();
    let mut interruption = Interruption::new()?;
    let batches = read_ahead(source.reader, args.format.is_none());
    let show = |done: Outcome| progress.show(done.offset, || count(done.records));
    let mut pipeline = Pipeline::new(&clients, args.resume_from, &show);
    let stop = tokio::select! {
        stop = pipeline.run(batches) => stop,
        failure = interruption.next() => Stop::Interrupted(failure),
    };
    let outcome = pipeline.outcome();
    progress.finish();
    let repeats = pipeline.repeats.summary();
    conclude(args, stop, outcome, started.elapsed(), &repeats)
}

/// Reads batches on an executor thread, with backpressure. Warns if a guessed format looks wrong.
fn read_ahead(
    mut reader: RecordReader<Input>,
    is_guessed: bool,
) -> mpsc::Receiver<Result<Batch, ReadError>> {
    let (sender, batches) = mpsc::channel(BATCHES_AHEAD);
    let executor = ThreadExecutor::new(Arc::new(SystemClock::new()));
    // Detached: the channel carries all results.
    drop(blocking(&executor, move || {
        loop {
            let (batch, fault) = Batch::read(&mut reader);
            if let Some((line, sign)) = reader.take_spreadsheet_sign().filter(|_| is_guessed) {
                console::message(format!(
                    "line {line} has {sign}, but the input is read as tsv: each line is a record, \
                     quotes stay, and a backslash begins an escape; {AS_SPREADSHEET}"
                ));
            }
            let at_end = batch.is_empty();
            // Stop if the receiver was dropped.
            if !at_end && sender.blocking_send(Ok(batch)).is_err() {
                return;
            }
            if let Some(fault) = fault {
                drop(sender.blocking_send(Err(fault)));
                return;
            }
            if at_end {
                return;
            }
        }
    }));
    batches
}

/// Reports the progress and, after a failure, how to resume.
fn conclude(
    args: &ImportArgs,
    stop: Stop,
    outcome: Outcome,
    elapsed: Duration,
    repeats: &str,
) -> Result<Exit, Failure> {
    let written = outcome.offset - args.resume_from;
    let failure = match stop {
        Stop::End => {
            console::message(format!(
                "imported {}, {} in {:.1} s{repeats}",
                count(outcome.records),
                HumanBytes(written),
                elapsed.as_secs_f64(),
            ));
            return Ok(Exit::Done);
        }
        Stop::Interrupted(failure) => failure,
        Stop::Input(error) => {
            let is_no_record = matches!(
                &error,
                ReadError::Line {
                    error: RecordError::NoTab | RecordError::Bare("tab") | RecordError::Escape(_),
                    ..
                }
            );
            let failure = Failure::usage(error.to_string());
            if is_no_record {
                failure.hint(AS_SPREADSHEET)
            } else {
                failure
            }
        }
        Stop::Refused { record, error } => refused(record, &error),
        Stop::Doubtful { record } => Failure::new(
            Exit::Unknown,
            format!(
                "record {record}: an earlier record with its key had to be repeated, and the first \
                 attempt may still come through"
            ),
        ),
    };
    Err(failure.hint(format!(
        "{} and {} bytes are surely written; continue with --resume-from {}",
        count(outcome.records),
        outcome.offset,
        outcome.offset,
    )))
}

fn refused(record: u64, error: &ClientError) -> Failure {
    let failure = Failure::from(error);
    Failure::new(failure.exit, format!("record {record}: {error}"))
}

#[cfg(test)]
mod tests;
