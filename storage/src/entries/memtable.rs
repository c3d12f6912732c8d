//! Sorted in-memory writes: every version of every key since the memtable was created.
//!
//! A memtable only grows: an overwrite or delete adds a version with a higher sequence number, and
//! a reader picks the newest version at or below its own. It is a lock-free skip list with one
//! writer at a time. A batch is inserted first and then made visible by [`Memtable::publish`], so
//! readers of published numbers never see part of a batch.
//!
//! Every insert has a new sequence number, so no entry is ever replaced or removed, and the list's
//! epoch guard never has anything to free. It is pinned only because the list asks for it.

mod cursor;
mod key;
mod reclaimer;
#[cfg(test)]
mod tests;
mod values;

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use crossbeam_skiplist::base::{Entry, SkipList};

use crate::base::ids::Lsn;
use crate::entries::batch::{Change, Operation, WriteBatch};
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::range_tombstone::RangeVersions;
use crate::entries::sequence_number::SequenceNumber;

use crate::base::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
pub(crate) use cursor::{MemtableCursor, Stop};
use key::{MemKey, Probe};
pub(crate) use reclaimer::Reclaimer;
use values::Values;

type List = SkipList<MemKey, Bytes>;

/// Memory per entry besides key and value: list node (mean height 2), allocator rounding and two
/// handles. Measured; see the memtable page of the benchmarks.
const ENTRY_OVERHEAD_BYTES: usize = 160;

/// Larger batches are inserted in key order, for CPU cache locality.
const UNSORTED_OPERATIONS_MAX: usize = 8;

/// An append-only ordered map of (user key, sequence number) to a change.
///
/// Invariants:
/// - (user key, sequence number) is unique.
/// - `published` never goes back, and everything above `start` up to it is in the list.
pub(crate) struct Memtable {
    list: List,
    start: SequenceNumber,
    published: AtomicU64,
    bytes: AtomicUsize,
    entries: AtomicUsize,
    tombstones: AtomicU64,
    /// The log position of the first write, or [`NOT_LOGGED`].
    logged_from: AtomicU64,
    ranges: RangeVersions,
    /// Whether any value has an expiry time.
    expires: AtomicBool,
    values: Values,
    reclaimer: Arc<Reclaimer>,
}

const NOT_LOGGED: u64 = u64::MAX;

impl Memtable {
    /// An empty memtable for the writes after `start`, whose memory `reclaimer` frees.
    pub(crate) fn new(start: SequenceNumber, reclaimer: Arc<Reclaimer>) -> Self {
        Self {
            list: empty_list(),
            start,
            published: AtomicU64::new(start.get()),
            bytes: AtomicUsize::new(0),
            entries: AtomicUsize::new(0),
            tombstones: AtomicU64::new(0),
            logged_from: AtomicU64::new(NOT_LOGGED),
            ranges: RangeVersions::default(),
            expires: AtomicBool::new(false),
            values: Values::default(),
            reclaimer,
        }
    }

    /// The amount that `batch` would add to [`bytes`](Self::bytes).
    pub(crate) fn bytes_of(batch: &WriteBatch) -> usize {
        batch.bytes() + batch.len() * ENTRY_OVERHEAD_BYTES
    }

    /// Like `bytes_of`, for operations replayed from the log.
    pub(crate) fn bytes_of_operations(operations: &[Operation]) -> usize {
        let content = operations.iter().map(Operation::bytes);
        content.sum::<usize>() + operations.len() * ENTRY_OVERHEAD_BYTES
    }

    /// Records that a write was logged at `start`; the smallest position is kept.
    pub(crate) fn note_logged(&self, start: Lsn) {
        self.logged_from.fetch_min(start.0, Ordering::AcqRel);
    }

    /// The log position of the first write, if any was logged.
    pub(crate) fn logged_from(&self) -> Option<Lsn> {
        let from = self.logged_from.load(Ordering::Acquire);
        (from != NOT_LOGGED).then_some(Lsn(from))
    }

    /// The sequence number before its first write.
    pub(crate) fn start(&self) -> SequenceNumber {
        self.start
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries() == 0
    }

    /// The highest sequence number visible to readers.
    pub(crate) fn published(&self) -> SequenceNumber {
        SequenceNumber::new(self.published.load(Ordering::Acquire))
    }

    /// Makes everything up to `last` visible. The caller is the only writer and has inserted it
    /// all.
    pub(crate) fn publish(&self, last: SequenceNumber) {
        let before = self.published.swap(last.get(), Ordering::AcqRel);
        assert!(
            before <= last.get(),
            "published went back from {before} to {last}"
        );
    }

    /// Inserts `operations`, unpublished; the `k`th gets `first` + `k`. The caller is the only
    /// writer.
    pub(crate) fn insert(&self, first: SequenceNumber, operations: Vec<Operation>) {
        let entries = operations.len();
        let numbered = (first.get()..).map(SequenceNumber::new).zip(operations);
        if entries <= UNSORTED_OPERATIONS_MAX {
            self.insert_all(numbered);
        } else {
            let mut numbered: Vec<(SequenceNumber, Operation)> = numbered.collect();
            numbered.sort_by(|(_, left), (_, right)| left.first_key().cmp(right.first_key()));
            self.insert_all(numbered.into_iter());
        }
        self.entries.fetch_add(entries, Ordering::Relaxed);
    }

    fn insert_all(&self, numbered: impl Iterator<Item = (SequenceNumber, Operation)>) {
        let mut bytes = 0;
        let (mut ranges, mut expires, mut tombstones) = (Vec::new(), false, 0);
        let guard = crossbeam_epoch::pin();
        for (sequence, operation) in numbered {
            let (key, change) = match operation {
                Operation::Point { key, change } => (key, change),
                Operation::DeleteRange { start, end } => {
                    ranges.push((sequence, start, end));
                    continue;
                }
            };
            let (kind, value) = change.into_stored();
            expires |= kind == Kind::PutUntil;
            tombstones += u64::from(kind == Kind::Delete);
            bytes += key.len() + value.len() + ENTRY_OVERHEAD_BYTES;
            let value = self.values.keep(value);
            let key = MemKey::new(key, Trailer::new(sequence, kind));
            self.list.insert(key, value, &guard).release(&guard);
        }
        if tombstones > 0 {
            self.tombstones.fetch_add(tombstones, Ordering::Relaxed);
        }
        if expires {
            self.expires.store(true, Ordering::Release);
        }
        ranges.sort_by_key(|(sequence, ..)| *sequence);
        for (sequence, start, end) in ranges {
            bytes += self.ranges.insert(&start, &end, sequence);
        }
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// The newest change of `key` at or below `sequence`; none if this memtable holds no such
    /// version.
    pub(crate) fn get(&self, key: &[u8], sequence: SequenceNumber) -> Option<Change> {
        let guard = crossbeam_epoch::pin();
        let probe = Probe::new(key, Trailer::newest_at(sequence));
        let entry = self
            .list
            .lower_bound(Bound::Included(probe.as_dyn()), &guard);
        let entry = entry.filter(|entry| entry.key().has_user_key(key));
        let deleted = self.ranges.newest(key, sequence).map(|(newest, _)| newest);
        match entry {
            Some(entry) if Some(entry.key().trailer().sequence()) > deleted => Some(change(&entry)),
            _ => deleted.map(|_| Change::Delete),
        }
    }

    /// Whether any value has an expiry time.
    pub(crate) fn expires(&self) -> bool {
        self.expires.load(Ordering::Acquire)
    }

    /// The number of point tombstones.
    pub(crate) fn tombstones(&self) -> u64 {
        self.tombstones.load(Ordering::Relaxed)
    }

    /// The range tombstones.
    pub(crate) fn ranges(&self) -> &RangeVersions {
        &self.ranges
    }

    /// Memory taken by all entries, estimated from the lengths of keys and values.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The count of versions, tombstones and deleted ranges included.
    pub(crate) fn entries(&self) -> usize {
        self.entries.load(Ordering::Relaxed)
    }
}

impl Drop for Memtable {
    fn drop(&mut self) {
        let list = std::mem::replace(&mut self.list, empty_list());
        self.reclaimer.take(list, self.entries());
    }
}

fn empty_list() -> List {
    SkipList::new(crossbeam_epoch::default_collector().clone())
}

fn change(entry: &Entry<'_, '_, MemKey, Bytes>) -> Change {
    Change::from_stored(entry.key().trailer().kind(), entry.value().clone())
}
