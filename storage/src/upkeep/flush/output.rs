//! The tables that a flush writes.

use std::sync::Arc;

use crate::base::error::StorageError;
use crate::disk::file_number::FileNumber;
use crate::entries::internal_key::Trailer;
use crate::entries::range_tombstone::RangeSet;
use crate::tables::catalog::Catalog;
use crate::tables::sstable::{BlockCache, SstableOptions, SstableWriter};
use crate::tables::table::TableMeta;
use crate::tables::version::Version;

/// Writes a sequence of tables. Dropping it discards their files, unless `keep` was called.
pub(crate) struct TableOutput {
    catalog: Arc<Catalog>,
    options: SstableOptions,
    table_bytes: u64,
    /// Range tombstones not yet written to a finished table.
    deleted: RangeSet,
    open: Option<SstableWriter>,
    finished: Vec<TableMeta>,
    /// Every file that was begun.
    numbers: Vec<FileNumber>,
    cache: Option<Arc<BlockCache>>,
}

impl TableOutput {
    /// Tables of about `table_bytes` for the keyspace of `version`, which delete the ranges `deleted`.
    pub(crate) fn new(
        catalog: &Arc<Catalog>,
        version: &Version,
        table_bytes: u64,
        deleted: RangeSet,
    ) -> Self {
        Self {
            catalog: Arc::clone(catalog),
            options: catalog.table_options(version, 0),
            table_bytes,
            deleted,
            open: None,
            finished: Vec::new(),
            numbers: Vec::new(),
            cache: None,
        }
    }

    /// Puts the blocks into the cache as they are written, so that reads of keys that leave the
    /// memtables need no disk.
    pub(super) fn cache_blocks(&mut self) {
        self.cache = Some(Arc::clone(self.catalog.cache()));
    }

    /// Adds an entry. Keys must be strictly ascending.
    pub(crate) fn add(
        &mut self,
        key: &[u8],
        trailer: Trailer,
        value: &[u8],
    ) -> Result<(), StorageError> {
        if self.open.is_none() {
            self.open = Some(self.begin()?);
        }
        let writer = self.open.as_mut().expect("a table was begun");
        writer.add(key, trailer, value)?;
        if writer.bytes() >= self.table_bytes {
            let deleted = self.deleted.split_through(key);
            self.finish_table(deleted)?;
        }
        Ok(())
    }

    /// Adds range tombstones, which must start after all keys so far.
    pub(crate) fn delete(&mut self, ranges: &RangeSet) {
        self.deleted = self.deleted.union(ranges);
    }

    /// Ends the last table and makes all of them and their names durable.
    pub(crate) fn finish(&mut self) -> Result<Vec<TableMeta>, StorageError> {
        let deleted = std::mem::take(&mut self.deleted);
        if !deleted.is_empty() && self.open.is_none() {
            self.open = Some(self.begin()?);
        }
        self.finish_table(deleted)?;
        if !self.finished.is_empty() {
            let directory = self.catalog.directory();
            let synced = self.catalog.vfs().sync_dir(directory);
            synced.map_err(|error| StorageError::from(error).at("sync", directory))?;
        }
        Ok(self.finished.clone())
    }

    /// Keeps the files, once they are committed.
    pub(crate) fn keep(mut self) {
        self.numbers.clear();
    }

    fn begin(&mut self) -> Result<SstableWriter, StorageError> {
        let number = self.catalog.next_number();
        // Record the number first: a failed create may still leave a file.
        self.numbers.push(number);
        let (vfs, directory) = (self.catalog.vfs(), self.catalog.directory());
        let birth = self.catalog.birth(number);
        let writer = SstableWriter::create(&**vfs, directory, birth, self.options)?;
        Ok(writer.caching(self.cache.clone()))
    }

    fn finish_table(&mut self, deleted: RangeSet) -> Result<(), StorageError> {
        if let Some(writer) = self.open.take() {
            self.finished.push(TableMeta::new(&writer.finish(deleted)?));
        }
        Ok(())
    }
}

impl Drop for TableOutput {
    fn drop(&mut self) {
        self.open = None;
        if !self.numbers.is_empty() {
            self.catalog.discard(&self.numbers);
        }
    }
}
