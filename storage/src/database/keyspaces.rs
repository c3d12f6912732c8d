//! Opens, lists and drops the keyspaces of a database.

use std::sync::Arc;

use super::{Database, Shared};
use crate::base::error::StorageError;
use crate::keyspace::{Keyspace, KeyspaceParts, Limits, Sources};
use crate::tables::catalog::{KeyspaceOptions, StoredOptions};

impl Database {
    /// The names of all keyspaces in byte order, including those that were not opened yet.
    pub fn keyspace_names(&self) -> Vec<String> {
        self.shared.catalog.keyspace_names()
    }

    /// The options of keyspace `name`, if it exists. [`keyspace_with`](Self::keyspace_with) opens it
    /// with them, whatever its kind.
    pub fn keyspace_options(&self, name: &str) -> Option<KeyspaceOptions> {
        Some(self.shared.catalog.options_of(name)?.for_caller())
    }

    /// Removes keyspace `name` with its data, and returns whether it existed. It is as fast and as
    /// durable as [`Keyspace::clear`].
    ///
    /// Reads and writes through existing handles then fail with
    /// [`StorageError::KeyspaceDropped`], even if the name is used again. Existing views and
    /// iterators keep their data. An earlier atomic batch keeps its parts in other keyspaces.
    ///
    /// # Errors
    /// As for [`Keyspace::clear`].
    pub fn drop_keyspace(&self, name: &str) -> Result<bool, StorageError> {
        let shared = &self.shared;
        shared.damage.check_process()?;
        let open = || Some(shared.open_keyspace(name, shared.catalog.options_of(name)?));
        let mut completions = Vec::new();
        let result = shared.keyspaces.remove(name, open, &mut completions);
        for completion in completions {
            completion();
        }
        result
    }
}

impl Shared {
    /// Makes the first handle of keyspace `name`, which is created with `options` if needed.
    pub(super) fn open_keyspace(
        &self,
        name: &str,
        options: StoredOptions,
    ) -> Result<Keyspace, StorageError> {
        let version = self.catalog.keyspace(name, options)?;
        let is_logged = version.options().is_logged;
        let (start, control) = (version.last_sequence(), Arc::clone(&self.flush));
        let sources = Sources::new(version, start, control.reclaimer());
        let parts = KeyspaceParts {
            rows: Arc::clone(self.catalog.cache().rows()),
            limits: Limits::from(&self.options),
            control,
            log: is_logged.then(|| Arc::clone(&self.commits)),
        };
        Ok(Keyspace::new(name, sources, parts))
    }
}
