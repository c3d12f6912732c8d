//! The in-memory state of a log: the location of each entry, and the newest payloads.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

use super::{EntryTerm, LogPosition};
use crate::base::codec::{index, long};
use crate::base::error::StorageError;
use crate::base::ids::{LogIndex, Lsn};
use crate::log::wal::format::{RECORD_HEADER_BYTES, padded};
use crate::log::wal::queue::{LogHead, RecordLocation};
use crate::log::wal::record::{APPEND_PREFIX_BYTES, Head, StoredVote};

/// An entry that is present.
#[derive(Clone, Copy, Debug)]
struct Slot {
    location: RecordLocation,
    term: EntryTerm,
    /// Running byte total up to and including this entry; only differences are meaningful.
    bytes_through: u64,
}

/// Invariants:
/// - `slots[k]` is the entry `first_index + k`.
/// - `hot` holds the payloads of the last `hot.len()` entries, `hot_bytes` in total.
/// - Locations and `bytes_through` grow with the index.
/// - `bytes_before` is the `bytes_through` of the entry before the first.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogState {
    pub(crate) vote: Option<StoredVote>,
    pub(crate) committed: Option<LogPosition>,
    pub(crate) purged: Option<LogPosition>,
    first_index: u64,
    bytes_before: u64,
    slots: VecDeque<Slot>,
    hot: VecDeque<Bytes>,
    hot_bytes: usize,
}

impl LogState {
    pub(crate) fn first(&self) -> Option<LogPosition> {
        self.position(LogIndex::new(self.first_index))
    }

    pub(crate) fn last(&self) -> Option<LogPosition> {
        let slot = self.slots.back()?;
        let index = LogIndex::new(self.first_index + long(self.slots.len()) - 1);
        Some(LogPosition {
            index,
            term: slot.term,
        })
    }

    /// The last entry that begins before `end`; entries are durable by whole groups.
    pub(crate) fn last_before(&self, end: Lsn) -> Option<LogPosition> {
        let unreached = self.slots.iter().rev();
        let unreached = unreached
            .take_while(|slot| slot.location.lsn >= end)
            .count();
        let reached = self.slots.len() - unreached;
        self.position(LogIndex::new(
            self.first_index + long(reached).checked_sub(1)?,
        ))
    }

    pub(crate) fn position(&self, index: LogIndex) -> Option<LogPosition> {
        let slot = self.slot(index)?;
        Some(LogPosition {
            index,
            term: slot.term,
        })
    }

    pub(crate) fn location(&self, index: LogIndex) -> Option<RecordLocation> {
        self.slot(index).map(|slot| slot.location)
    }

    pub(crate) fn first_lsn(&self) -> Option<Lsn> {
        self.slots.front().map(|slot| slot.location.lsn)
    }

    /// The payload of an entry that is in memory.
    pub(crate) fn hot(&self, index: LogIndex) -> Option<&Bytes> {
        let from_end = self.end().checked_sub(index.get())?;
        let position = long(self.hot.len()).checked_sub(from_end)?;
        self.hot.get(usize::try_from(position).ok()?)
    }

    /// Whether an entry with this index may come next.
    pub(crate) fn check_continues(&self, got: LogIndex) -> Result<(), StorageError> {
        let last = self.last().or(self.purged);
        match last.map(|last| last.index.next()) {
            Some(expected) if expected != got => Err(StorageError::NotContiguous { expected, got }),
            _ => Ok(()),
        }
    }

    /// Adds an entry, which must continue the log.
    pub(crate) fn append(&mut self, position: LogPosition, location: RecordLocation) {
        if self.slots.is_empty() {
            self.first_index = position.index.get();
        }
        assert_eq!(position.index.get(), self.end(), "the log stays contiguous");
        let bytes_through = self.bytes_through_last() + record_bytes(location);
        self.slots.push_back(Slot {
            location,
            term: position.term,
            bytes_through,
        });
    }

    /// Keeps the payload of the entry that was just added.
    pub(crate) fn push_hot(&mut self, payload: Bytes) {
        self.hot_bytes += payload.len();
        self.hot.push_back(payload);
    }

    /// Evicts payloads down to `bytes_max`, except those not yet written to a file.
    pub(crate) fn evict(&mut self, bytes_max: usize, written: Lsn) {
        while self.hot_bytes > bytes_max {
            let oldest = self.slots.len() - self.hot.len();
            if self
                .slots
                .get(oldest)
                .is_none_or(|slot| slot.location.lsn >= written)
            {
                return;
            }
            self.pop_hot_front();
        }
    }

    pub(crate) fn truncate_suffix(&mut self, from: LogIndex) {
        while self.last().is_some_and(|last| last.index >= from) {
            self.slots.pop_back();
            if let Some(payload) = self.hot.pop_back() {
                self.hot_bytes -= payload.len();
            }
        }
    }

    pub(crate) fn discard_prefix(&mut self, through: LogPosition) {
        let wanted = (through.index.get() + 1).saturating_sub(self.first_index);
        let count = usize::try_from(wanted)
            .unwrap_or(usize::MAX)
            .min(self.slots.len());
        if let Some(last) = self.slots.drain(..count).next_back() {
            self.bytes_before = last.bytes_through;
        }
        self.first_index += long(count);
        while self.hot.len() > self.slots.len() {
            self.pop_hot_front();
        }
        self.purged = Some(through);
    }

    /// The present indexes of `range`, limited to `bytes_max` of payload but at least one.
    pub(crate) fn select(
        &self,
        range: Range<LogIndex>,
        bytes_max: usize,
    ) -> impl Iterator<Item = LogIndex> {
        let mut bytes = 0_usize;
        let indexes = (range.start.get()..range.end.get()).map(LogIndex::new);
        indexes.enumerate().map_while(move |(count, index)| {
            let location = self.location(index)?;
            bytes = bytes.saturating_add(payload_bytes(location));
            (count == 0 || bytes <= bytes_max).then_some(index)
        })
    }

    /// The bytes that the entries present take in the write-ahead log.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes_through_last() - self.bytes_before
    }

    /// The bytes of the entries in `range`, as far as they are present.
    pub(crate) fn bytes_in(&self, range: Range<LogIndex>) -> u64 {
        let through = |end: LogIndex| {
            let count = end.get().saturating_sub(self.first_index);
            let count = usize::try_from(count).unwrap_or(usize::MAX);
            match count.min(self.slots.len()).checked_sub(1) {
                Some(last) => self.slots[last].bytes_through,
                None => self.bytes_before,
            }
        };
        through(range.end).saturating_sub(through(range.start))
    }

    /// See `Log::newest_from`.
    pub(crate) fn newest_from(&self, bytes: u64) -> Option<LogIndex> {
        let first = self.first()?.index;
        let limit = self.bytes_through_last().checked_sub(bytes);
        let Some(limit) = limit.filter(|limit| *limit >= self.bytes_before) else {
            return Some(first);
        };
        let older = self
            .slots
            .partition_point(|slot| slot.bytes_through <= limit);
        Some(LogIndex::new(self.first_index + long(older)))
    }

    fn bytes_through_last(&self) -> u64 {
        self.slots
            .back()
            .map_or(self.bytes_before, |last| last.bytes_through)
    }

    /// The state as it is written at the start of a file.
    pub(crate) fn to_head(&self) -> LogHead {
        let head = Head {
            vote: self.vote.clone(),
            committed: self.committed,
            purged: self.purged,
            entries: self.first().zip(self.last()),
        };
        LogHead {
            head,
            first_lsn: self.first_lsn().unwrap_or_default(),
        }
    }

    /// The index after the last entry; of no meaning in an empty log.
    fn end(&self) -> u64 {
        self.first_index + long(self.slots.len())
    }

    fn slot(&self, at: LogIndex) -> Option<&Slot> {
        let distance = at.get().checked_sub(self.first_index)?;
        self.slots.get(usize::try_from(distance).ok()?)
    }

    fn pop_hot_front(&mut self) {
        if let Some(payload) = self.hot.pop_front() {
            self.hot_bytes -= payload.len();
        }
    }
}

/// The size of the record at `location` in the write-ahead log.
fn record_bytes(location: RecordLocation) -> u64 {
    long(RECORD_HEADER_BYTES + padded(index(u64::from(location.bytes))))
}

fn payload_bytes(location: RecordLocation) -> usize {
    index(u64::from(location.bytes)) - APPEND_PREFIX_BYTES
}
