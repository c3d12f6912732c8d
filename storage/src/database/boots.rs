//! The boot counter, and the quarantine of a directory whose peers have seen a later boot.

use std::io;
use std::sync::Arc;

use super::Database;
use crate::base::damage::{Damage, Quarantine};
use crate::base::error::StorageError;

use crate::log::hard_state::Boot;
use crate::log::wal::flusher::end_writing;

impl Database {
    /// Increments the boot counter durably and returns it; the first boot is 1. Call this once per
    /// start, before anything that carries the boot number leaves the process.
    ///
    /// # Errors
    /// [`StorageError::Poisoned`]: the process must exit. [`StorageError::Closed`].
    pub fn raise_boot(&self) -> Result<Boot, StorageError> {
        let identity = self.shared.lock_identity()?;
        let raised = self.shared.hard_state.raise_boot();
        drop(identity);
        if let Err(StorageError::Poisoned(error)) = &raised {
            let error = io::Error::new(error.kind(), Arc::clone(error));
            for callback in end_writing(&self.shared.wal, Vec::new(), error) {
                callback();
            }
        }
        raised
    }

    /// The count of starts so far.
    pub fn boot(&self) -> Boot {
        self.shared.hard_state.boot()
    }

    /// Like [`quarantine`](Self::quarantine), for a directory that was rolled back to an older
    /// copy. Also raises the boot counter to `boot`, the highest that peers have seen, so that no
    /// number is reused after a renewal. Blocks.
    ///
    /// # Errors
    /// A write failed; the next start finds the directory as it was.
    pub fn quarantine_gone_back(&self, damage: &Damage, boot: Boot) -> Result<(), StorageError> {
        let shared = &self.shared;
        let marker = Quarantine::new(damage, shared.seams.clock.wall());
        // The low boot counter is the evidence of the rollback, so write the marker first.
        let counted = match marker.store(&*shared.seams.vfs, &shared.directory) {
            Ok(()) => shared.hard_state.raise_boot_to(boot),
            Err(error) => Err(StorageError::Io(Arc::new(error))),
        };
        self.quarantine(damage);
        counted
    }
}
