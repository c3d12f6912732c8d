//! Sorted in-memory writes: every version of every key since the memtable was created or
//! [rebuilt](rebuild).
//!
//! A memtable only grows: an overwrite or delete adds a version with a higher sequence number, and
//! a reader picks the newest version at or below its own. There is one writer at a time. A batch
//! is inserted first and then made visible by [`Memtable::publish`], so readers of published numbers
//! never see part of a batch.
//!
//! A write is an append and one update of a hash index ([`versions`]). Keys are sorted only for a
//! scan ([`order`]) or a flush ([`merge`]); docs/adr/0022 has the measurements.

mod cursor;
mod hash_index;
mod key;
mod merge;
mod order;
mod rebuild;
mod reclaimer;
mod sort;
mod sorted_keys;
#[cfg(test)]
mod tests;
mod values;
mod versions;

use std::sync::Arc;

use bytes::Bytes;

use crate::base::ids::Lsn;
use crate::entries::batch::{Change, Operation, WriteBatch};
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::key_hash::HashedKey;
use crate::entries::prefetch::Hashes;
use crate::entries::range_tombstone::RangeVersions;
use crate::entries::sequence_number::SequenceNumber;

use crate::base::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
pub(crate) use cursor::MemtableCursor;
use key::UserKey;
pub(crate) use merge::MemtableMerge;
pub(crate) use order::GroupOf;
use order::Order;
pub(crate) use rebuild::Contents;
pub(crate) use reclaimer::Reclaimer;
use values::Values;
use versions::{PREFETCH_COUNT, Pushed, Versions};

/// Memory per entry besides key and value: 104 bytes in the list of versions, 32 to 64 in the hash
/// indexes, and 4 in each sorted list.
const ENTRY_OVERHEAD_BYTES: usize = 160;

/// Memory per group of keys: its bucket, its slots in the hash indexes, and its sorted list.
const GROUP_BYTES: usize = 160;

/// A row from this size on is large.
pub(crate) const LARGE_ROW_BYTES: usize = 64 << 10;

/// An append-only ordered map of (user key, sequence number) to a change.
///
/// Invariants:
/// - (user key, sequence number) is unique.
/// - `published` never goes back. Everything above `start` up to it is in `versions`, except what
///   was already overwritten or deleted at a rebuild.
pub(crate) struct Memtable {
    versions: Versions,
    order: Order,
    start: SequenceNumber,
    published: AtomicU64,
    bytes: AtomicUsize,
    /// The part of `bytes` in versions that have a newer one.
    old_bytes: AtomicUsize,
    /// The part of `old_bytes` in large rows.
    old_large_bytes: AtomicUsize,
    /// What rebuilds have dropped of the writes since `start`.
    dropped_bytes: usize,
    weight: AtomicUsize,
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
            versions: Versions::default(),
            order: Order::default(),
            start,
            published: AtomicU64::new(start.get()),
            bytes: AtomicUsize::new(0),
            old_bytes: AtomicUsize::new(0),
            old_large_bytes: AtomicUsize::new(0),
            dropped_bytes: 0,
            weight: AtomicUsize::new(1),
            entries: AtomicUsize::new(0),
            tombstones: AtomicU64::new(0),
            logged_from: AtomicU64::new(NOT_LOGGED),
            ranges: RangeVersions::default(),
            expires: AtomicBool::new(false),
            values: Values::default(),
            reclaimer,
        }
    }

    /// Says which keys are scanned together. The caller is the only writer, and has not written yet.
    pub(crate) fn group_keys_by(&self, group_of: GroupOf) {
        assert!(self.is_empty(), "earlier keys would be in no group");
        self.order.group_of.get_or_init(|| group_of);
    }

    /// The amount that `batch` would add to [`bytes`](Self::bytes), without new groups.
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
        let mut rest = operations.into_iter();
        let (mut bytes, mut expires, mut tombstones) = (0, false, 0);
        for (at, sequence) in (first.get()..).map(SequenceNumber::new).enumerate() {
            if at.is_multiple_of(PREFETCH_COUNT) && rest.len() >= PREFETCH_COUNT / 4 {
                let next = rest.as_slice().iter().take(PREFETCH_COUNT);
                self.versions.prefetch(next.filter_map(point_key));
            }
            let Some(operation) = rest.next() else { break };
            let (key, change) = match operation {
                Operation::Point { key, change } => (key, change),
                Operation::DeleteRange { start, end } => {
                    bytes += self.ranges.insert(&start, &end, sequence);
                    continue;
                }
            };
            let (kind, value) = change.into_stored();
            expires |= kind == Kind::PutUntil;
            tombstones += u64::from(kind == Kind::Delete);
            let (key, value) = (UserKey::new(key), self.values.keep(value));
            bytes += self.push(key, Trailer::new(sequence, kind), value);
        }
        if tombstones > 0 {
            self.tombstones.fetch_add(tombstones, Ordering::Relaxed);
        }
        if expires {
            self.expires.store(true, Ordering::Release);
        }
        self.entries.fetch_add(entries, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Adds a version and returns the memory that it takes.
    fn push(&self, key: UserKey, trailer: Trailer, value: Bytes) -> usize {
        let bytes_without_value = key.as_slice().len() + ENTRY_OVERHEAD_BYTES;
        let bytes = bytes_without_value + value.len();
        match self.versions.push(key, trailer, value) {
            Pushed::First(position) if self.order.add(&self.versions, position) => {
                bytes + GROUP_BYTES
            }
            Pushed::First(_) => bytes,
            Pushed::Overwrite(older) => {
                // There is one writer, so no atomic addition is needed.
                let old_bytes = self.old_bytes.load(Ordering::Relaxed);
                let old_bytes = old_bytes + bytes_without_value + older.value.len();
                self.old_bytes.store(old_bytes, Ordering::Relaxed);
                if older.value.len() >= LARGE_ROW_BYTES {
                    let large = &self.old_large_bytes;
                    large.fetch_add(older.value.len(), Ordering::Relaxed);
                }
                bytes
            }
        }
    }

    /// The newest change of `key` at or below `sequence`; none if this memtable holds no such
    /// version.
    pub(crate) fn get(&self, key: HashedKey<'_>, sequence: SequenceNumber) -> Option<Change> {
        let version = self.versions.newest_at(key, sequence);
        let written = version.map_or(SequenceNumber::ZERO, |version| version.trailer.sequence());
        if self.ranges.is_deleted(key.bytes, written, sequence) {
            return Some(Change::Delete);
        }
        version.map(|version| Change::from_stored(version.trailer.kind(), version.value.clone()))
    }

    /// Loads what `get` will need into the CPU cache, and takes out the hashes of the keys it has.
    pub(crate) fn prefetch(&self, hashes: &mut Hashes) {
        self.versions.prefetch_lookups(hashes);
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

    /// The bytes of the large values that have a newer version.
    pub(crate) fn old_large_bytes(&self) -> usize {
        self.old_large_bytes.load(Ordering::Relaxed)
    }

    /// The number of memtables whose memory it may take, and for which it counts once it is frozen.
    pub(crate) fn weight(&self) -> usize {
        self.weight.load(Ordering::Relaxed)
    }

    /// The caller is the only writer, and the memtable is not frozen.
    pub(crate) fn set_weight(&self, weight: usize) {
        self.weight.store(weight, Ordering::Relaxed);
    }

    /// The count of distinct keys that were put or deleted.
    pub(crate) fn key_count(&self) -> usize {
        self.versions.key_count()
    }

    /// The count of versions, tombstones and deleted ranges included.
    pub(crate) fn entries(&self) -> usize {
        self.entries.load(Ordering::Relaxed)
    }
}

fn point_key(operation: &Operation) -> Option<&[u8]> {
    match operation {
        Operation::Point { key, .. } => Some(key),
        Operation::DeleteRange { .. } => None,
    }
}

impl Drop for Memtable {
    fn drop(&mut self) {
        let list = (
            std::mem::take(&mut self.versions),
            std::mem::take(&mut self.order),
        );
        self.reclaimer.free(list, self.entries());
    }
}
