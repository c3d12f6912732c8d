//! `kelp import`: writes the records of a file concurrently, and reports where to resume.

use std::io::{self, BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use encoding_rs::Encoding;
use futures_util::future::BoxFuture;
use indicatif::HumanBytes;
use kelp_client::{Client, ClientError, Expiry, RequestOptions};
use kelp_command::interruption::Interruption;
use kelp_command::progress::{Measure, Progress};
use kelp_command::{Environment, Exit, Failure, block_on, files, terminal};
use kelp_seams::{SystemClock, ThreadExecutor, blocking};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::record::{Columns, Layout, ReadError, Record, RecordError, RecordReader};
use crate::text::{Input, Text, Unpacked};

mod pipeline;
pub mod progress;
mod redis;
mod repeats;

use pipeline::{Batch, Certainty, Outcome, Pipeline, Sink, Stop};
use progress::count;
pub use redis::RedisOptions;
use redis::{Address, Files};

/// What to import, and how to read it.
#[derive(Debug)]
pub struct ImportOptions {
    /// The file, `-` for standard input, or the URL of a Redis server.
    pub file: PathBuf,
    /// `None` takes the format from the file's name and first bytes.
    pub format: Option<InputFormat>,
    /// The columns of the keys and the values, if the user has named one.
    pub columns: Option<Columns>,
    /// `None` is UTF-8, or UTF-16 if that is detected.
    pub encoding: Option<&'static Encoding>,
    /// The byte offset at which to start.
    pub resume_from: u64,
    pub redis: RedisOptions,
}

/// The format of an imported file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputFormat {
    Tsv,
    Jsonl,
    Csv,
    /// CSV without a header: two columns, the key and the value.
    CsvRows,
}

/// Advice for tab-separated text that is not in the format tsv.
const AS_SPREADSHEET: &str = "--format csv reads it as a spreadsheet's, with --key and --value for \
                              the names in its header, or with --no-header";

/// The number of batches read ahead; a batch is a megabyte, or one larger record.
const BATCHES_AHEAD: usize = 4;

/// Imports to the end, or until a signal or an error stops it.
pub fn run(
    options: &ImportOptions,
    clients: &Clients,
    environment: Environment<'_>,
) -> Result<Exit, Failure> {
    let is_for_records = options.format.is_some()
        || options.encoding.is_some()
        || options.columns.is_some()
        || options.resume_from > 0;
    let from_redis = |source| {
        if is_for_records {
            return Err(Failure::usage(
                "--format, --encoding, --resume-from and columns do not apply to an import from Redis",
            ));
        }
        block_on(redis::import(source, options.redis, clients))
    };
    if let Some(address) = Address::parse(&options.file.to_string_lossy(), environment)? {
        return from_redis(redis::Source::Live(address));
    }
    let manifest = Files::manifest_in(&options.file)?;
    let file = Opened::open(manifest.as_ref().unwrap_or(&options.file))
        .map_err(|failure| with_source_hint(failure, &options.file))?;
    if options.format.is_none() && Files::recognise(&file.contents.head) {
        return from_redis(redis::Source::Files(Files::open(file)?));
    }
    if options.redis != RedisOptions::default() {
        return Err(Failure::usage(
            "--follow, --scan and --no-compare apply only to an import from Redis",
        ));
    }
    let source = Source::open(options, file)?;
    block_on(import(options, clients, source))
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

/// Retries after an unknown outcome. Each uses another node, to survive a failover or two.
const REPEATS_MAX: u32 = 4;

/// Where records are written. A client connects at its first write.
pub struct Clients {
    /// For plain values, which may be written twice.
    pub values: Client,
    /// It has a session, because a repeated part of a collection would add its elements twice.
    pub exactly_once: Client,
    pub raise_revisions: RaiseRevisions,
}

/// Makes all later revisions of each shard higher than the given one. It blocks.
pub type RaiseRevisions = Arc<dyn Fn(u64) -> Result<(), Failure> + Send + Sync>;

async fn write_part(
    client: Client,
    database: u8,
    key: Vec<u8>,
    commands: Vec<Vec<Bytes>>,
) -> Result<Certainty, ClientError> {
    if commands.is_empty() {
        return Ok(Certainty::Once);
    }
    match super::redis_call::call(&client, database, &commands).await {
        Ok(_) => {}
        // A session keeps only short replies, and each entry of a stream is answered with its id.
        Err(ClientError::AnswerLost { .. }) => terminal::message(format!(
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
            let client = self.exactly_once.clone();
            return Box::pin(write_part(
                client,
                record.database,
                record.key,
                part.commands,
            ));
        }
        let client = self.values.clone();
        Box::pin(async move {
            let mut certainty = Certainty::Once;
            let options = RequestOptions {
                database: record.database,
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
            (Box::new(BufReader::new(terminal::input()?)), None)
        } else {
            let file = files::open(path).map_err(broken)?;
            let bytes = files::length(path).map_err(broken)?;
            let input = BufReader::with_capacity(1 << 16, file);
            (Box::new(input), Some(bytes))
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
    fn open(options: &ImportOptions, file: Opened) -> Result<Self, Failure> {
        let columns = options.columns.clone();
        let broken = |error: io::Error| Failure::file(Exit::Usage, &options.file, &error);
        let name = options.file.to_string_lossy();
        let mut text = Text::decode(file.contents, options.encoding).map_err(broken)?;
        let layout = match options.format {
            Some(InputFormat::Tsv) => Layout::tsv(columns),
            Some(InputFormat::Jsonl) => Layout::json(columns),
            Some(InputFormat::CsvRows) => Layout::rows(),
            Some(InputFormat::Csv) => Layout::csv(columns),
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
            .skip(options.resume_from)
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
    terminal::message(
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
        terminal::message(format!(
            "line {line} is not UTF-8: its bytes are taken as they are; --encoding windows-1252, or another, \
             reads them as letters"
        ));
    }
}

async fn import(
    options: &ImportOptions,
    clients: &Clients,
    source: Source,
) -> Result<Exit, Failure> {
    let progress = Progress::start("importing", Measure::Bytes(source.bytes));
    let started = Instant::now();
    let mut interruption = Interruption::new()?;
    let batches = read_ahead(source.reader, options.format.is_none());
    let show = |done: Outcome| progress.show(done.offset, || count(done.records));
    let mut pipeline = Pipeline::new(clients, options.resume_from, &show);
    let stop = tokio::select! {
        stop = pipeline.run(batches) => stop,
        failure = interruption.next() => Stop::Interrupted(failure),
    };
    let outcome = pipeline.outcome();
    progress.finish();
    let repeats = pipeline.repeats.summary();
    conclude(options, stop, outcome, started.elapsed(), &repeats)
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
                terminal::message(format!(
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
    options: &ImportOptions,
    stop: Stop,
    outcome: Outcome,
    elapsed: Duration,
    repeats: &str,
) -> Result<Exit, Failure> {
    let written = outcome.offset - options.resume_from;
    let failure = match stop {
        Stop::End => {
            terminal::message(format!(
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
        Stop::Refused { record, error } => {
            let exit = Failure::from(&error).exit;
            Failure::new(exit, format!("record {record}: {error}"))
        }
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

#[cfg(test)]
mod tests;
