//! A cache of the values that point lookups found in tables, shared by all keyspaces.
//!
//! ```text
//! lookup: memtables -> row cache -> tables
//! ```
//!
//! The cache is below the memtables, so writes do not touch it. A flush updates the rows of its keys
//! before it replaces its memtables. A reader that missed the memtables may therefore use any row
//! that is not newer than its view: a write between the two is either in the view's memtables, or
//! its flush has updated the row. The exception is a deleted range: the flush only records it, and
//! the next reader of each older row checks the row against it.

mod deleted;
mod row;
mod shard;
mod slabs;
mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::mutant;

use crate::base::codec::{index, long};
use crate::base::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::base::sync::{Mutex, MutexGuard, PoisonError, RwLock, lock};
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::key_hash::HashedKey;
use crate::entries::prefetch::Hashes;
use crate::entries::range_tombstone::RangeSet;
use crate::entries::sequence_number::SequenceNumber;
use deleted::DeletedRanges;
use row::RowKey;
use shard::Shard;
use slabs::Slabs;

/// A smaller cache has one shard, so that its evictions do not depend on the hash seed.
const SHARDED_BYTES_MIN: u64 = 4 << 20;

/// Enough that a reader rarely waits for the flush, whose thread may have a low priority.
const SHARD_COUNT_MIN: u64 = 64;

/// A large cache has shards of at most this size. The readers of a shard wait while its hash table
/// grows, which takes time in proportion to its rows.
const SHARD_BYTES_MAX: u64 = 4 << 20;

/// A shard can hold 8 MiB, so this is enough for 512 GiB. Empty shards take memory too.
const SHARD_COUNT_MAX: u64 = 1 << 16;

/// Rows up to a total size.
pub(crate) struct RowCache {
    /// Their count is a power of two.
    shards: Box<[Mutex<Shard>]>,
    owner_count: AtomicU64,
    /// The sum of the largest sizes that the shards have had.
    peak_bytes: AtomicU64,
}

impl RowCache {
    /// A cache of at most `bytes` of memory; 0 keeps nothing.
    pub(crate) fn new(bytes: u64) -> Self {
        let count = if bytes < SHARDED_BYTES_MIN {
            1
        } else {
            let count = bytes.div_ceil(SHARD_BYTES_MAX).next_power_of_two();
            count.clamp(SHARD_COUNT_MIN, SHARD_COUNT_MAX)
        };
        let slabs = Arc::new(Slabs::new(index(bytes)));
        let shard = |_| Mutex::new(Shard::new(index(bytes / count), Arc::clone(&slabs)));
        Self {
            shards: (0..count).map(shard).collect(),
            owner_count: AtomicU64::new(0),
            peak_bytes: AtomicU64::new(0),
        }
    }

    /// The most memory that it has used. Rows leave only to make space, so it rarely uses less.
    pub(crate) fn peak_bytes(&self) -> u64 {
        self.peak_bytes.load(Ordering::Relaxed)
    }

    /// The lookups that it has answered.
    pub(crate) fn hit_count(&self) -> u64 {
        let shards = self.shards.iter();
        shards.map(|shard| lock(shard).hit_count).sum()
    }

    fn count_growth(&self, shard: &mut Shard) {
        let growth = shard.take_growth();
        if growth > 0 {
            self.peak_bytes.fetch_add(long(growth), Ordering::Relaxed);
        }
    }
}

/// The rows of one keyspace. A keyspace whose tables change other than by flush or compaction takes
/// a new, empty `Rows`; the old rows are then evicted like any unused ones.
pub(crate) struct Rows {
    cache: Arc<RowCache>,
    owner: u64,
    /// Set before the first row is added, and before `flushing_through` is checked for it. So a flush
    /// that finds it unset after its begin has no older row to update.
    is_used: AtomicBool,
    /// The last sequence number of the newest flush that has begun.
    flushing_through: AtomicU64,
    /// The last sequence number of the newest flush in `deleted`. Newer rows need no check.
    deleted_through: AtomicU64,
    /// Read under the lock of a shard, and written without one.
    deleted: RwLock<DeletedRanges>,
}

impl Rows {
    pub(crate) fn new(cache: &Arc<RowCache>) -> Self {
        Self {
            owner: cache.owner_count.fetch_add(1, Ordering::Relaxed),
            cache: Arc::clone(cache),
            is_used: AtomicBool::new(false),
            flushing_through: AtomicU64::new(0),
            deleted_through: AtomicU64::new(0),
            deleted: RwLock::default(),
        }
    }

    /// The value of `key` for a view at `sequence` whose memtables do not have the key.
    pub(crate) fn get(&self, key: HashedKey<'_>, sequence: SequenceNumber) -> Option<Bytes> {
        self.with_value(key, sequence, Bytes::copy_from_slice)
    }

    /// Like `get`, but lends the value to `read` while its shard is locked.
    #[inline]
    pub(crate) fn with_value<T>(
        &self,
        key: HashedKey<'_>,
        sequence: SequenceNumber,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Option<T> {
        let deleted_through = self.deleted_through.load(Ordering::Acquire);
        let (mut shard, key) = self.lock(key);
        let is_usable = |since: &mut u64| {
            if *since < deleted_through {
                let deleted = self.deleted.read().unwrap_or_else(PoisonError::into_inner);
                if deleted.may_cover(key.bytes, *since) {
                    return false;
                }
                // Spares later readers the check. A view from before that flush reads its tables.
                let was = std::mem::replace(since, deleted_through);
                return was <= sequence.get();
            }
            *since <= sequence.get()
        };
        shard.get(key, is_usable).map(read)
    }

    /// Loads what `get` will need into the CPU cache. It leaves out the keys of busy shards.
    pub(crate) fn prefetch(&self, hashes: &Hashes) {
        // All locks are taken first, because no load overlaps a lock instruction. None is waited
        // for, so their order does not matter.
        let locked = hashes.map(|hash| {
            let (shard, id) = self.place(hash?);
            Some((shard.try_lock().ok()?, id))
        });
        for (shard, id) in locked.iter().flatten() {
            shard.prefetch_entry(*id);
        }
        for (shard, id) in locked.iter().flatten() {
            shard.prefetch_row(*id);
        }
    }

    /// Offers the value that such a view found in its tables.
    pub(crate) fn fill(&self, key: HashedKey<'_>, sequence: SequenceNumber, value: &[u8]) {
        self.mark_used();
        let (mut shard, key) = self.lock(key);
        // A flush of writes that the view lacks may have passed this key. Checked under the lock,
        // so that a flush that begins later finds the row.
        if sequence.get() >= self.flushing_through.load(Ordering::SeqCst) {
            shard.offer(key, sequence.get(), value);
            self.cache.count_growth(&mut shard);
        }
    }

    /// Announces a flush of the writes up to `last`, which have deleted the ranges `deleted`.
    pub(crate) fn begin_flush(
        self: &Arc<Self>,
        last: SequenceNumber,
        deleted: &RangeSet,
    ) -> RowUpdates {
        let last = last.get();
        self.flushing_through.fetch_max(last, Ordering::SeqCst);
        if !deleted.is_empty() {
            let mut known = self.deleted.write().unwrap_or_else(PoisonError::into_inner);
            known.add(last, deleted);
            self.deleted_through.fetch_max(last, Ordering::AcqRel);
        }
        RowUpdates {
            rows: Arc::clone(self),
            last,
            adds_rows: false,
        }
    }

    #[inline]
    fn mark_used(&self) {
        if !self.is_used.load(Ordering::SeqCst) {
            self.is_used.store(true, Ordering::SeqCst);
        }
    }

    #[inline]
    fn lock<'k>(&self, key: HashedKey<'k>) -> (MutexGuard<'_, Shard>, RowKey<'k>) {
        let ((shard, id), bytes) = (self.place(key.hash), key.bytes);
        (lock(shard), RowKey { id, bytes })
    }

    /// The shard and the id of the row of a key with this hash.
    #[inline]
    fn place(&self, hash: u64) -> (&Mutex<Shard>, u64) {
        // Equal keys of different owners never have the same id, so a row need not name its owner.
        let id = hash.wrapping_add(self.owner.wrapping_mul(0x9E37_79B9_7F4A_7C15));
        let shards = &self.cache.shards;
        (&shards[index(id >> 32) & (shards.len() - 1)], id)
    }
}

/// Brings the rows of a keyspace up to date with one flush.
#[derive(Clone)]
pub(crate) struct RowUpdates {
    rows: Arc<Rows>,
    /// The last sequence number of the flush.
    last: u64,
    /// Whether keys without a row get one while the cache has much unused memory.
    pub(crate) adds_rows: bool,
}

impl RowUpdates {
    /// Sets the row of `key` to the newest version in the flush.
    pub(crate) fn flushed(&self, key: &[u8], trailer: Trailer, value: &[u8]) {
        if self.adds_rows {
            self.rows.mark_used();
        }
        if !self.rows.is_used.load(Ordering::SeqCst) || mutant!("keep_flushed_row") {
            return;
        }
        let (mut shard, key) = self.rows.lock(HashedKey::new(key));
        // A step of an abandoned flush may still run on another thread, and must not undo the
        // updates of a later flush.
        if self.last < self.rows.flushing_through.load(Ordering::SeqCst) {
            return;
        }
        let since = trailer.sequence().get();
        let value = (trailer.kind() == Kind::Put).then_some(value);
        let had_row = shard.update(key, since, value);
        if let Some(value) = value.filter(|_| self.adds_rows && !had_row) {
            shard.offer_unread(key, since, value);
        }
        self.rows.cache.count_growth(&mut shard);
    }
}
