//! The write-ahead log's bookkeeping for logged keyspaces.

use std::collections::{BTreeMap, BTreeSet};

use super::batch_record::{BatchPlace, PLACE_BYTES, encode_keyspaces};
use super::format::FRAME_BODY_BYTES_TARGET;
use crate::base::codec::long;
use crate::base::ids::{KeyspaceId, Lsn};
use crate::base::limits::KEYSPACES_MAX;
use crate::entries::sequence_number::SequenceNumber;

/// A keyspace as of the last submission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyspaceMark {
    /// The number of its last operation.
    pub(crate) last: SequenceNumber,
    /// The first record that is not yet flushed to a table.
    pub(crate) needed_from: Option<Lsn>,
}

/// A file is at least this many times as long as its marks, so that they cost a write little.
const FILE_PER_MARKS_MIN: u64 = 8;

const _: () = assert!(KEYSPACES_MAX * PLACE_BYTES < FRAME_BODY_BYTES_TARGET);

/// The marks of all logged keyspaces.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyspaceMarks {
    marks: BTreeMap<KeyspaceId, KeyspaceMark>,
    /// Every `needed_from` of the marks.
    needed: BTreeSet<(Lsn, KeyspaceId)>,
}

impl KeyspaceMarks {
    pub(crate) fn set(&mut self, keyspace: KeyspaceId, mark: KeyspaceMark) {
        self.forget(keyspace);
        self.marks.insert(keyspace, mark);
        self.needed
            .extend(mark.needed_from.map(|from| (from, keyspace)));
    }

    /// Removes a keyspace whose records are no longer needed.
    pub(crate) fn forget(&mut self, keyspace: KeyspaceId) {
        let forgotten = self.marks.remove(&keyspace);
        if let Some(from) = forgotten.and_then(|mark| mark.needed_from) {
            self.needed.remove(&(from, keyspace));
        }
    }

    /// Notes a record at `lsn` that advances a keyspace to `last`.
    #[inline]
    pub(crate) fn advance(&mut self, place: BatchPlace, last: SequenceNumber, lsn: Lsn) {
        match self.marks.get_mut(&place.keyspace) {
            Some(mark) if mark.needed_from.is_some() => mark.last = last,
            _ => {
                let needed_from = Some(lsn);
                self.set(place.keyspace, KeyspaceMark { last, needed_from });
            }
        }
    }

    /// Notes that the records before `needed_from` are flushed to tables.
    pub(crate) fn flushed(&mut self, keyspace: KeyspaceId, needed_from: Option<Lsn>) {
        if let Some(&KeyspaceMark { last, .. }) = self.marks.get(&keyspace) {
            self.set(keyspace, KeyspaceMark { last, needed_from });
        }
    }

    /// The first record that some keyspace needs.
    pub(crate) fn needed_from(&self) -> Option<Lsn> {
        self.needed.first().map(|(from, _)| *from)
    }

    /// The length below which a file does not count as full.
    pub(super) fn file_bytes_min(&self) -> u64 {
        long(self.marks.len() * PLACE_BYTES) * FILE_PER_MARKS_MIN
    }

    /// The record that begins a file; none when no keyspace is logged.
    pub(super) fn encode(&self) -> Option<Vec<u8>> {
        let marks = self.marks.iter().map(|(id, mark)| (*id, mark.last));
        (!self.marks.is_empty()).then(|| encode_keyspaces(marks))
    }
}
