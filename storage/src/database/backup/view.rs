//! Reads the keys of a backup where it is, without restoring it.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::{Backup, BackupFile, BackupFolder};
use crate::base::error::StorageError;
use crate::base::ids::KeyspaceId;
use crate::keyspace::read_view::ReadView;
use crate::tables::pinned::{Description, PinnedVersion};
use crate::tables::sstable::{BlockCache, OpenFiles};
use crate::tables::stores::Store;
use crate::tables::table::{Table, TableMeta};
use crate::tables::version::{Levels, Version};

/// Enough for the blocks of a few lookups and scans.
const CACHE_BYTES: u64 = 4 << 20;

/// Far below the 1,024 descriptors that a scheduled job usually gets.
const OPEN_FILES_MAX: usize = 64;

impl BackupFolder {
    /// The keyspace in `backup`, whose files must be in this directory while the view is used. The
    /// backup need not be complete yet. Only the blocks that are read are checked.
    ///
    /// # Errors
    /// A file is missing or damaged, or cannot be read.
    pub fn view(&self, backup: &Backup) -> Result<ReadView, StorageError> {
        self.view_of_tables(backup, &|_| true)
    }

    /// Like [`view`](Self::view), for reads within `ranges`. It opens only the tables that overlap
    /// them, so other keys may be missing or outdated.
    ///
    /// # Errors
    /// As for [`view`](Self::view).
    pub fn view_within(
        &self,
        backup: &Backup,
        ranges: &[Range<Bytes>],
    ) -> Result<ReadView, StorageError> {
        self.view_of_tables(backup, &|table| {
            let overlaps =
                |range: &Range<Bytes>| table.smallest < range.end && range.start <= table.largest;
            ranges.iter().any(overlaps)
        })
    }

    fn view_of_tables(
        &self,
        backup: &Backup,
        is_needed: &dyn Fn(&TableMeta) -> bool,
    ) -> Result<ReadView, StorageError> {
        let invalid = |fault| StorageError::BadDescription { fault };
        let description = Description::decode(&backup.description).map_err(invalid)?;
        let (id, options, last) = (
            KeyspaceId::NONE,
            description.options,
            description.last_sequence,
        );
        if let Some(described) = description.store {
            let path = self.path_of(&BackupFile::of_store(&described))?;
            let store = Store::open_image(&self.vfs, &path, described.meta, CACHE_BYTES)?;
            let version = Version::of_store(id, options, last, store);
            return Ok(PinnedVersion::new(Arc::new(version)).view());
        }
        let files = OpenFiles::new(Arc::clone(&self.vfs), OPEN_FILES_MAX);
        let cache = Arc::new(BlockCache::with_files(CACHE_BYTES, files));
        let dead_files = Arc::default();
        let mut tables = Vec::with_capacity(description.tables.len());
        for (level, meta) in description
            .tables
            .iter()
            .filter(|(_, meta)| is_needed(meta))
        {
            let path = self.path_of(&BackupFile::of(meta))?;
            let table = Table::open_at(&*self.vfs, &path, meta.clone(), &cache, &dead_files)?;
            tables.push((*level, Arc::new(table)));
        }
        let version = Version::new(
            id,
            options,
            last,
            Levels::new(tables).map_err(|fault| invalid(fault.0))?,
        );
        Ok(PinnedVersion::new(Arc::new(version)).view())
    }
}
