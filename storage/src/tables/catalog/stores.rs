//! Edits and lookups for the keyspaces that have a store.

use std::sync::Arc;

use super::{Catalog, CatalogSetup, Committed, DeadFiles, Locked};
use crate::base::error::StorageError;
use crate::base::ids::KeyspaceId;
use crate::disk::file_number::FileNumber;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::manifest::Record;
use crate::tables::stores::{FileParts, Store, StoreFile, StoreKind};
use crate::tables::version::Version;

impl CatalogSetup {
    pub(super) fn file_parts(&self, dead_files: &Arc<DeadFiles>) -> FileParts {
        FileParts {
            vfs: Arc::clone(&self.vfs),
            directory: self.directory.clone(),
            cache: Arc::clone(&self.cache),
            damage: Some(Arc::clone(&self.damage)),
            dead_files: Arc::clone(dead_files),
        }
    }
}

impl Catalog {
    /// Names a new file for a store.
    pub(crate) fn next_store(&self, kind: StoreKind) -> StoreFile {
        let birth = self.birth(self.next_number());
        StoreFile::new(self.setup.file_parts(&self.dead_files), kind, birth)
    }

    /// Schedules an uncommitted store for removal as soon as that is safe.
    pub(crate) fn discard_store(&self, number: FileNumber) {
        self.dead_files.remove([number.store_name()]);
    }

    /// Makes the durable `store` the flushed state of keyspace `id` up to `last`, and calls
    /// `publish` under the edit lock. A file that it replaces is removed after its last reader.
    ///
    /// # Errors
    /// Nothing was published. The edit may be in the manifest or not, so the space of `store` must
    /// not be reused before [`Catalog::settle`] has succeeded.
    pub(crate) fn commit_store(
        &self,
        id: KeyspaceId,
        store: Store,
        last: SequenceNumber,
        publish: impl FnOnce(&Arc<Version>),
    ) -> Result<Committed, StorageError> {
        let mut inner = self.lock();
        let Some(old) = inner.version(id) else {
            return Ok(Committed::Declined);
        };
        let (last, number) = (last.max(old.last_sequence()), store.file().number());
        let set = Record::SetStore(id, store.meta().clone());
        self.append(&mut inner, vec![Record::LastSequence(id, last), set])?;
        let version = Arc::new(Version::of_store(id, old.options(), last, store));
        inner.set_version(id, &version);
        publish(&version);
        if let Some(replaced) = old.store().filter(|old| old.file().number() != number) {
            replaced.mark_dead();
        }
        Ok(Committed::Published(version))
    }

    /// The store of keyspace `id`, if it has one.
    pub(crate) fn store(&self, id: KeyspaceId) -> Locked<Option<Arc<Store>>> {
        self.try_inspect(|inner| inner.keyspaces.get(&id)?.version.store().cloned())
    }
}
