//! Writes the output tables of a compaction.
//!
//! A table ends when it is full or would overlap too much of the next level, which bounds its later
//! compactions. A user key never spans tables, as the merge keeps one version of each.

use std::sync::Arc;

use bytes::Bytes;

use super::shape::TableInfo;
use crate::disk::file_number::FileNumber;
use crate::entries::internal_key::Trailer;
use crate::entries::range_tombstone::RangeSet;
use crate::tables::catalog::Catalog;
use crate::tables::sstable::{SstableError, SstableOptions, SstableSummary, SstableWriter};

/// A table is cut once it overlaps more than this many table sizes in the next level.
const OVERLAP_TABLES_MAX: u64 = 10;

/// The output tables of one merge. Dropping it discards their files, unless `keep` was called.
pub(super) struct Outputs {
    catalog: Arc<Catalog>,
    sstable: SstableOptions,
    cutter: Cutter,
    current: Option<SstableWriter>,
    /// Range tombstones not yet written to a finished table.
    deleted: RangeSet,
    last_key: Vec<u8>,
    finished: Vec<SstableSummary>,
    /// All files that were made, also those that are not finished.
    numbers: Vec<FileNumber>,
}

impl Outputs {
    /// Tables that delete the ranges `deleted`.
    pub(super) fn new(
        catalog: Arc<Catalog>,
        sstable: SstableOptions,
        cutter: Cutter,
        deleted: RangeSet,
    ) -> Self {
        Self {
            catalog,
            sstable,
            cutter,
            current: None,
            deleted,
            last_key: Vec::new(),
            finished: Vec::new(),
            numbers: Vec::new(),
        }
    }

    /// Adds an entry. User keys must be strictly ascending.
    pub(super) fn add(
        &mut self,
        user_key: &[u8],
        trailer: Trailer,
        value: &[u8],
    ) -> Result<(), SstableError> {
        let bytes = self.current.as_ref().map_or(0, SstableWriter::bytes);
        if self.cutter.must_cut(user_key, bytes) {
            let deleted = self.deleted.split_through(&self.last_key);
            self.cut(deleted)?;
        }
        if self.current.is_none() {
            self.current = Some(self.begin()?);
        }
        let writer = self.current.as_mut().expect("a table was begun");
        writer.add(user_key, trailer, value)?;
        self.last_key.clear();
        self.last_key.extend_from_slice(user_key);
        Ok(())
    }

    fn begin(&mut self) -> Result<SstableWriter, SstableError> {
        let catalog = &self.catalog;
        let number = catalog.next_number();
        self.numbers.push(number);
        let (vfs, directory) = (&**catalog.vfs(), catalog.directory());
        SstableWriter::create(vfs, directory, catalog.birth(number), self.sstable)
    }

    /// Finishes the last table and syncs the directory.
    pub(super) fn finish(&mut self) -> Result<(), SstableError> {
        let deleted = std::mem::take(&mut self.deleted);
        if !deleted.is_empty() && self.current.is_none() {
            self.current = Some(self.begin()?);
        }
        self.cut(deleted)?;
        if !self.finished.is_empty() {
            let directory = self.catalog.directory();
            let synced = self.catalog.vfs().sync_dir(directory);
            synced.map_err(SstableError::io("sync", directory, 0))?;
        }
        Ok(())
    }

    /// Keeps the files, once they are committed.
    pub(super) fn keep(mut self) {
        self.numbers.clear();
    }

    /// The length of all that was written so far.
    pub(super) fn bytes(&self) -> u64 {
        let finished = self.finished.iter().map(|table| table.bytes);
        let current = self.current.as_ref().map_or(0, SstableWriter::bytes);
        finished.sum::<u64>().saturating_add(current)
    }

    pub(super) fn finished(&self) -> &[SstableSummary] {
        &self.finished
    }

    fn cut(&mut self, deleted: RangeSet) -> Result<(), SstableError> {
        if let Some(writer) = self.current.take() {
            self.finished.push(writer.finish(deleted)?);
        }
        Ok(())
    }
}

impl Drop for Outputs {
    fn drop(&mut self) {
        self.current = None;
        if !self.numbers.is_empty() {
            self.catalog.discard(&self.numbers);
        }
    }
}

/// Decides where a table ends.
pub(super) struct Cutter {
    table_bytes: u64,
    /// The largest key and size of each table in the next level, in key order.
    grandparents: Vec<(Bytes, u64)>,
    /// The first grandparent that does not end before the last key.
    at: usize,
    /// The total size of the grandparents that the open table has passed.
    passed_bytes: u64,
}

impl Cutter {
    pub(super) fn new<T: TableInfo>(table_bytes: u64, grandparents: &[Arc<T>]) -> Self {
        let grandparents = grandparents.iter().map(|table| {
            let meta = table.meta();
            (meta.largest.clone(), meta.bytes)
        });
        Self {
            table_bytes,
            grandparents: grandparents.collect(),
            at: 0,
            passed_bytes: 0,
        }
    }

    /// Whether the open table, of `bytes`, ends before `next`.
    pub(super) fn must_cut(&mut self, next: &[u8], bytes: u64) -> bool {
        while let Some((largest, length)) = self.grandparents.get(self.at)
            && **largest < *next
        {
            if bytes > 0 {
                self.passed_bytes += length;
            }
            self.at += 1;
        }
        let overlap_max = self.table_bytes.saturating_mul(OVERLAP_TABLES_MAX);
        let cut = bytes > 0 && (bytes >= self.table_bytes || self.passed_bytes > overlap_max);
        if cut {
            self.passed_bytes = 0;
        }
        cut
    }
}
