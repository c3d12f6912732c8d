//! Turns the keys of an export into records: a plain value, a RESTORE or its steps, or the parts
//! of a long string.

use std::io::{BufReader, Read};
use std::sync::Arc;

use bytes::Bytes;
use kelp_command::{Exit, Failure};
use kelp_redis::Kind;
use kelp_redis::rdb::{Decoder, Element, PartCutter, RdbError, RdbFile, encode_payload};
use kelp_seams::{Clock, SystemClock};
use tokio::sync::mpsc;

use super::long_string::Draft;
use super::{Action, Tally, UndoOptions};
use crate::export::head::Head;
use crate::import::pipeline::Batch;
use crate::record::collection::{PartCommands, command};
use crate::record::{ReadError, Record};

pub(super) struct Records {
    batches: mpsc::Sender<Result<Batch, ReadError>>,
    batch: Batch,
    options: UndoOptions,
    tally: Arc<Tally>,
    clock: SystemClock,
    /// The cluster's clock decides what has expired.
    clock_lead_ms: i64,
    /// Of the current key.
    part_count: u64,
    /// Of all values so far, for the progress bar.
    bytes: u64,
}

impl Records {
    pub(super) fn new(
        batches: mpsc::Sender<Result<Batch, ReadError>>,
        options: UndoOptions,
        tally: Arc<Tally>,
        clock_lead_ms: i64,
    ) -> Self {
        Self {
            batches,
            batch: Batch::default(),
            options,
            tally,
            clock: SystemClock::new(),
            clock_lead_ms,
            part_count: 0,
            bytes: 0,
        }
    }

    /// Sends all records, and blocks while the pipeline is full.
    pub(super) fn read(mut self, export: impl Read) -> Result<(), Failure> {
        let mut file = RdbFile::open(BufReader::new(export))?;
        while let Some(head) = Head::next(&mut file, &mut |_| {})? {
            if self.has_passed(head.expires_ms) {
                let skip = &mut |_| Ok::<_, RdbError>(());
                file.decoder().value(head.format, skip)?;
                self.tally.note(Action::Expired, head.database, &head.key);
            } else if !head.is_in_parts {
                self.add_value(&head, file.decoder())?;
            } else if head.kind == Kind::String {
                self.add_long_string(&head, file.decoder())?;
            } else {
                self.add_collection(&head, file.decoder())?;
            }
        }
        self.send()
    }

    fn add_value(&mut self, head: &Head, decoder: &mut Decoder<impl Read>) -> Result<(), Failure> {
        decoder.value(head.format, &mut |element| {
            let Element::Plain(value) = element else {
                return Err(RdbError::Malformed("string").into());
            };
            self.add(Record {
                database: head.database,
                key: head.key.to_vec(),
                value: value.into(),
                expires_ms: head.expires_ms,
                part: None,
            })
        })
    }

    fn add_long_string(
        &mut self,
        head: &Head,
        decoder: &mut Decoder<impl Read>,
    ) -> Result<(), Failure> {
        let draft = Draft::new(&head.key, self.clock.wall().get());
        let mut cutter = draft.cutter();
        decoder.value(head.format, &mut |element| {
            self.bytes += element.bytes() as u64;
            let full = cutter.push(element);
            full.map_or(Ok(()), |part| self.add_part(head, draft.write(part), true))
        })?;
        self.add_part(head, draft.write(cutter.finish()), true)?;
        self.add_part(head, draft.publish(head, self.options.overwrites), false)
    }

    fn add_collection(
        &mut self,
        head: &Head,
        decoder: &mut Decoder<impl Read>,
    ) -> Result<(), Failure> {
        // The row of each element repeats the key.
        let (kind, mut cutter) = (head.kind, PartCutter::with_extra(head.key.len()));
        decoder.value(head.format, &mut |element| {
            if matches!(element, Element::Field(_, _, expiry) if self.has_passed(expiry)) {
                return Ok(());
            }
            let full = cutter.push(element);
            full.map_or(Ok(()), |part| {
                self.add_payload(head, encode_payload(kind, &part), true)
            })
        })?;
        let last = cutter.finish();
        if last.is_empty() {
            self.tally.note(Action::Expired, head.database, &head.key);
            return Ok(());
        }
        let has_steps = self.part_count > 0;
        self.add_payload(head, encode_payload(kind, &last), has_steps)?;
        if has_steps {
            self.add_payload(head, Bytes::new(), false)?;
        }
        Ok(())
    }

    fn add_payload(&mut self, head: &Head, payload: Bytes, has_more: bool) -> Result<(), Failure> {
        self.bytes += payload.len() as u64;
        let expiry = head.expires_ms.unwrap_or(0).to_string();
        let mut restore = command(&[b"RESTORE", &head.key, expiry.as_bytes()]);
        restore.extend([payload, "ABSTTL".into()]);
        restore.extend(self.options.overwrites.then(|| "REPLACE".into()));
        self.add_part(head, vec![restore], has_more)
    }

    fn add_part(
        &mut self,
        head: &Head,
        commands: Vec<Vec<Bytes>>,
        has_more: bool,
    ) -> Result<(), Failure> {
        let part = PartCommands {
            number: self.part_count,
            has_more,
            commands,
        };
        self.part_count = if has_more { self.part_count + 1 } else { 0 };
        self.add(Record {
            database: head.database,
            key: head.key.to_vec(),
            value: Vec::new(),
            expires_ms: None,
            part: Some(part),
        })
    }

    fn add(&mut self, record: Record) -> Result<(), Failure> {
        self.bytes += record.value.len() as u64;
        self.batch.push(record, self.bytes);
        if self.batch.is_full() {
            self.send()?;
        }
        Ok(())
    }

    fn send(&mut self) -> Result<(), Failure> {
        let sent = self
            .batches
            .blocking_send(Ok(std::mem::take(&mut self.batch)));
        // The pipeline has stopped, and reports why.
        sent.map_err(|_| Failure::silent(Exit::Refused))
    }

    fn has_passed(&self, expires_ms: Option<u64>) -> bool {
        let now = || {
            self.clock
                .wall()
                .get()
                .saturating_add_signed(self.clock_lead_ms)
        };
        expires_ms.is_some_and(|time| time <= now())
    }
}
