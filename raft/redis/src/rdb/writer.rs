//! Writes a whole state as an RDB file, piece by piece.
//!
//! The writer keeps only its position, so a caller can wait for a slow reader between two pieces.
//! Memory holds one page of a value at a time, whatever its size.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes};

use super::checksum::crc64;
use super::file::{OPCODE_DATABASE, OPCODE_END, OPCODE_EXPIRY_MILLIS, OPCODE_PROPERTY};
use super::parts::{PIECE_BYTES, Parts};
use super::{SizeForm, put_length, put_string};
use crate::layout::{join, prefix_span, record_key};
use crate::shard::Served;
use crate::stored::Stored;
use crate::{
    Context, DATABASE_COUNT, Direction, Environment, Error, Overlay, Result, Span, Store, script,
};

/// The records of one scan, and the steps of one piece. They bound its time if nothing is written.
const RECORDS_MAX: usize = 512;
const STEPS_MAX: usize = 4_096;

/// The servers for which a file is written. They differ in hash fields with a TTL, and in
/// [some streams](RdbWriter::has_version_specific_stream).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// Version 11, for Redis 7.2 and later and for Valkey. Fields lose their TTL.
    #[default]
    Common,
    /// Version 12, for Redis 7.4 and later.
    Redis,
    /// Version 80, for Valkey 9 and later.
    Valkey,
}

/// What a file has so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RdbTotals {
    /// The keys of all databases.
    pub keys: u64,
    /// The hash fields that were written without their TTL.
    pub lost_field_ttls: u64,
}

/// What the values add to while they are written.
#[derive(Default)]
pub(crate) struct Tally {
    pub(crate) keys: u64,
    pub(crate) lost_field_ttls: u64,
    pub(crate) has_version_specific_stream: bool,
}

/// An RDB file that is being written.
pub struct RdbWriter {
    dialect: Dialect,
    checksum: u64,
    form: SizeForm,
    totals: Tally,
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
    pub fn new(dialect: Dialect) -> Self {
        Self {
            dialect,
            checksum: 0,
            form: match dialect {
                Dialect::Common | Dialect::Redis => SizeForm::Padded,
                Dialect::Valkey => SizeForm::Shortest,
            },
            totals: Tally::default(),
            stage: Stage::Header,
            selected: None,
            records: VecDeque::new(),
            value: None,
            served: None,
        }
    }

    /// A writer of [`Dialect::Redis`] for Redis 8.8 and later.
    pub fn for_redis_8_8() -> Self {
        Self {
            form: SizeForm::Shortest,
            ..Self::new(Dialect::Redis)
        }
    }

    /// Writes only the keys of one shard, and the header only for shard 0. See [`super::JoinedFile`].
    pub fn keep_to(&mut self, served: Option<Served>) {
        self.served = served;
    }

    /// What was written so far.
    pub fn totals(&self) -> RdbTotals {
        RdbTotals {
            keys: self.totals.keys,
            lost_field_ttls: self.totals.lost_field_ttls,
        }
    }

    /// Whether a stream so far has a string of 16,378 or 2,097,146 bytes. Redis 8.8, Valkey 9.1 and later
    /// releases then need [`Self::for_redis_8_8`] or [`Dialect::Valkey`], and earlier ones another writer.
    pub fn has_version_specific_stream(&self) -> bool {
        self.totals.has_version_specific_stream
    }

    /// The next bytes, possibly none; `None` after the end. Each call needs the same arguments.
    /// After an error the writer is of no use.
    pub fn next_piece(
        &mut self,
        store: &dyn Store,
        environment: Environment,
    ) -> Result<Option<Bytes>> {
        let (mut out, mut overlay) = (Vec::new(), Overlay::default());
        for _ in 0..STEPS_MAX {
            let database = match self.stage {
                Stage::Keys(database, _) => database,
                Stage::Header | Stage::Footer => 0,
                Stage::Done => return Ok(None),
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
        Ok(Some(out.into()))
    }

    /// Returns whether it has read a whole page without writing it.
    fn step(&mut self, context: &mut Context<'_>, out: &mut Vec<u8>) -> Result<bool> {
        if let Some(value) = &mut self.value {
            let length = out.len();
            if value.write_next(context, out, &mut self.totals)? {
                return Ok(out.len() == length);
            }
            self.value = None;
        } else if let Some((key, stored)) = self.records.pop_front() {
            if self.selected.replace(context.database) != Some(context.database) {
                out.push(OPCODE_DATABASE);
                put_length(out, context.database.into());
            }
            let mut expiry = Vec::new();
            if let Some(deadline) = stored.deadline {
                expiry.push(OPCODE_EXPIRY_MILLIS);
                expiry.put_u64_le(context.unix_of(deadline).min(i64::MAX.cast_unsigned()));
            }
            self.value = Some(Parts::new(key, stored, expiry, self.dialect, self.form));
        } else {
            return self.read_records(context, out);
        }
        Ok(false)
    }

    fn read_records(&mut self, context: &Context<'_>, out: &mut Vec<u8>) -> Result<bool> {
        let all_of = |database| Stage::Keys(database, prefix_span(record_key(database, &[])));
        let (database, unread) = match &mut self.stage {
            Stage::Header => {
                if self.served.is_none_or(|own| own.has_databases) {
                    self.write_header(context, out)?;
                }
                self.stage = all_of(0);
                return Ok(false);
            }
            Stage::Keys(database, unread) => (*database, unread),
            Stage::Footer | Stage::Done => return Err(Error::Corrupt("end of the RDB file")),
        };
        let (mut visited, mut bytes) = (0, 0);
        for row in context.scan(unread.clone(), Direction::Forward) {
            let (key, record) = row?;
            (visited, bytes) = (visited + 1, bytes + key.len() + record.len());
            let stored = Stored::decode(record)?;
            let is_foreign = self
                .served
                .is_some_and(|own| own.is_foreign(database, &key[2..]));
            if !is_foreign && !context.has_expired(stored.deadline) {
                self.records.push_back((key.slice(2..), stored));
            }
            unread.start = join(&[&key, &[0]]);
            if visited == RECORDS_MAX || bytes >= PIECE_BYTES {
                break;
            }
        }
        if visited == 0 && database + 1 < DATABASE_COUNT {
            self.stage = all_of(database + 1);
        } else if visited == 0 {
            out.push(OPCODE_END);
            self.stage = Stage::Footer;
        }
        Ok(visited > 0 && self.records.is_empty())
    }

    fn write_header(&self, context: &Context<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.put_slice(match self.dialect {
            Dialect::Common => b"REDIS0011",
            Dialect::Redis => b"REDIS0012",
            Dialect::Valkey => b"VALKEY080",
        });
        let now = context.unix_of(crate::Deadline::Clock(context.environment.clock));
        out.push(OPCODE_PROPERTY);
        put_string(out, b"ctime");
        put_string(out, (now / 1_000).to_string().as_bytes());
        script::put_libraries(context, out)
    }
}

#[cfg(test)]
mod tests;
