//! A snapshot from another database that is not installed yet.

use std::sync::Arc;

use crate::tables::version::Version;

/// A complete, durable snapshot that is not installed yet. Dropping it removes its files once no
/// view reads them.
#[derive(Debug)]
pub struct StagedVersion {
    version: Arc<Version>,
    joined: bool,
}

impl StagedVersion {
    /// Wraps durable files that are not in the catalog.
    pub(crate) fn new(version: Arc<Version>) -> Self {
        Self {
            version,
            joined: false,
        }
    }

    pub(crate) fn version(&self) -> &Arc<Version> {
        &self.version
    }

    /// The files belong to a keyspace from now on.
    pub(crate) fn joined(mut self) {
        self.joined = true;
    }
}

impl Drop for StagedVersion {
    fn drop(&mut self) {
        if self.joined {
            return;
        }
        if let Some(store) = self.version.store() {
            store.mark_dead();
        }
        for (_, table) in self.version.tables() {
            table.mark_dead();
        }
    }
}
