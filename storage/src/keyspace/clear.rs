//! Removes all data of a keyspace with one manifest edit: clear and drop.
//!
//! Both run on the caller's thread, with the keyspace's writers blocked. A flush or compaction that
//! is running meanwhile finds its incarnation gone, and discards its output.

use std::io;
use std::sync::Arc;

use kelp_seams::Completion;

use super::Keyspace;
use super::replacement::Replacement;
use crate::base::error::StorageError;
use crate::log::wal::flusher::end_writing;
use crate::tables::catalog::Catalog;

impl Keyspace {
    /// Removes all entries atomically. When this returns, the removal and all earlier writes to the
    /// write-ahead log are durable. It takes two syncs, however many keys there are, and writers of
    /// this keyspace wait meanwhile.
    ///
    /// Existing views and iterators keep their data. The files are removed in the background as
    /// soon as no view reads them. Open transactions that use the keyspace get
    /// [`StorageError::Conflict`]. The options stay, and sequence numbers continue.
    ///
    /// # Errors
    /// - [`StorageError::Io`], [`StorageError::DiskFull`], [`StorageError::Closed`],
    ///   [`StorageError::Damaged`], [`StorageError::KeyspaceDropped`]: nothing was removed.
    /// - [`StorageError::Poisoned`]: the next open finds the keyspace either empty or unchanged.
    pub fn clear(&self) -> Result<(), StorageError> {
        let mut completions = Vec::new();
        let result = self.retire(&mut completions, |catalog, replacement| {
            let (id, newest) = (self.sources().version().id(), replacement.newest());
            catalog.clear_keyspace(id, newest, |version| replacement.publish(version))
        });
        for completion in completions {
            completion();
        }
        result
    }

    /// Whether [`Database::drop_keyspace`](crate::Database::drop_keyspace) has removed it.
    pub fn is_dropped(&self) -> bool {
        self.sources().is_dropped()
    }

    /// Removes the keyspace from the catalog. The caller must run `completions`.
    pub(super) fn drop_durably(
        &self,
        completions: &mut Vec<Completion>,
    ) -> Result<(), StorageError> {
        self.retire(completions, |catalog, _replacement| {
            let id = self.sources().version().id();
            catalog.drop_keyspace(id, || {
                let shared = &self.shared;
                if let Some(log) = &shared.log {
                    log.wal().lock().keyspaces.forget(id);
                }
                shared.recent.note_replaced();
                self.replace_sources(|sources| sources.dropped(shared.control.reclaimer()));
            })
        })
    }

    /// Runs `edit`, which ends the current incarnation, and then frees what that has held.
    fn retire(
        &self,
        completions: &mut Vec<Completion>,
        edit: impl FnOnce(&Catalog, &Replacement<'_>) -> Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        self.check()?;
        let (catalog, commits) = self.shared.control.database()?;
        let replacement = self.replace();
        // A crash must not keep the edit and lose an earlier write, such as a copy of the data.
        let synced = commits.sync_queued().and_then(|()| catalog.settle());
        synced.map_err(StorageError::typed_if_no_space)?;
        if let Err(error) = edit(&catalog, &replacement) {
            // Later writes build on the old incarnation, so no crash may bring back the edit.
            let is_in_doubt = matches!(error, StorageError::Io(_));
            let Some(Err(doubt)) = is_in_doubt.then(|| catalog.settle()) else {
                return Err(error.typed_if_no_space());
            };
            tracing::error!(%doubt, "a clear or drop has an unknown outcome, the database is poisoned");
            let cause = io::Error::other(doubt.clone());
            completions.extend(end_writing(commits.wal(), Vec::new(), cause));
            return Err(StorageError::Poisoned(Arc::new(io::Error::other(doubt))));
        }
        drop(replacement);
        // The flush that had no space may be gone. Another one finds out again.
        self.shared.control.set_full(false);
        if self.is_logged() {
            commits.release_files();
        }
        self.shared.control.notices().notify_compactor();
        // The memtables that these waiters wanted flushed are gone.
        completions.extend(self.take_flush_waiters());
        completions.extend(self.take_wakes());
        Ok(())
    }
}
