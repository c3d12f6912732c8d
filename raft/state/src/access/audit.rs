//! Audit records: who changed the cluster or deleted much.
//!
//! Each kind of record is a sequence of its own in the state, so that a user who may only write
//! cannot displace the records of administration. The numbers count the records of both kinds.

use std::ops::Bound;

use bytes::{BufMut, Bytes, BytesMut};
use kelp_storage::{Direction, ReadView};

use super::stored::{AUDIT, AUDIT_OF_DELETIONS, VERSION, key, put_short, read_text, read_version};
use crate::model::{DecodeError, NodeId, Revision, SliceReader};
use crate::state::{StateError, StateView};

/// The records of each kind that the state keeps: years of administration, in a few megabytes.
pub const AUDIT_RECORDS_MAX: u64 = 10_000;

/// One record. It holds no password and no value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditRecord {
    /// Its number in the cluster, from 0.
    pub number: u64,
    /// When it was applied, in Unix milliseconds.
    pub time: u64,
    /// The node that received the request.
    pub node: NodeId,
    /// The user.
    pub user: String,
    /// The client's address; empty if it is not known.
    pub source: String,
    /// What was requested.
    pub command: String,
}

impl AuditRecord {
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(VERSION);
        out.put_u64(self.number);
        out.put_u64(self.time);
        out.put_u16(self.node.get());
        for text in [&self.user, &self.source, &self.command] {
            put_short(text.as_bytes(), &mut out);
        }
        out.freeze()
    }

    /// The stored form of a deletion from feature version 14 on, with the last revision before it.
    pub(crate) fn encode_after(&self, revision: Revision) -> Bytes {
        [&self.encode()[..], &revision.get().to_be_bytes()]
            .concat()
            .into()
    }

    /// Whether it announces FLUSHALL or FLUSHDB.
    pub(crate) fn is_flush(&self) -> bool {
        self.command.starts_with("flush")
    }

    /// Reads a stored record.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Self::decode_with_revision(bytes).map(|(record, _)| record)
    }

    /// Like `decode`, with the last revision before a deletion.
    pub(crate) fn decode_with_revision(
        bytes: &[u8],
    ) -> Result<(Self, Option<Revision>), DecodeError> {
        let mut reader = SliceReader::new(bytes, "audit record");
        read_version(&mut reader)?;
        let record = Self {
            number: reader.u64()?,
            time: reader.u64()?,
            node: NodeId::new(reader.u16()?),
            user: read_text(&mut reader)?,
            source: read_text(&mut reader)?,
            command: read_text(&mut reader)?,
        };
        let revision = (reader.remaining() > 0).then(|| reader.u64()).transpose()?;
        reader
            .finish()
            .map(|()| (record, revision.map(Revision::new)))
    }
}

/// What a record is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuditKind {
    /// A change of the cluster, its users or its certificates.
    Administration,
    /// A deletion of many keys.
    Deletion,
}

impl AuditKind {
    const ALL: [Self; 2] = [Self::Administration, Self::Deletion];

    /// The key of the record that has `position` records of its kind before it.
    pub fn key(self, position: u64) -> Bytes {
        let kind = match self {
            Self::Administration => AUDIT,
            Self::Deletion => AUDIT_OF_DELETIONS,
        };
        key(kind, &position.to_be_bytes())
    }

    fn bounds(self, first: u64) -> (Bound<Bytes>, Bound<Bytes>) {
        let [first, last] = [first, u64::MAX].map(|position| Bound::Included(self.key(position)));
        (first, last)
    }

    /// The records of this kind that were ever written.
    fn count(self, view: &ReadView) -> Result<u64, StateError> {
        let Some(row) = view.range(self.bounds(0), Direction::Reverse).next() else {
            return Ok(0);
        };
        let (key, _) = row?;
        let position = SliceReader::new(&key[2..], "audit key").u64();
        let position = position.map_err(|source| StateError::corrupt(&key, source))?;
        Ok(position.saturating_add(1))
    }

    /// The position of the first kept record whose number is at least `number`, by binary search.
    fn position_of(self, view: &ReadView, number: u64) -> Result<u64, StateError> {
        let mut end = self.count(view)?;
        let mut start = end.saturating_sub(AUDIT_RECORDS_MAX);
        while start < end {
            let middle = start.midpoint(end);
            let key = self.key(middle);
            if read_row(&key, &view.get(&key)?.unwrap_or_default())?
                .0
                .number
                < number
            {
                start = middle + 1;
            } else {
                end = middle;
            }
        }
        Ok(start)
    }
}

/// How many records of each kind were ever written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuditCounts([u64; 2]);

impl AuditCounts {
    pub fn load(view: &ReadView) -> Result<Self, StateError> {
        let [first, second] = AuditKind::ALL.map(|kind| kind.count(view));
        Ok(Self([first?, second?]))
    }

    /// The number of the next record.
    pub fn end(self) -> u64 {
        self.0[0].saturating_add(self.0[1])
    }

    /// The records of this kind so far.
    pub(crate) fn of(self, kind: AuditKind) -> u64 {
        self.0[kind as usize]
    }

    /// Counts a record, and returns its position among those of its kind.
    pub fn add(&mut self, kind: AuditKind) -> u64 {
        let count = &mut self.0[kind as usize];
        std::mem::replace(count, count.saturating_add(1))
    }
}

impl StateView {
    /// The audit records from the number `first` on, oldest first. It may read the disk.
    pub fn audit_records(
        &self,
        first: u64,
        count_max: usize,
    ) -> Result<Vec<AuditRecord>, StateError> {
        let records = self.audit_records_with_revisions(first, count_max)?;
        Ok(records.into_iter().map(|(record, _)| record).collect())
    }

    /// Like `audit_records`. A deletion has the last revision before it, from feature version 14 on.
    pub fn audit_records_with_revisions(
        &self,
        first: u64,
        count_max: usize,
    ) -> Result<Vec<(AuditRecord, Option<Revision>)>, StateError> {
        let (view, mut records) = (self.engine(), Vec::new());
        for kind in AuditKind::ALL {
            let bounds = kind.bounds(kind.position_of(view, first)?);
            for row in view.range(bounds, Direction::Forward).take(count_max) {
                let (key, value) = row?;
                records.push(read_row(&key, &value)?);
            }
        }
        records.sort_by_key(|(record, _)| record.number);
        records.truncate(count_max);
        Ok(records)
    }
}

fn read_row(key: &Bytes, value: &[u8]) -> Result<(AuditRecord, Option<Revision>), StateError> {
    AuditRecord::decode_with_revision(value).map_err(|source| StateError::corrupt(key, source))
}
