//! Edits that create, clear and drop a keyspace.
//!
//! A clear binds the name to a new, empty incarnation, as an install does. Replay of the write-ahead
//! log ignores the records of an incarnation that is gone, so one edit removes flushed and unflushed
//! data alike.

use std::sync::Arc;

use super::{Catalog, Entry, Inner, StoredOptions};
use crate::base::codec::index;
use crate::base::error::{StorageError, check_size};
use crate::base::ids::KeyspaceId;
use crate::base::limits::KEYSPACES_MAX;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::manifest::{NAME_BYTES_MAX, Record};
use crate::tables::version::{Levels, Version};

impl Catalog {
    /// The current version of keyspace `name`, created durably with `options` if it is missing.
    ///
    /// # Errors
    /// [`StorageError::TooLarge`]: the name is too long, or there are too many keyspaces.
    /// [`StorageError::Io`]: it may be tried again.
    pub(crate) fn keyspace(
        &self,
        name: &str,
        options: StoredOptions,
    ) -> Result<Arc<Version>, StorageError> {
        let mut inner = self.lock();
        if let Some(known) = inner.named(name) {
            return Ok(known);
        }
        check_size("name of a keyspace", name.len(), NAME_BYTES_MAX)?;
        check_size("keyspaces", inner.keyspaces.len() + 1, KEYSPACES_MAX)?;
        let (id, name) = (inner.unused_id()?, Arc::<str>::from(name));
        self.append(&mut inner, added(id, &name, options).into())?;
        let last = SequenceNumber::ZERO;
        let version = Arc::new(Version::new(id, options, last, Levels::default()));
        inner.bind(name, &version);
        Ok(version)
    }

    /// The options of keyspace `name`, if it exists.
    pub(crate) fn options_of(&self, name: &str) -> Option<StoredOptions> {
        Some(self.lock().named(name)?.options())
    }

    /// The names of all keyspaces, sorted.
    pub(crate) fn keyspace_names(&self) -> Vec<String> {
        self.lock().ids.keys().map(ToString::to_string).collect()
    }

    /// Replaces keyspace `old` by an empty one with the same name and options, whose sequence
    /// numbers continue after `last`. Calls `publish` under the edit lock.
    ///
    /// # Errors
    /// Nothing was published. The edit may be in the manifest until [`Catalog::settle`] succeeds.
    pub(crate) fn clear_keyspace(
        &self,
        old: KeyspaceId,
        last: SequenceNumber,
        publish: impl FnOnce(&Arc<Version>),
    ) -> Result<(), StorageError> {
        let mut inner = self.lock();
        let entry = inner.keyspaces.get(&old);
        let Entry { name, version } = entry.ok_or(StorageError::KeyspaceDropped)?;
        let (id, name, options) = (inner.unused_id()?, Arc::clone(name), version.options());
        let last = last.max(version.last_sequence());
        let mut edit = vec![Record::DropKeyspace(old)];
        edit.extend(added(id, &name, options));
        edit.push(Record::LastSequence(id, last));
        self.append(&mut inner, edit)?;
        let version = Arc::new(Version::new(id, options, last, Levels::default()));
        inner.retire(old);
        inner.bind(name, &version);
        publish(&version);
        Ok(())
    }

    /// Removes keyspace `id` and frees its name. Calls `publish` under the edit lock.
    ///
    /// # Errors
    /// As for [`Catalog::clear_keyspace`].
    pub(crate) fn drop_keyspace(
        &self,
        id: KeyspaceId,
        publish: impl FnOnce(),
    ) -> Result<(), StorageError> {
        let mut inner = self.lock();
        if !inner.keyspaces.contains_key(&id) {
            return Err(StorageError::KeyspaceDropped);
        }
        self.append(&mut inner, vec![Record::DropKeyspace(id)])?;
        inner.retire(id);
        publish();
        Ok(())
    }
}

impl Inner {
    /// The ID for the next incarnation.
    pub(super) fn unused_id(&self) -> Result<KeyspaceId, StorageError> {
        let id = self.next_keyspace;
        let number = |id: KeyspaceId| index(u64::from(id.get()));
        check_size("keyspace id", number(id), number(KeyspaceId::LAST))?;
        Ok(id)
    }

    /// Binds `name` to `version`, a new incarnation whose edit is durable.
    pub(super) fn bind(&mut self, name: Arc<str>, version: &Arc<Version>) {
        let (id, version) = (version.id(), Arc::clone(version));
        self.next_keyspace = id.next();
        self.ids.insert(Arc::clone(&name), id);
        self.keyspaces.insert(id, Entry { name, version });
    }

    /// Forgets incarnation `id` after a durable drop, clear or install. Its files are removed when
    /// their last reader is gone.
    pub(super) fn retire(&mut self, id: KeyspaceId) {
        let Some(Entry { name, version }) = self.keyspaces.remove(&id) else {
            return;
        };
        self.ids.remove(&name);
        for (_, table) in version.tables() {
            table.mark_dead();
        }
        if let Some(store) = version.store() {
            store.mark_dead();
        }
    }

    fn named(&self, name: &str) -> Option<Arc<Version>> {
        self.version(*self.ids.get(name)?)
    }
}

/// The records that begin incarnation `id`.
pub(super) fn added(id: KeyspaceId, name: &Arc<str>, options: StoredOptions) -> [Record; 2] {
    let name = Arc::clone(name);
    let added = Record::AddKeyspace { id, name, options };
    [Record::NextKeyspace(id.next()), added]
}
