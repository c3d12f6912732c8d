//! Audit records: who changed the cluster or deleted much.

use std::ops::Bound;

use bytes::{BufMut, Bytes, BytesMut};
use kelp_storage::Direction;

use super::stored::{VERSION, audit_key, put_short, read_text, read_version};
use crate::model::{DecodeError, NodeId, SliceReader};
use crate::state::{StateError, StateView};

/// The records that the state keeps: years of administration, in a few megabytes.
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
    pub(crate) fn encode(&self) -> Bytes {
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

    /// Reads a stored record.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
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
        reader.finish().map(|()| record)
    }
}

impl StateView {
    /// The audit records from the number `first` on, oldest first. It may read the disk.
    pub fn audit_records(
        &self,
        first: u64,
        count_max: usize,
    ) -> Result<Vec<AuditRecord>, StateError> {
        let bounds = (
            Bound::Included(audit_key(first)),
            Bound::Included(audit_key(u64::MAX)),
        );
        let rows = self.engine().range(bounds, Direction::Forward);
        rows.take(count_max)
            .map(|row| {
                let (key, value) = row?;
                AuditRecord::decode(&value).map_err(|source| StateError::corrupt(&key, source))
            })
            .collect()
    }
}
