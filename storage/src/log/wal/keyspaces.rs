//! The write-ahead log's bookkeeping for logged keyspaces.

use std::collections::BTreeMap;

use super::batch_record::{BatchPlace, encode_keyspaces};
use crate::base::ids::{KeyspaceId, Lsn};
use crate::entries::sequence_number::SequenceNumber;

/// A keyspace as of the last submission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyspaceMark {
    /// The number of its last operation.
    pub(crate) last: SequenceNumber,
    /// The first record that is not yet flushed to a table.
    pub(crate) needed_from: Option<Lsn>,
}

/// The marks of all logged keyspaces.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyspaceMarks(BTreeMap<KeyspaceId, KeyspaceMark>);

impl KeyspaceMarks {
    pub(crate) fn set(&mut self, keyspace: KeyspaceId, mark: KeyspaceMark) {
        self.0.insert(keyspace, mark);
    }

    /// Removes a keyspace whose records are no longer needed.
    pub(crate) fn forget(&mut self, keyspace: KeyspaceId) {
        self.0.remove(&keyspace);
    }

    /// Notes a record at `lsn` that advances a keyspace to `last`.
    pub(crate) fn advance(&mut self, place: BatchPlace, last: SequenceNumber, lsn: Lsn) {
        let mark = self.0.entry(place.keyspace).or_insert(KeyspaceMark {
            last,
            needed_from: None,
        });
        mark.last = last;
        mark.needed_from.get_or_insert(lsn);
    }

    /// Notes that the records before `from` are flushed to tables.
    pub(crate) fn flushed(&mut self, keyspace: KeyspaceId, from: Option<Lsn>) {
        if let Some(mark) = self.0.get_mut(&keyspace) {
            mark.needed_from = from;
        }
    }

    /// The first record that some keyspace needs.
    pub(crate) fn needed_from(&self) -> Option<Lsn> {
        self.0.values().filter_map(|mark| mark.needed_from).min()
    }

    /// The record that begins a file; none when no keyspace is logged.
    pub(super) fn encode(&self) -> Option<Vec<u8>> {
        let marks = self.0.iter().map(|(keyspace, mark)| (*keyspace, mark.last));
        (!self.0.is_empty()).then(|| encode_keyspaces(marks))
    }
}
