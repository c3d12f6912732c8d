//! A pinned flushed state of a keyspace: the source of a snapshot transfer.

mod description;

use std::sync::Arc;

use bytes::Bytes;

use crate::base::error::StorageError;
use crate::tables::table::Table;
use crate::tables::version::Version;

pub(crate) use description::{DESCRIPTION_BYTES_MAX, Description};

/// A keyspace's table set at one point in time. Keeps its files on disk; clones share it.
#[derive(Clone, Debug)]
pub struct PinnedVersion {
    version: Arc<Version>,
    files: Arc<[Arc<Table>]>,
}

impl PinnedVersion {
    pub(crate) fn version(&self) -> &Arc<Version> {
        &self.version
    }

    pub(crate) fn new(version: Arc<Version>) -> Self {
        let files = version.tables().map(|(_, table)| Arc::clone(table));
        Self {
            files: files.collect(),
            version,
        }
    }

    /// The opaque metadata that another database needs to install this state.
    pub fn description(&self) -> Bytes {
        Description::of(&self.version).encode().into()
    }

    /// The count of files. They are numbered from 0, in the order of the description.
    pub fn file_count(&self) -> usize {
        self.files.len()
    }

    /// The length of file `index`; 0 if there is none.
    pub fn file_bytes(&self, index: usize) -> u64 {
        let file = self.files.get(index);
        file.map_or(0, |table| table.meta().bytes)
    }

    /// The length of all files.
    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|table| table.meta().bytes).sum()
    }

    /// Reads `bytes_max` bytes of file `index` at `offset` from disk; fewer only at its end.
    ///
    /// # Errors
    /// [`StorageError::Io`]: reading may be tried again.
    pub fn read(&self, index: usize, offset: u64, bytes_max: usize) -> Result<Bytes, StorageError> {
        let Some(table) = self.files.get(index) else {
            return Ok(Bytes::new());
        };
        Ok(table.reader().read_file(offset, bytes_max)?)
    }
}
