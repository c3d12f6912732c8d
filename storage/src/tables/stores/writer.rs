//! Writes the next state of a store, or the first state of a new file.

use std::sync::Arc;

use super::expiry::ExpirySummary;
use super::store::open_state;
use super::{Root, Store, StoreFile, StoreMeta, Update};
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::disk::vfs::VfsFile;
use crate::entries::expiring::expires_at;
use crate::entries::internal_key::Kind;
use crate::entries::range_tombstone::RangeSet;

/// About what a store needs for an entry besides its key and value.
const ENTRY_OVERHEAD_BYTES: u64 = 32;

/// The disk starts to write after so many bytes of entries, and works while the next are prepared.
const WRITEBACK_BYTES: usize = 2 << 20;

/// One update of a store.
pub(crate) struct StoreWriter {
    file: Arc<StoreFile>,
    output: Arc<dyn VfsFile>,
    update: Box<dyn Update>,
    expiry: ExpirySummary,
    /// The bytes of entries since writeback last started.
    pending_bytes: usize,
}

impl StoreWriter {
    /// Creates `file`. The caller makes its name durable, and removes it after a failure.
    pub(crate) fn create(file: StoreFile) -> Result<Self, StorageError> {
        let file = Arc::new(file);
        let output = file.create()?;
        let empty = open_state(&file, Root::EMPTY)?;
        Ok(Self {
            update: empty.update(Arc::clone(&output), RangeSet::default()),
            expiry: ExpirySummary::default(),
            file,
            output,
            pending_bytes: 0,
        })
    }

    /// Begins the state after `store`, without the keys in `deleted`. No crash may be able to
    /// bring back a later state than `store`, because its space is overwritten.
    pub(crate) fn update(store: &Store, deleted: RangeSet) -> Result<Self, StorageError> {
        let output = store.file.open_to_write()?;
        Ok(Self {
            update: Arc::clone(&store.state).update(Arc::clone(&output), deleted),
            expiry: store.meta.expiry.clone(),
            file: Arc::clone(&store.file),
            output,
            pending_bytes: 0,
        })
    }

    /// See [`Update::apply`].
    pub(crate) fn apply(
        &mut self,
        key: &[u8],
        kind: Kind,
        value: &[u8],
    ) -> Result<(), StorageError> {
        if let (Kind::PutUntil, Some(time)) = (kind, expires_at(value)) {
            let bytes = long(key.len() + value.len()) + ENTRY_OVERHEAD_BYTES;
            self.expiry.add(time, bytes);
        }
        if self.pending_bytes >= WRITEBACK_BYTES {
            self.pending_bytes = 0;
            self.output.start_writeback();
        }
        self.pending_bytes += key.len() + value.len();
        self.update.apply(key, kind, value)
    }

    /// Syncs what is written so far, so that `finish` has little to sync.
    pub(crate) fn sync(&self) -> Result<(), StorageError> {
        let synced = self.output.sync_data();
        synced.map_err(|error| StorageError::from(error).at("sync", self.file.path()))
    }

    /// Makes the new state durable.
    pub(crate) fn finish(self) -> Result<Store, StorageError> {
        let (file, state) = (self.file, self.update.finish()?);
        let synced = self.output.sync_data();
        synced.map_err(|error| StorageError::from(error).at("sync", file.path()))?;
        let meta = StoreMeta {
            kind: file.kind(),
            birth: file.birth(),
            root: state.root().clone(),
            expiry: self.expiry,
        };
        Ok(Store::new(meta, file, state))
    }
}
