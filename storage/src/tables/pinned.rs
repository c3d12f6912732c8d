//! A pinned flushed state of a keyspace: the source of a snapshot transfer.

mod description;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::base::error::StorageError;
use crate::tables::stores::{Image, Store};
use crate::tables::table::Table;
use crate::tables::version::Version;

pub(crate) use description::{DESCRIPTION_BYTES_MAX, DescribedStore, Description};

/// A keyspace's flushed state at one point in time. Keeps its files on disk; clones share it.
/// A tree or hash keyspace has one file after its first flush.
#[derive(Clone, Debug)]
pub struct PinnedVersion {
    version: Arc<Version>,
    files: Arc<[Arc<Table>]>,
    /// That of the store, once it was needed.
    image: Arc<OnceLock<Image>>,
    /// Whether the store has only a part of a flush.
    pub(crate) is_partial: bool,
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
            image: Arc::default(),
            is_partial: false,
        }
    }

    /// The opaque metadata that another database needs to install this state.
    ///
    /// If [`try_description`](Self::try_description) fails, this logs the error and returns no
    /// bytes, which every receiver refuses.
    pub fn description(&self) -> Bytes {
        self.try_description().unwrap_or_else(|error| {
            tracing::error!(%error, "cannot describe a pinned state");
            Bytes::new()
        })
    }

    /// Like [`description`](Self::description). For a tree or hash keyspace, the first call reads
    /// and verifies all data. For an LSM keyspace it reads nothing and never fails.
    ///
    /// # Errors
    /// - [`StorageError::Io`], [`StorageError::Corruption`]: the data cannot be read.
    /// - [`StorageError::Stalled`]: a tree was pinned between two parts of a flush on a nearly full
    ///   disk, or with unflushed writes from before the open. Flush it, and pin it again.
    pub fn try_description(&self) -> Result<Bytes, StorageError> {
        let mut described = None;
        if let Some(store) = self.version.store() {
            let (meta, hash) = (store.meta().clone(), self.image(store)?.hash);
            described = Some(DescribedStore { meta, hash });
        }
        Ok(Description::of(&self.version, described).encode().into())
    }

    /// The count of files. They are numbered from 0, in the order of the description.
    pub fn file_count(&self) -> usize {
        self.files.len() + usize::from(self.store(0).is_some())
    }

    /// The length of file `index`; 0 if there is none.
    pub fn file_bytes(&self, index: usize) -> u64 {
        if let Some(store) = self.store(index) {
            return store.meta().root.file_bytes;
        }
        let file = self.files.get(index);
        file.map_or(0, |table| table.meta().bytes)
    }

    /// The length of all files.
    pub fn bytes(&self) -> u64 {
        (0..self.file_count())
            .map(|index| self.file_bytes(index))
            .sum()
    }

    /// Reads `bytes_max` bytes of file `index` at `offset` from disk; fewer only at its end.
    ///
    /// # Errors
    /// [`StorageError::Io`]: reading may be tried again. Otherwise as for
    /// [`try_description`](Self::try_description).
    pub fn read(&self, index: usize, offset: u64, bytes_max: usize) -> Result<Bytes, StorageError> {
        if let Some(store) = self.store(index) {
            return Ok(self.image(store)?.read(store, offset, bytes_max)?);
        }
        let Some(table) = self.files.get(index) else {
            return Ok(Bytes::new());
        };
        Ok(table.reader().read_file(offset, bytes_max)?)
    }

    /// The store, if that is file `index`.
    fn store(&self, index: usize) -> Option<&Arc<Store>> {
        self.version.store().filter(|_| index == 0)
    }

    fn image(&self, store: &Store) -> Result<&Image, StorageError> {
        if self.is_partial {
            return Err(StorageError::Stalled);
        }
        if let Some(image) = self.image.get() {
            return Ok(image);
        }
        let image = Image::of(store)?;
        Ok(self.image.get_or_init(|| image))
    }
}
