//! A keyspace as it was right after one operation.
//!
//! A view keeps its sources alive, so later writes do not change its results. The memory and disk
//! space of those sources cannot be freed meanwhile.

mod calls;
mod consecutive;
mod cursor;
pub(super) mod deleted_runs;
mod key_buffer;
mod lend;
pub(crate) mod outdated;
mod passed_keys;
mod range_iterator;
mod walk;
mod walk_start;

use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::WallMillis;

use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::entries::batch::Change;
use crate::entries::internal_key::Kind;
use crate::entries::key_hash::HashedKey;
use crate::entries::key_range::prefix_bounds;
use crate::entries::prefetch::Hashes;
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::Sources;
use crate::tables::pinned::PinnedVersion;
use crate::tables::sstable::{CachedLookup, KeyVersion};
use crate::tables::staged::StagedVersion;
use crate::tables::version::Version;

pub use consecutive::ConsecutiveKeys;
pub(crate) use range_iterator::Lent;
pub use range_iterator::RangeIterator;
pub use walk::Walk;

/// The result of a lookup that does not read the disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cached {
    /// The value, or `None` if the key is absent.
    Hit(Option<Bytes>),
    /// Unknown: use [`ReadView::get`], which may read the disk.
    NeedsDisk,
}

/// An engine point-in-time view of one keyspace; clones share it.
#[derive(Clone)]
pub struct ReadView {
    sources: Arc<Sources>,
    sequence: SequenceNumber,
    /// Values that have expired by this time are hidden.
    time: WallMillis,
    /// Set if another process writes the database.
    origin: Option<Arc<outdated::ViewOrigin>>,
}

impl PinnedVersion {
    /// The state as a view.
    pub fn view(&self) -> ReadView {
        ReadView::of_version(Arc::clone(self.version()))
    }
}

impl StagedVersion {
    /// The state as a view.
    pub fn view(&self) -> ReadView {
        ReadView::of_version(Arc::clone(self.version()))
    }
}

impl ReadView {
    /// A view at `sequence`. `sources` must hold everything up to it.
    pub(crate) fn new(sources: Arc<Sources>, sequence: SequenceNumber) -> Self {
        let time = WallMillis::default();
        Self {
            sources,
            sequence,
            time,
            origin: None,
        }
    }

    /// Sets the time against which expiry is checked. The default is the view's creation time for a
    /// logged keyspace, and zero for an unlogged one.
    #[must_use]
    pub fn at_time(mut self, time: WallMillis) -> Self {
        self.time = time;
        self
    }

    /// The state of the tables of `version`.
    pub(crate) fn of_version(version: Arc<Version>) -> Self {
        let sequence = version.last_sequence();
        let sources = Sources::new(version, sequence, &Arc::default());
        Self::new(Arc::new(sources), sequence)
    }

    /// The time against which expiry is checked.
    pub(crate) fn time(&self) -> WallMillis {
        self.time
    }

    /// The last operation that it includes.
    pub fn sequence(&self) -> SequenceNumber {
        self.sequence
    }

    /// The value of `key`. May read the disk. The bytes are shared with the engine and keep a few
    /// KiB of other data alive, so copy values that you keep for long.
    ///
    /// # Errors
    /// [`StorageError::Corruption`], [`StorageError::Io`]: a table could not be read.
    /// [`StorageError::KeyspaceDropped`]: the view was made after the drop.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let newest = self.newest(key)?;
        Ok(newest.and_then(|change| change.into_value(self.time)))
    }

    /// Looks `key` up in memory only, which on Linux includes the page cache.
    pub fn get_cached(&self, key: &[u8]) -> Cached {
        let hashed = HashedKey::new(key);
        if let Some(change) = self.newest_above_tables(hashed) {
            return Cached::Hit(change.into_value(self.time));
        }
        self.cached_in_tables(hashed)
    }

    /// Prepares lookups of `keys`, by loading their rows from main memory into the CPU cache.
    /// It reads no table, and changes no result and no counter.
    #[doc(hidden)]
    pub fn prefetch(&self, keys: &mut dyn Iterator<Item = &[u8]>) {
        loop {
            let mut hashes: Hashes =
                std::array::from_fn(|_| Some(HashedKey::new(keys.next()?).hash));
            if hashes[0].is_none() {
                return;
            }
            for memtable in self.sources.memtables() {
                memtable.prefetch(&mut hashes);
            }
            if let Some(rows) = self.sources.rows() {
                rows.prefetch(&hashes);
            }
        }
    }

    /// Whether all of it is in memory, so that neither lookups nor scans read the disk.
    pub fn is_cached_only(&self) -> bool {
        self.sources.version().is_empty()
    }

    /// Scans the entries within `bounds` in `direction`; empty if the bounds are crossed. The
    /// iterator may read the disk. It reads ahead only a little, so dropping it early is cheap.
    pub fn range(
        &self,
        bounds: (Bound<Bytes>, Bound<Bytes>),
        direction: Direction,
    ) -> RangeIterator {
        RangeIterator::new(self, bounds, direction, false)
    }

    /// Like [`range`](Self::range), but never waits for the disk. Where it would have to, it ends
    /// with [`StorageError::Io`] of the kind `WouldBlock`. So does each scan of a B+tree's file.
    pub fn range_cached(
        &self,
        bounds: (Bound<Bytes>, Bound<Bytes>),
        direction: Direction,
    ) -> RangeIterator {
        RangeIterator::new(self, bounds, direction, true)
    }

    /// The entries whose keys begin with `prefix`, as [`range`](Self::range) gives them.
    pub fn prefix(&self, prefix: &[u8], direction: Direction) -> RangeIterator {
        self.range(prefix_bounds(prefix), direction)
    }

    /// The newest change of `key`, which may have expired.
    #[inline]
    fn newest(&self, key: &[u8]) -> Result<Option<Change>, StorageError> {
        let hashed = HashedKey::new(key);
        if let Some(change) = self.newest_above_tables(hashed) {
            return Ok(Some(change));
        }
        self.newest_in_tables(hashed)
    }

    #[inline]
    fn newest_in_tables(&self, hashed: HashedKey<'_>) -> Result<Option<Change>, StorageError> {
        self.sources.check_exists()?;
        let found = self.sources.version().get(hashed.bytes, self.sequence);
        let found = found.map_err(|error| outdated::explain(self.origin.as_deref(), error))?;
        Ok(found.map(|found| self.change_from_table(hashed, found)))
    }

    #[inline]
    fn cached_in_tables(&self, hashed: HashedKey<'_>) -> Cached {
        match self
            .sources
            .version()
            .get_cached(hashed.bytes, self.sequence)
        {
            CachedLookup::Hit(found) => {
                Cached::Hit(self.change_from_table(hashed, found).into_value(self.time))
            }
            CachedLookup::Absent if !self.sources.is_dropped() => Cached::Hit(None),
            // `get` reports a dropped keyspace.
            CachedLookup::Absent | CachedLookup::NeedsDisk => Cached::NeedsDisk,
        }
    }

    /// Like `newest`, but the value may be empty instead.
    fn newest_omitting_value(&self, key: &[u8]) -> Result<Option<Change>, StorageError> {
        let hashed = HashedKey::new(key);
        if let Some(change) = self.newest_above_tables(hashed) {
            return Ok(Some(change));
        }
        self.sources.check_exists()?;
        let found = self
            .sources
            .version()
            .get_omitting_value(key, self.sequence);
        let found = found.map_err(|error| outdated::explain(self.origin.as_deref(), error))?;
        Ok(found.map(|found| {
            // An omitted value must not reach the row cache.
            if found.value.is_empty() {
                found.into_change()
            } else {
                self.change_from_table(hashed, found)
            }
        }))
    }

    /// The change of `key` in the newest memtable that has one, or else in the row cache.
    fn newest_above_tables(&self, key: HashedKey<'_>) -> Option<Change> {
        let mut memtables = self.sources.memtables();
        let written = memtables.find_map(|memtable| memtable.get(key, self.sequence));
        written.or_else(|| {
            self.sources
                .rows()?
                .get(key, self.sequence)
                .map(Change::Put)
        })
    }

    /// Offers a plain value to the row cache. Compaction may remove one that expires.
    fn change_from_table(&self, key: HashedKey<'_>, found: KeyVersion) -> Change {
        if let (Kind::Put, Some(rows)) = (found.kind, self.sources.rows()) {
            rows.fill(key, self.sequence, &found.value);
        }
        found.into_change()
    }
}

impl fmt::Debug for ReadView {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ReadView")
            .field("sequence", &self.sequence)
            .finish_non_exhaustive()
    }
}
