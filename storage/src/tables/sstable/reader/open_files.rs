//! A cache of open table files.
//!
//! A database may have more tables than the process has file descriptors, so files are opened on
//! demand and rarely used ones are closed.

use std::hash::BuildHasherDefault;
use std::io;
use std::path::Path;
use std::sync::Arc;

use quick_cache::UnitWeighter;
use quick_cache::sync::{Cache, DefaultLifecycle};

use crate::base::codec::long;
use crate::disk::vfs::{Vfs, VfsFile};
use crate::tables::sstable::cache::{BlockHasher, TableId};

/// A bounded map from table to open file.
pub(crate) struct OpenFiles {
    vfs: Arc<dyn Vfs>,
    files: Cache<TableId, Arc<dyn VfsFile>, UnitWeighter, BuildHasherDefault<BlockHasher>>,
}

impl OpenFiles {
    /// At most `count` files of `vfs`, besides those that are being read.
    pub(crate) fn new(vfs: Arc<dyn Vfs>, count: usize) -> Self {
        let (count, hasher) = (count.max(1), BuildHasherDefault::default());
        Self {
            vfs,
            files: Cache::with(
                count,
                long(count),
                UnitWeighter,
                hasher,
                DefaultLifecycle::default(),
            ),
        }
    }

    pub(crate) fn insert(&self, table: TableId, file: Arc<dyn VfsFile>) {
        self.files.insert(table, file);
    }

    /// Returns a table's file, opening it if needed. The path exists while the table is held.
    pub(crate) fn get(&self, table: TableId, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        if let Some(file) = self.files.get(&table) {
            return Ok(file);
        }
        let file = self.vfs.open_to_read(path)?;
        self.insert(table, Arc::clone(&file));
        Ok(file)
    }

    /// Returns a table's file if it is open. Opening may wait for the disk.
    pub(crate) fn get_open(&self, table: TableId) -> Option<Arc<dyn VfsFile>> {
        self.files.get(&table)
    }

    /// Closes a dropped table's file. A deleted file uses disk space while it is open.
    pub(crate) fn remove(&self, table: TableId) {
        self.files.remove(&table);
    }

    pub(crate) fn count(&self) -> usize {
        self.files.len()
    }
}
