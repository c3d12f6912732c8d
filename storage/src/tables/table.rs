//! A live table: its manifest metadata and its reader.
//!
//! Versions and readers share a table. It is marked dead when no later version will hold it, and
//! its file is queued for removal when the last reference is dropped.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;

use crate::base::error::Corruption;
use crate::base::sync::atomic::{AtomicBool, Ordering};
use crate::disk::file_number::FileNumber;
use crate::disk::quarantine::DamageWatch;
use crate::disk::vfs::Vfs;
use crate::entries::range_tombstone::RangeSet;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::catalog::DeadFiles;
use crate::tables::sstable::{
    Birth, BlockCache, SstableError, SstableFile, SstableReader, SstableSummary,
};

/// A table's metadata, as stored in the manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableMeta {
    /// The number in the file's name.
    pub(crate) number: FileNumber,
    /// The length of the file.
    pub(crate) bytes: u64,
    /// XXH3-64 of the whole file.
    pub(crate) hash: u64,
    /// The table's identity across databases.
    pub(crate) birth: Birth,
    /// The smallest user key that is stored or range-deleted.
    pub(crate) smallest: Bytes,
    /// The largest such key, or an upper bound, since a half-open range may have no last key.
    pub(crate) largest: Bytes,
    pub(crate) sequence_min: SequenceNumber,
    pub(crate) sequence_max: SequenceNumber,
    /// Versions, tombstones included.
    pub(crate) entries: u64,
    pub(crate) tombstones: u64,
    /// Orders the tables of level 0, newest highest. 0 asks the catalog for the next one.
    pub(crate) epoch: u64,
}

impl TableMeta {
    /// The metadata of a newly written table, which has no epoch yet.
    pub(crate) fn new(summary: &SstableSummary) -> Self {
        let properties = &summary.properties;
        Self {
            number: summary.number,
            bytes: summary.bytes,
            hash: summary.hash,
            birth: properties.birth,
            smallest: properties.smallest.clone(),
            largest: properties.largest.clone(),
            sequence_min: properties.sequence_min,
            sequence_max: properties.sequence_max,
            entries: properties.entry_count,
            tombstones: properties.tombstone_count,
            epoch: 0,
        }
    }

    /// The identity that the reader checks at open.
    pub(crate) fn file(&self) -> SstableFile {
        SstableFile {
            number: self.number,
            bytes: self.bytes,
            birth: self.birth,
        }
    }

    /// Whether `key` lies between the first and the last key.
    #[inline]
    pub(crate) fn spans(&self, key: &[u8]) -> bool {
        *self.smallest <= *key && *key <= *self.largest
    }
}

/// An open table of a version.
pub(crate) struct Table {
    meta: TableMeta,
    reader: Arc<SstableReader>,
    dead_files: Arc<DeadFiles>,
    dead: AtomicBool,
}

impl Table {
    /// Opens the file at `path` and checks that it matches `meta`.
    pub(crate) fn open_at(
        vfs: &dyn Vfs,
        path: &Path,
        meta: TableMeta,
        cache: &Arc<BlockCache>,
        dead_files: &Arc<DeadFiles>,
    ) -> Result<Self, SstableError> {
        let reader = SstableReader::open_at(vfs, path.to_owned(), meta.file(), Arc::clone(cache))?;
        let found = reader.properties();
        let same = found.smallest == meta.smallest
            && found.largest == meta.largest
            && found.sequence_min == meta.sequence_min
            && found.sequence_max == meta.sequence_max
            && found.entry_count == meta.entries
            && found.tombstone_count == meta.tombstones;
        if !same {
            let fault = "the table does not match the manifest";
            return Err(Corruption::new(path, 0, fault).into());
        }
        Ok(Self {
            meta,
            reader: Arc::new(reader),
            dead_files: Arc::clone(dead_files),
            dead: AtomicBool::new(false),
        })
    }

    /// Sets the table's order within level 0.
    pub(crate) fn set_epoch(&mut self, epoch: u64) {
        self.meta.epoch = epoch;
    }

    /// Reports damage to the database from now on. Call this before the table joins a version.
    pub(crate) fn watch(&self, watch: &Arc<DamageWatch>) {
        self.reader.watch(watch);
    }

    pub(crate) fn meta(&self) -> &TableMeta {
        &self.meta
    }

    /// The ranges that it deletes in older tables.
    pub(crate) fn deleted(&self) -> &RangeSet {
        &self.reader.properties().deleted
    }

    /// Estimates the table's bytes within `ranges`, without I/O.
    pub(crate) fn bytes_within(&self, ranges: &RangeSet) -> u64 {
        let span = std::iter::once((&self.meta.smallest, &self.meta.largest));
        let before = |key: &Bytes| self.reader.bytes_before(key);
        let pieces = ranges.within(span);
        let lengths = pieces
            .iter()
            .map(|(start, end)| before(end).saturating_sub(before(start)));
        lengths.sum()
    }

    pub(crate) fn reader(&self) -> &Arc<SstableReader> {
        &self.reader
    }

    /// Marks the table obsolete: its file is removed after the last reference is dropped.
    pub(crate) fn mark_dead(&self) {
        if !self.dead.swap(true, Ordering::AcqRel) {
            self.dead_files.note_dead(self.meta.bytes);
        }
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_tuple("Table")
            .field(&self.meta.number)
            .finish()
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        if *self.dead.get_mut() {
            self.dead_files
                .remove_dead(self.meta.number.sstable_name(), self.meta.bytes);
        }
    }
}
