//! Concurrent writes, acknowledged in file order.
//!
//! Progress is the longest prefix of acknowledged records. A record waits while a write to its key
//! is in flight, so the later record wins regardless of connections and retries.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::io::BufRead;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesOrdered, StreamExt};
use kelp_client::ClientError;
use kelp_command::Failure;
use tokio::sync::mpsc;

use super::repeats::Repeats;
use crate::record::{ReadError, Record, RecordReader};

/// Requests in flight: enough that the fixed cost of a commit is small beside its records.
pub(super) const REQUESTS_MAX: usize = 2_048;
/// Bytes in flight; a larger record is sent alone.
pub(super) const BYTES_MAX: usize = 8 << 20;
const BATCH_RECORDS_MAX: usize = 256;
/// Bytes of one batch; a larger record makes a batch of its own.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Records, each with its end offset.
#[derive(Debug, Default)]
pub(super) struct Batch {
    records: Vec<(Record, u64)>,
    bytes: usize,
}

impl Batch {
    /// Reads up to a full batch. Also returns the error that stopped reading, if any.
    pub(super) fn read<R: BufRead>(reader: &mut RecordReader<R>) -> (Self, Option<ReadError>) {
        let mut batch = Self::default();
        while !batch.is_full() {
            match reader.next() {
                Ok(Some((record, offset))) => batch.push(record, offset),
                Ok(None) => break,
                Err(error) => return (batch, Some(error)),
            }
        }
        (batch, None)
    }

    pub(super) fn push(&mut self, record: Record, offset: u64) {
        self.bytes += weight(&record);
        self.records.push((record, offset));
    }

    pub(super) fn is_full(&self) -> bool {
        self.records.len() >= BATCH_RECORDS_MAX || self.bytes >= BATCH_BYTES_MAX
    }

    /// True at the end of the input.
    pub(super) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }
}

/// The progress of an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Outcome {
    /// Records acknowledged without a gap.
    pub(super) records: u64,
    /// The end offset of the last of them.
    pub(super) offset: u64,
}

/// Why an import ended. A `record` is counted from 1 where this import began.
#[derive(Debug)]
pub(super) enum Stop {
    /// All records are acknowledged.
    End,
    /// A signal arrived.
    Interrupted(Failure),
    /// The input could not be read further.
    Input(ReadError),
    /// An earlier write to this record's key may still be applied and overwrite it.
    Doubtful { record: u64 },
    /// A write failed.
    Refused { record: u64, error: ClientError },
}

/// Whether an acknowledged record might be applied again later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Certainty {
    /// It was sent once.
    Once,
    /// It was retried after an unknown outcome, and the first attempt may still be applied. That is
    /// harmless unless the key gets another value in between.
    Retried,
}

/// Where records go.
pub(super) trait Sink {
    /// Writes one record; the future is polled until it is ready or the import ends.
    fn put(&self, record: Record) -> BoxFuture<'static, Result<Certainty, ClientError>>;
}

/// The writes of one import.
pub(super) struct Pipeline<'a> {
    sink: &'a dyn Sink,
    show: &'a dyn Fn(Outcome),
    in_flight: FuturesOrdered<BoxFuture<'static, Written>>,
    keys: HashSet<Vec<u8>, BuildHasherDefault<DefaultHasher>>,
    doubtful: BTreeSet<Vec<u8>>,
    bytes: usize,
    done: Outcome,
    pub(super) repeats: Repeats,
}

/// The result of one write.
struct Written {
    key: Vec<u8>,
    bytes: usize,
    /// `None` within a collection: an import resumes at its first part, which replaces the key.
    offset: Option<u64>,
    result: Result<Certainty, ClientError>,
}

impl<'a> Pipeline<'a> {
    /// A pipeline that writes to `sink` from input `offset`, and reports progress to `show`.
    pub(super) fn new(sink: &'a dyn Sink, offset: u64, show: &'a dyn Fn(Outcome)) -> Self {
        Self {
            sink,
            show,
            in_flight: FuturesOrdered::new(),
            keys: HashSet::default(),
            doubtful: BTreeSet::new(),
            bytes: 0,
            done: Outcome { records: 0, offset },
            repeats: Repeats::default(),
        }
    }

    /// The progress so far.
    pub(super) fn outcome(&self) -> Outcome {
        self.done
    }

    /// Writes all batches. Dropping the future leaves the writes in flight unacknowledged.
    ///
    /// After an input error, the records before it are still written. After a failed write, the
    /// writes in flight are abandoned and only the records before it count.
    pub(super) async fn run(
        &mut self,
        mut batches: mpsc::Receiver<Result<Batch, ReadError>>,
    ) -> Stop {
        let mut waiting: VecDeque<(Record, u64)> = VecDeque::new();
        let mut end = None;
        loop {
            while let Some((record, offset)) =
                waiting.pop_front_if(|(record, _)| self.can_start(record))
            {
                self.start(record, offset);
            }
            if self.in_flight.is_empty() && !waiting.is_empty() {
                return Stop::Doubtful {
                    record: self.done.records + 1,
                };
            }
            let wants_more = waiting.is_empty() && end.is_none();
            if self.in_flight.is_empty() && !wants_more {
                return end.unwrap_or(Stop::End);
            }
            tokio::select! {
                biased;
                Some(written) = self.in_flight.next(), if !self.in_flight.is_empty() => {
                    if let Err(stop) = self.finish_from(written) {
                        return stop;
                    }
                }
                batch = batches.recv(), if wants_more => match batch {
                    Some(Ok(batch)) => waiting = batch.records.into(),
                    Some(Err(fault)) => end = Some(Stop::Input(fault)),
                    None => end = Some(Stop::End),
                },
            }
        }
    }

    /// Whether a record may start now.
    fn can_start(&self, record: &Record) -> bool {
        let fits = self.in_flight.len() < REQUESTS_MAX
            && self.bytes.saturating_add(weight(record)) <= BYTES_MAX;
        let is_free = |key: Vec<u8>| !self.keys.contains(&key) && !self.doubtful.contains(&key);
        (fits || self.in_flight.is_empty()) && is_free(record.name())
    }

    fn start(&mut self, record: Record, offset: u64) {
        let bytes = weight(&record);
        let key = record.name();
        let offset = (!record.has_more()).then_some(offset);
        if record.ends_key() {
            self.repeats.note(&key);
        }
        self.bytes += bytes;
        self.keys.insert(key.clone());
        let write = self.sink.put(record);
        self.in_flight.push_back(Box::pin(async move {
            Written {
                key,
                bytes,
                offset,
                result: write.await,
            }
        }));
    }

    /// Takes this result and all that are ready behind it. New writes then start together.
    fn finish_from(&mut self, written: Written) -> Result<(), Stop> {
        self.finish(written)?;
        while let Some(Some(written)) = self.in_flight.next().now_or_never() {
            self.finish(written)?;
        }
        (self.show)(self.done);
        Ok(())
    }

    fn finish(&mut self, written: Written) -> Result<(), Stop> {
        self.bytes -= written.bytes;
        self.keys.remove(&written.key);
        match written.result {
            Ok(certainty) => {
                if certainty == Certainty::Retried {
                    self.doubtful.insert(written.key);
                }
                if let Some(offset) = written.offset {
                    self.done.records += 1;
                    self.done.offset = offset;
                }
                Ok(())
            }
            Err(error) => Err(Stop::Refused {
                record: self.done.records + 1,
                error,
            }),
        }
    }
}

/// The bytes that a record counts against the limits.
fn weight(record: &Record) -> usize {
    let commands = record.part.iter().flat_map(|part| &part.commands);
    let arguments = commands
        .flatten()
        .map(|argument| size_of_val(argument) + argument.len());
    record.key.len() + record.value.len() + arguments.sum::<usize>()
}

#[cfg(test)]
mod tests;
