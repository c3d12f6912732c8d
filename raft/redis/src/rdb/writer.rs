//! Writes a state as an RDB file, piece by piece. Every export is made from such a file.
//!
//! The writer keeps only its position, so a caller can wait for a slow reader between two pieces.
//! Memory holds one page of a value at a time, whatever its size.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes};

use super::checksum::crc64;
use super::dialect::{Dialect, REVISION_PROPERTY};
use super::file::{OPCODE_DATABASE, OPCODE_END, OPCODE_EXPIRY_MILLIS, OPCODE_PROPERTY};
use super::parts::{PIECE_BYTES, Parts, long_string};
use super::selection::{DataKinds, Selection};
use super::{put_length, put_string};
use crate::layout::join;
use crate::shard::Served;
use crate::stored::{Body, Stored};
use crate::{
    Context, DATABASE_COUNT, Deadline, Direction, Environment, Error, Kind, Overlay, Result, Span,
    Store, script,
};

/// The records of one scan, and the steps of one piece. They bound its time if nothing is written.
const RECORDS_MAX: usize = 512;
const STEPS_MAX: usize = 4_096;

/// What a file is to have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RdbOptions {
    /// Who reads it.
    pub dialect: Dialect,
    /// What the reader has asked for.
    pub selection: Selection,
    /// What the reader has no right to. Unlike what it has not asked for, this counts as a loss.
    pub withheld: DataKinds,
    /// The highest revision of the state.
    pub revision: u64,
    /// Whether only the losses are wanted. Keys that every dialect holds are then left out.
    pub is_survey: bool,
}

/// What a file has, and what it lacks of its selection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RdbTotals {
    /// The keys of all databases.
    pub keys: u64,
    /// The hash fields that were written without their TTL.
    pub lost_field_ttls: u64,
    /// The pending entries that XNACK has released, and that were written with an owner.
    pub lost_releases: u64,
    /// The streams that were written without their limits and messages of IDMP.
    pub lost_idempotence: u64,
    /// The keys that were left out because Redis does not have their database.
    pub lost_keys: u64,
    /// The keys that were left out for lack of a right.
    pub withheld_keys: u64,
    /// Whether functions were left out for lack of a right.
    pub has_withheld_functions: bool,
    /// Whether a stream has a string of 16,378 or 2,097,146 bytes, whose encoding servers disagree on.
    pub has_version_specific_stream: bool,
}

/// What a reader receives next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RdbPiece {
    /// Bytes of the file, possibly none.
    Bytes(Bytes),
    /// The file is complete.
    End(RdbTotals),
}

/// An RDB file that is being written.
pub struct RdbWriter {
    options: RdbOptions,
    checksum: u64,
    totals: RdbTotals,
    stage: Stage,
    /// The database of the last SELECTDB.
    selected: Option<u8>,
    /// Records of one database that were read and are not begun.
    records: VecDeque<(Bytes, Stored)>,
    value: Option<Parts>,
    /// Set for the part of one shard.
    served: Option<Served>,
}

enum Stage {
    Header,
    /// The records of this database that were not read yet.
    Keys(u8, Span),
    Footer,
    Done,
}

impl RdbWriter {
    /// A writer at the start of a file.
    pub fn new(options: RdbOptions) -> Self {
        Self {
            options,
            checksum: 0,
            totals: RdbTotals::default(),
            stage: Stage::Header,
            selected: None,
            records: VecDeque::new(),
            value: None,
            served: None,
        }
    }

    /// Writes only the keys of one shard, and the header only for shard 0. See [`super::JoinedFile`].
    pub fn keep_to(&mut self, served: Option<Served>) {
        self.served = served;
    }

    /// The next piece. Each call needs the same arguments. After an error the writer is of no use.
    pub fn next_piece(&mut self, store: &dyn Store, environment: Environment) -> Result<RdbPiece> {
        let (mut out, mut overlay) = (Vec::new(), Overlay::default());
        for _ in 0..STEPS_MAX {
            let database = match self.stage {
                Stage::Keys(database, _) => database,
                Stage::Header | Stage::Footer => 0,
                Stage::Done => return Ok(RdbPiece::End(self.totals)),
            };
            let mut context = Context::new(store, &mut overlay, environment, database);
            let is_long = self.step(&mut context, &mut out)?;
            if is_long || out.len() >= PIECE_BYTES || matches!(self.stage, Stage::Footer) {
                break;
            }
        }
        self.checksum = crc64(self.checksum, &out);
        if matches!(self.stage, Stage::Footer) {
            out.put_u64_le(self.checksum);
            self.stage = Stage::Done;
        }
        Ok(RdbPiece::Bytes(out.into()))
    }

    /// Returns whether it has read a whole page without writing it.
    fn step(&mut self, context: &mut Context<'_>, out: &mut Vec<u8>) -> Result<bool> {
        if let Some(value) = &mut self.value {
            let length = out.len();
            if value.write_next(context, &self.options, out, &mut self.totals)? {
                return Ok(out.len() == length);
            }
            self.value = None;
        } else if self.records.is_empty() {
            return self.read_records(context, out);
        } else {
            self.write_records(context, out);
        }
        Ok(false)
    }

    /// Writes the next strings that are in their records, up to a key that needs steps of its own.
    fn write_records(&mut self, context: &Context<'_>, out: &mut Vec<u8>) {
        if self.selected.replace(context.database) != Some(context.database) {
            out.push(OPCODE_DATABASE);
            put_length(out, context.database.into());
        }
        let has_ttls = !self.options.selection.without.key_ttls;
        while out.len() < PIECE_BYTES
            && let Some((key, stored)) = self.records.pop_front()
        {
            let deadline = stored.deadline.filter(|_| has_ttls);
            let expiry = deadline.map(|deadline| context.unix_of(deadline));
            if let (Kind::String, Body::Whole(text)) = (stored.kind, &stored.body) {
                put_key(out, expiry, 0, &key);
                put_length(out, text.len() as u64);
                out.put_slice(text);
                self.totals.keys += 1;
            } else {
                self.value = Some(Parts::new(key, stored, expiry));
                return;
            }
        }
    }

    fn read_records(&mut self, context: &Context<'_>, out: &mut Vec<u8>) -> Result<bool> {
        let (database, unread) = match &self.stage {
            Stage::Header => {
                self.write_header(context, out)?;
                self.begin_database(0..=u8::MAX, out);
                return Ok(false);
            }
            Stage::Keys(database, unread) => (*database, unread.clone()),
            Stage::Footer | Stage::Done => return Err(Error::Corrupt("end of the RDB file")),
        };
        let (mut visited, mut bytes, mut last) = (0, 0, None);
        for row in context.scan(unread.clone(), Direction::Forward) {
            let (row_key, record) = row?;
            (visited, bytes) = (visited + 1, bytes + row_key.len() + record.len());
            let (key, stored) = (row_key.slice(2..), Stored::decode(record)?);
            let is_foreign = self
                .served
                .is_some_and(|own| own.is_foreign(database, &key));
            if !is_foreign && !context.has_expired(stored.deadline) {
                self.queue(database, key, stored);
            }
            last = Some(row_key);
            if visited == RECORDS_MAX || bytes >= PIECE_BYTES {
                break;
            }
        }
        match last {
            Some(last) => self.stage = Stage::Keys(database, join(&[&last, &[0]])..unread.end),
            None => self.begin_database((database..=u8::MAX).skip(1), out),
        }
        Ok(visited > 0 && self.records.is_empty())
    }

    /// Queues a live record, unless it is left out.
    fn queue(&mut self, database: u8, key: Bytes, stored: Stored) {
        let is_of = |kinds: DataKinds| match stored.kind {
            Kind::String => kinds.long_strings && long_string(&stored).is_some(),
            _ => kinds.collections,
        };
        let options = &self.options;
        if is_of(options.selection.without) {
            return;
        }
        if database >= DATABASE_COUNT && options.dialect != Dialect::Records {
            self.totals.lost_keys += 1;
        } else if is_of(options.withheld) {
            self.totals.withheld_keys += 1;
        } else if !options.is_survey || matches!(stored.kind, Kind::Hash | Kind::Stream) {
            self.records.push_back((key, stored));
        }
    }

    /// Continues with the first of `databases` that is selected, or else ends the file.
    fn begin_database(&mut self, databases: impl Iterator<Item = u8>, out: &mut Vec<u8>) {
        if let Some((database, span)) = self.options.selection.first_span(databases) {
            self.stage = Stage::Keys(database, span);
        } else {
            out.push(OPCODE_END);
            self.stage = Stage::Footer;
        }
    }

    fn write_header(&mut self, context: &Context<'_>, out: &mut Vec<u8>) -> Result<()> {
        let options = &self.options;
        let is_first = self.served.is_none_or(|own| own.has_databases);
        if is_first || options.dialect == Dialect::Records {
            out.put_slice(options.dialect.header());
            let now = context.unix_of(Deadline::Clock(context.environment.clock));
            put_property(out, b"ctime", now / 1_000);
        }
        put_property(out, REVISION_PROPERTY, options.revision);
        if is_first && options.selection.has_functions() {
            let length = out.len();
            script::put_libraries(context, out)?;
            if options.withheld.functions {
                self.totals.has_withheld_functions = out.len() > length;
                out.truncate(length);
            }
        }
        Ok(())
    }
}

impl RdbTotals {
    /// Adds those of another shard.
    pub fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.lost_field_ttls += other.lost_field_ttls;
        self.lost_releases += other.lost_releases;
        self.lost_idempotence += other.lost_idempotence;
        self.lost_keys += other.lost_keys;
        self.withheld_keys += other.withheld_keys;
        self.has_withheld_functions |= other.has_withheld_functions;
        self.has_version_specific_stream |= other.has_version_specific_stream;
    }
}

/// Appends what comes before a value. The expiry time is in Unix milliseconds.
pub(super) fn put_key(out: &mut Vec<u8>, expiry: Option<u64>, type_number: u8, key: &[u8]) {
    if let Some(time) = expiry {
        out.push(OPCODE_EXPIRY_MILLIS);
        out.put_u64_le(time.min(i64::MAX.cast_unsigned()));
    }
    out.push(type_number);
    put_string(out, key);
}

pub(super) fn put_property(out: &mut Vec<u8>, name: &[u8], number: u64) {
    out.push(OPCODE_PROPERTY);
    put_string(out, name);
    put_string(out, number.to_string().as_bytes());
}

#[cfg(test)]
mod tests;
