//! The open keyspaces of a database.

use std::collections::BTreeMap;

use kelp_seams::Completion;

use super::Keyspace;
use crate::base::error::StorageError;
use crate::base::sync::{Mutex, MutexGuard, PoisonError};

/// The limit on keyspaces per database. It is low because each has its own memtables.
const KEYSPACES_MAX: usize = 256;

/// Keyspaces by name.
#[derive(Default)]
pub(crate) struct Keyspaces {
    known: Mutex<BTreeMap<String, Keyspace>>,
}

impl Keyspaces {
    /// Returns keyspace `name`, calling `open` on first use.
    pub(crate) fn get_or_open(
        &self,
        name: &str,
        open: impl FnOnce() -> Result<Keyspace, StorageError>,
    ) -> Result<Keyspace, StorageError> {
        let mut known = self.lock();
        if let Some(keyspace) = known.get(name) {
            return Ok(keyspace.clone());
        }
        if known.len() == KEYSPACES_MAX {
            return Err(StorageError::TooLarge {
                what: "keyspaces",
                size: known.len() + 1,
                size_max: KEYSPACES_MAX,
            });
        }
        let keyspace = open()?;
        known.insert(name.to_owned(), keyspace.clone());
        Ok(keyspace)
    }

    /// Registers a keyspace that was recovered at open.
    pub(crate) fn add(&self, keyspace: Keyspace) {
        self.lock().insert(keyspace.name().to_owned(), keyspace);
    }

    /// All handles, sorted by name.
    pub(crate) fn all(&self) -> Vec<Keyspace> {
        self.lock().values().cloned().collect()
    }

    /// Whether no keyspace is in a write stall.
    pub(crate) fn accept_writes(&self) -> bool {
        self.lock().values().all(Keyspace::has_room)
    }

    /// Takes the callbacks of waiters that can now proceed.
    pub(crate) fn take_wakes(&self) -> Vec<Completion> {
        let known = self.all();
        known.iter().flat_map(Keyspace::take_wakes).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Keyspace>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
