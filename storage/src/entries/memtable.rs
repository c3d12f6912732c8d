//! Sorted in-memory writes: every version of every key since the memtable was created or
//! [rebuilt](rebuild).
//!
//! A memtable only grows: an overwrite or delete adds a version with a higher sequence number, and
//! a reader picks the newest version at or below its own. There is one writer at a time. A batch
//! is inserted first and then made visible by [`Memtable::publish`], so readers of published numbers
//! never see part of a batch.
//!
//! A write is an append ([`arena`]) and at most one update of a hash index ([`versions`]). Keys are
//! sorted only for a scan ([`order`]) or a flush ([`merge`]); see docs/adr/0022 and 0060.

mod arena;
mod cursor;
mod hash_index;
mod key_list;
mod merge;
mod order;
mod rebuild;
mod reclaimer;
mod sort;
mod sorted_keys;
#[cfg(test)]
mod tests;
mod versions;

use std::sync::Arc;

use crate::base::codec::long;
use crate::base::ids::Lsn;
use crate::entries::batch::{Action, Change, Operations};
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::key_hash::HashedKey;
use crate::entries::key_range::copied;
use crate::entries::prefetch::Hashes;
use crate::entries::range_tombstone::RangeVersions;
use crate::entries::sequence_number::SequenceNumber;

use crate::base::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
pub(crate) use arena::COPIED_BYTES_MAX;
use arena::{LARGE_BATCH_BYTES, NewVersion, Version};
pub(crate) use cursor::MemtableCursor;
pub(crate) use merge::MemtableMerge;
pub(crate) use order::GroupOf;
use order::Order;
pub(crate) use rebuild::Contents;
pub(crate) use reclaimer::Reclaimer;
use versions::{PREFETCH_COUNT, Pushed, VersionWriter, Versions};

/// Memory per entry besides key and value: 28 bytes in the arena, 12 to 24 in the list of keys, 16
/// to 32 in the hash index, and 4 in each sorted list.
const ENTRY_OVERHEAD_BYTES: usize = 80;

/// The part of that which keys without an index do not take. The first keys still count for it, in
/// place of the fixed memory of a memtable.
const INDEX_BYTES: usize = 40;
const ALWAYS_INDEXED_KEYS: usize = 1_024;

/// A memtable is full at this size, whatever the options say. Its positions reach 32 GiB, and a
/// reader in another process keeps the writes of several memtables in one.
pub(crate) const MEMTABLE_BYTES_MAX: usize = 4 << 30;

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
    tombstones: AtomicUsize,
    /// The log position of the first write, or [`NOT_LOGGED`].
    logged_from: AtomicU64,
    ranges: RangeVersions,
    /// Whether any value has an expiry time.
    expires: AtomicBool,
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
            tombstones: AtomicUsize::new(0),
            logged_from: AtomicU64::new(NOT_LOGGED),
            ranges: RangeVersions::default(),
            expires: AtomicBool::new(false),
            reclaimer,
        }
    }

    /// Like `new`, for about as many keys as this one has.
    pub(crate) fn similar(&self, start: SequenceNumber, reclaimer: Arc<Reclaimer>) -> Self {
        let mut new = Self::new(start, reclaimer);
        new.versions = Versions::expecting(self.key_count());
        new
    }

    /// Says which keys are scanned together. The caller is the only writer, and has not written yet.
    pub(crate) fn group_keys_by(&self, group_of: GroupOf) {
        assert!(self.is_empty(), "earlier keys would be in no group");
        self.order.group_of.get_or_init(|| group_of);
    }

    /// The most that `batch` would add to [`bytes`](Self::bytes), without new groups or a new index.
    pub(crate) fn bytes_of(batch: &impl Operations) -> usize {
        batch.content_bytes() + batch.count() * ENTRY_OVERHEAD_BYTES
    }

    /// Records that a write was logged at `start`; the smallest position is kept. The caller is the
    /// only writer.
    #[inline]
    pub(crate) fn note_logged(&self, start: Lsn) {
        if start.0 < self.logged_from.load(Ordering::Relaxed) {
            self.logged_from.store(start.0, Ordering::Release);
        }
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
    #[inline]
    pub(crate) fn published(&self) -> SequenceNumber {
        SequenceNumber::new(self.published.load(Ordering::Acquire))
    }

    /// Makes everything up to `last` visible. The caller is the only writer and has inserted it
    /// all.
    #[inline]
    pub(crate) fn publish(&self, last: SequenceNumber) {
        let before = self.published.swap(last.get(), Ordering::AcqRel);
        assert!(
            before <= last.get(),
            "published went back from {before} to {last}"
        );
    }

    /// Begins to load what an insert of `key` needs, while the caller logs it.
    #[inline]
    pub(crate) fn expect_insert(&self, key: &[u8]) {
        self.versions.prefetch_slot(key);
    }

    /// Inserts `operations`, unpublished; the `k`th gets `first` + `k`. The caller is the only
    /// writer.
    #[inline]
    pub(crate) fn insert(&self, first: SequenceNumber, operations: &impl Operations) {
        let is_large = operations.count() > 1 && operations.content_bytes() > LARGE_BATCH_BYTES;
        let mut writer = self.versions.writer(operations.is_copied(), is_large);
        let mut rest = operations.lend();
        let (count, mut bytes) = (operations.count(), 0);
        let mut hashes = [None; PREFETCH_COUNT];
        for at in 0..count {
            if at.is_multiple_of(PREFETCH_COUNT) && count > 2 && !self.versions.ascends() {
                self.prefetch_inserts(rest.clone().map(|next| next.key), &mut hashes);
            }
            let operation = rest.next().expect("the operations were counted");
            let (key, value, sequence) =
                (operation.key, operation.value, first.advanced_by(long(at)));
            bytes += match operation.action {
                Action::DeleteRange => self.ranges.insert(&copied(key), &copied(value), sequence),
                Action::Point(kind) => {
                    let new = NewVersion {
                        key,
                        trailer: Trailer::new(sequence, kind),
                        value,
                        buffer: operation.buffer,
                    };
                    self.ranges.note_put(key)
                        + self.push(&mut writer, new, hashes[at % PREFETCH_COUNT])
                }
            };
        }
        add(&self.entries, count);
        add(&self.bytes, bytes);
    }

    /// Hashes the next keys, and loads their slots and versions. Each insert would wait for memory
    /// twice; the loads of a short loop wait in parallel.
    fn prefetch_inserts<'k>(
        &self,
        keys: impl Iterator<Item = &'k [u8]>,
        hashes: &mut [Option<u64>],
    ) {
        let mut count = 0;
        for (hash, key) in hashes.iter_mut().zip(keys) {
            *hash = self.versions.prefetch_slot(key);
            count += 1;
        }
        for hash in hashes[..count].iter().flatten() {
            self.versions.prefetch_version(*hash, 1);
        }
    }

    /// Adds a version and returns the memory that it takes.
    fn push(
        &self,
        writer: &mut VersionWriter<'_>,
        new: NewVersion<'_>,
        hash: Option<u64>,
    ) -> usize {
        match new.trailer.kind() {
            Kind::Put => {}
            Kind::PutUntil => self.expires.store(true, Ordering::Release),
            Kind::Delete => add(&self.tombstones, 1),
        }
        let bytes_without_value = new.key.len() + ENTRY_OVERHEAD_BYTES;
        let bytes = bytes_without_value + new.value.len();
        match writer.push(new, hash) {
            Pushed::First(number) if self.order.add(&self.versions, new.key, number) => {
                bytes + GROUP_BYTES
            }
            Pushed::First(_) => bytes,
            Pushed::Overwrite(older_bytes) => {
                add(&self.old_bytes, bytes_without_value + older_bytes);
                if older_bytes >= LARGE_ROW_BYTES {
                    add(&self.old_large_bytes, older_bytes);
                }
                bytes
            }
        }
    }

    /// The newest change of `key` at or below `sequence`; none if this memtable holds no such
    /// version.
    pub(crate) fn get(&self, key: HashedKey<'_>, sequence: SequenceNumber) -> Option<Change> {
        let change = |version: Version<'_>| {
            Change::from_stored(version.trailer().kind(), version.shared_value())
        };
        Some(self.newest(key, sequence)?.map_or(Change::Delete, change))
    }

    /// Like `get`, with the kind and the stored value.
    #[inline]
    pub(crate) fn get_borrowed(
        &self,
        key: HashedKey<'_>,
        sequence: SequenceNumber,
    ) -> Option<(Kind, &[u8])> {
        Some(match self.newest(key, sequence)? {
            Some(version) => (version.trailer().kind(), version.value()),
            None => (Kind::Delete, &[]),
        })
    }

    #[expect(
        clippy::option_option,
        reason = "unwritten, in a deleted range, or a version"
    )]
    #[expect(clippy::inline_always, reason = "a call costs each lookup")]
    #[inline(always)]
    fn newest(&self, key: HashedKey<'_>, sequence: SequenceNumber) -> Option<Option<Version<'_>>> {
        let version = self.versions.newest_at(key, sequence);
        let written = version.map_or(SequenceNumber::ZERO, |version| version.trailer().sequence());
        if self.ranges.is_deleted(key.bytes, written, sequence) {
            return Some(None);
        }
        version.map(Some)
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
        long(self.tombstones.load(Ordering::Relaxed))
    }

    /// The range tombstones.
    pub(crate) fn ranges(&self) -> &RangeVersions {
        &self.ranges
    }

    /// Memory taken by all entries, estimated from the lengths of keys and values.
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        let bytes = self.bytes.load(Ordering::Relaxed);
        if !self.versions.ascends() {
            return bytes;
        }
        let unindexed = self.key_count().saturating_sub(ALWAYS_INDEXED_KEYS);
        // During an insert, the keys are counted before their bytes.
        bytes.saturating_sub(unindexed * INDEX_BYTES)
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

/// Adds to a count that has one writer, and so needs no atomic addition.
#[inline]
fn add(count: &AtomicUsize, more: usize) {
    count.store(count.load(Ordering::Relaxed) + more, Ordering::Relaxed);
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
