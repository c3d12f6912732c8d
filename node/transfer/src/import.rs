//! `kelp import`: writes the records of a file concurrently, and reports where to resume.

use std::io::{self, BufRead as _};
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
use kelp_command::words::counted;
use kelp_command::{Environment, Exit, Failure, block_on, files, terminal};
use kelp_seams::{SystemClock, ThreadExecutor, blocking};
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::record::{Columns, Layout, ReadError, Record, RecordError, RecordReader};
use crate::text::{Input, Text};

mod opened;
mod pipeline;
mod redis;
mod repeats;
pub mod undo;

use opened::Opened;
use pipeline::{Batch, Certainty, Outcome, Pipeline, Sink, Stop};
use redis::{Address, Files};
pub use redis::{RedisOptions, SourceTls};

/// What to import, and how to read it.
#[derive(Debug)]
pub struct ImportOptions {
    /// The file, `-` for standard input, or the URL of a Redis server.
    pub file: PathBuf,
    /// `None` takes the format from the file's name and first bytes.
    pub format: Option<InputFormat>,
    /// The columns of the keys and the values, if the user has named one.
    pub columns: Option<Columns>,
    /// `None` is UTF-8, or UTF-16 if a byte order mark says so.
    pub encoding: Option<&'static Encoding>,
    /// The byte offset at which to start.
    pub resume_from: u64,
    pub redis: RedisOptions,
    pub source_tls: SourceTls,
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
    if let Some(address) = Address::parse(
        &options.file.to_string_lossy(),
        &options.source_tls,
        environment,
    )? {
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
    let file = file.checked(|file| Source::check(options, file))?;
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

/// The records of an import.
struct Source {
    reader: RecordReader<Input>,
    /// The length of the text, where it is known.
    bytes: Option<u64>,
}

impl Source {
    /// Reads a file for what would make any of its records wrong.
    fn check(options: &ImportOptions, file: Opened) -> Result<(), Failure> {
        let is_compressed = !file.contents.is_as_saved;
        let checked = Self::open(options, file)?.reader.check(is_compressed);
        checked.map_err(|error| unwritten(options, &error))
    }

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
            None => Layout::of_file(&name, text.input.fill_buf().map_err(broken)?, columns),
        };
        let reader = RecordReader::new(text.input, layout);
        let mut reader = reader.map_err(|error| unwritten(options, &error))?;
        reader
            .skip(options.resume_from)
            .map_err(|error| Failure::usage(format!("--resume-from: {error}")))?;
        Ok(Self {
            reader,
            bytes: file.bytes.filter(|_| text.is_as_saved),
        })
    }
}

fn unwritten(options: &ImportOptions, error: &ReadError) -> Failure {
    Failure::usage(format!(
        "{}: {error}; nothing was written",
        options.file.display()
    ))
}

async fn import(
    options: &ImportOptions,
    clients: &Clients,
    source: Source,
) -> Result<Exit, Failure> {
    let progress = Progress::start("importing", Measure::Bytes(source.bytes));
    let started = Instant::now();
    let mut interruption = Interruption::new()?;
    let batches = read_ahead(source.reader);
    let show = |done: Outcome| progress.show(done.offset, || counted(done.records, "record"));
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

/// Reads batches on an executor thread, with backpressure.
fn read_ahead(mut reader: RecordReader<Input>) -> mpsc::Receiver<Result<Batch, ReadError>> {
    let (sender, batches) = mpsc::channel(BATCHES_AHEAD);
    let executor = ThreadExecutor::new(Arc::new(SystemClock::new()));
    // Detached: the channel carries all results.
    drop(blocking(&executor, move || {
        loop {
            let (batch, fault) = Batch::read(&mut reader);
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
                counted(outcome.records, "record"),
                HumanBytes(written),
                elapsed.as_secs_f64(),
            ));
            return Ok(Exit::Done);
        }
        Stop::Interrupted(failure) => failure,
        // Only a pipe gets here, or a file that has changed since its check.
        Stop::Input(error @ (ReadError::Format { .. } | ReadError::Input { .. })) => {
            return Err(match outcome.records {
                0 => unwritten(options, &error),
                records => Failure::usage(format!(
                    "{error}; the import has written {} before, which may be wrong: begin again at the start",
                    counted(records, "record")
                )),
            });
        }
        // The remedy changes earlier lines too, and so every offset.
        Stop::Input(
            error @ ReadError::Line {
                error: RecordError::Foreign(_),
                ..
            },
        ) => {
            let records = counted(outcome.records, "record");
            return Err(Failure::usage(format!(
                "{error}; the import has written {records} before: begin again at the start"
            )));
        }
        Stop::Input(error) => Failure::usage(error.to_string()),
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
        counted(outcome.records, "record"),
        outcome.offset,
        outcome.offset,
    )))
}

#[cfg(test)]
mod tests;
