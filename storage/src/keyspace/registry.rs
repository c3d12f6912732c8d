//! The open keyspaces of a database.

use std::collections::BTreeMap;

use kelp_seams::Completion;

use super::{Keyspace, lock};
use crate::base::error::StorageError;
use crate::base::sync::Mutex;

/// Keyspaces by name.
#[derive(Default)]
pub(crate) struct Keyspaces {
    /// Held while a keyspace is opened, created or dropped, which may wait for the disk.
    changing: Mutex<()>,
    known: Mutex<BTreeMap<String, Keyspace>>,
}

impl Keyspaces {
    /// Returns keyspace `name`, calling `open` on first use.
    pub(crate) fn get_or_open(
        &self,
        name: &str,
        open: impl FnOnce() -> Result<Keyspace, StorageError>,
    ) -> Result<Keyspace, StorageError> {
        if let Some(keyspace) = self.get(name).filter(|known| !known.is_dropped()) {
            return Ok(keyspace);
        }
        let _changing = lock(&self.changing);
        if let Some(keyspace) = self.get(name) {
            return Ok(keyspace);
        }
        let keyspace = open()?;
        self.add(keyspace.clone());
        Ok(keyspace)
    }

    /// Drops keyspace `name` and returns whether it existed. If it is not open, `open` looks for it
    /// on disk. The caller must run `completions`, also after an error.
    pub(crate) fn remove(
        &self,
        name: &str,
        open: impl FnOnce() -> Option<Result<Keyspace, StorageError>>,
        completions: &mut Vec<Completion>,
    ) -> Result<bool, StorageError> {
        let _changing = lock(&self.changing);
        let Some(keyspace) = self.get(name).map(Ok).or_else(open).transpose()? else {
            return Ok(false);
        };
        // It stays open if the drop fails.
        self.add(keyspace.clone());
        keyspace.drop_durably(completions)?;
        lock(&self.known).remove(name);
        Ok(true)
    }

    /// Registers a keyspace, and lets the background jobs know about its data.
    pub(crate) fn add(&self, keyspace: Keyspace) {
        keyspace.announce();
        lock(&self.known).insert(keyspace.name().to_owned(), keyspace);
    }

    pub(crate) fn get(&self, name: &str) -> Option<Keyspace> {
        lock(&self.known).get(name).cloned()
    }

    /// All handles, sorted by name.
    pub(crate) fn all(&self) -> Vec<Keyspace> {
        lock(&self.known).values().cloned().collect()
    }

    /// Takes the callbacks of all waiters, once the database is closed.
    pub(crate) fn take_wakes(&self) -> Vec<Completion> {
        let known = self.all();
        known.iter().flat_map(Keyspace::take_wakes).collect()
    }
}
