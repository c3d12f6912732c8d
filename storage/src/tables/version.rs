//! A version: the immutable table set of one keyspace at one point in time.
//!
//! A flush or compaction creates the next version, and readers keep the one they started with.
//! Level 0 holds overlapping flushes, newest first; each deeper level is one sorted run. If two
//! tables have the same key, the first in this order has the newer entry.
//! A tree or hash keyspace has no tables, and one state of its store instead.

mod cursor;
mod levels;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::base::error::StorageError;
use crate::base::ids::KeyspaceId;
use crate::entries::batch::Change;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::catalog::StoredOptions;
use crate::tables::sstable::{CachedLookup, KeyVersion, SstableReader};
use crate::tables::stores::{CachedValue, Store};
use crate::tables::table::Table;

pub(crate) use cursor::VersionCursor;
pub(crate) use levels::{Levels, LevelsFault, check_levels};

/// The count of levels. Seven levels of a factor of ten over 128 MiB hold more than any disk.
pub(crate) const LEVELS: usize = 7;

/// The tables of one keyspace.
pub(crate) struct Version {
    id: KeyspaceId,
    options: StoredOptions,
    last_sequence: SequenceNumber,
    levels: Levels,
    /// `None` in an LSM keyspace, and before the first flush.
    store: Option<Arc<Store>>,
    /// Whether a table has deleted a range.
    has_ranges: bool,
    /// Whether a table has values that expire.
    expires: bool,
}

impl Version {
    pub(crate) fn new(
        id: KeyspaceId,
        options: StoredOptions,
        last_sequence: SequenceNumber,
        levels: Levels,
    ) -> Self {
        let readers = || levels.tables().map(|(_, table)| table.reader());
        let has_ranges = readers().any(|reader| !reader.properties().deleted.is_empty());
        let expires = readers().any(|reader| reader.properties().expires);
        Self {
            id,
            options,
            last_sequence,
            levels,
            store: None,
            has_ranges,
            expires,
        }
    }

    pub(crate) fn of_store(
        id: KeyspaceId,
        options: StoredOptions,
        last_sequence: SequenceNumber,
        store: impl Into<Arc<Store>>,
    ) -> Self {
        let store = store.into();
        Self {
            expires: !store.meta().expiry.is_empty(),
            store: Some(store),
            ..Self::new(id, options, last_sequence, Levels::default())
        }
    }

    pub(crate) fn store(&self) -> Option<&Arc<Store>> {
        self.store.as_ref()
    }

    /// The keyspace ID, which changes when a snapshot is installed.
    pub(crate) fn id(&self) -> KeyspaceId {
        self.id
    }

    pub(crate) fn options(&self) -> StoredOptions {
        self.options
    }

    /// All writes up to this number have been flushed.
    pub(crate) fn last_sequence(&self) -> SequenceNumber {
        self.last_sequence
    }

    /// The tables of a level: level 0 newest first, the others by key.
    pub(crate) fn level(&self, level: usize) -> &[Arc<Table>] {
        self.levels.level(level)
    }

    pub(crate) fn levels(&self) -> &Levels {
        &self.levels
    }

    /// The first and the last key of every table.
    pub(crate) fn spans(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        let metas = self.tables().map(|(_, table)| table.meta());
        metas.map(|meta| (&meta.smallest, &meta.largest))
    }

    /// Whether a table has values that expire.
    pub(crate) fn expires(&self) -> bool {
        self.expires
    }

    /// Whether a table has deleted a range.
    pub(crate) fn has_ranges(&self) -> bool {
        self.has_ranges
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.store.is_none() && self.tables().next().is_none()
    }

    /// All tables with their levels, in lookup order.
    pub(crate) fn tables(&self) -> impl Iterator<Item = (usize, &Arc<Table>)> {
        self.levels.tables()
    }

    /// The newest version of `key` at or below `sequence`. May read.
    pub(crate) fn get(
        &self,
        key: &[u8],
        sequence: SequenceNumber,
    ) -> Result<Option<KeyVersion>, StorageError> {
        if let Some(store) = &self.store {
            return Ok(store.get(key)?.map(|change| self.found_in_store(change)));
        }
        for table in self.readers_of(key) {
            if let Some(found) = table.get(key, sequence)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Like `get`, but may omit the value: its stored form is then only the expiry time, if any.
    pub(crate) fn get_omitting_value(
        &self,
        key: &[u8],
        sequence: SequenceNumber,
    ) -> Result<Option<KeyVersion>, StorageError> {
        let Some(store) = &self.store else {
            let mut tables = self.readers_of(key);
            let found =
                tables.find_map(|table| table.get_omitting_value(key, sequence).transpose());
            return Ok(found.transpose()?);
        };
        let found = store.get_omitting_value(key)?;
        Ok(found.map(|change| self.found_in_store(change)))
    }

    /// Like `get`, but never waits for the disk.
    pub(crate) fn get_cached(&self, key: &[u8], sequence: SequenceNumber) -> CachedLookup {
        match self.store.as_ref().map(|store| store.get_cached(key)) {
            Some(CachedValue::Known(Some(change))) => {
                return CachedLookup::Hit(self.found_in_store(change));
            }
            Some(CachedValue::NeedsDisk) => return CachedLookup::NeedsDisk,
            Some(CachedValue::Known(None)) | None => {}
        }
        for table in self.readers_of(key) {
            match table.get_cached(key, sequence) {
                CachedLookup::Absent => {}
                decided => return decided,
            }
        }
        CachedLookup::Absent
    }

    /// The tables that a lookup of `key` asks, in order.
    fn readers_of(&self, key: &[u8]) -> impl Iterator<Item = &SstableReader> {
        let readers = || self.levels.candidates(key).map(|table| &**table.reader());
        if !self.level(0).is_empty() {
            SstableReader::prefetch_filters(readers(), key);
        }
        readers()
    }

    /// A store keeps no sequence numbers, so its entries count as written with its last flush.
    fn found_in_store(&self, change: Change) -> KeyVersion {
        let (sequence, (kind, value)) = (self.last_sequence, change.into_stored());
        KeyVersion {
            sequence,
            kind,
            value,
        }
    }

    /// Whether the store or some table may have a version of `key`.
    pub(crate) fn may_hold(&self, key: &[u8]) -> bool {
        self.store.is_some() || self.levels.candidates(key).next().is_some()
    }
}

impl fmt::Debug for Version {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Version")
            .field("id", &self.id)
            .field("last_sequence", &self.last_sequence)
            .field("tables", &self.tables().count())
            .finish_non_exhaustive()
    }
}
