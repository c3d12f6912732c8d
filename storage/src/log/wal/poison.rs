//! Notifies listeners when an I/O error has stopped writes permanently.

use std::io;
use std::sync::{Arc, OnceLock};

use crate::base::error::StorageError;
use crate::base::one_time_event::{Listener, OneTimeEvent};

/// Keeps the write or sync error that poisoned the log.
///
/// Invariants:
/// - The error never changes once it is set.
/// - Each listener runs once.
#[derive(Default)]
pub(crate) struct PoisonWatch {
    error: OnceLock<Arc<io::Error>>,
    listeners: OneTimeEvent<io::Error>,
}

impl PoisonWatch {
    /// Records the error without running listeners, since the caller may hold a lock.
    pub(super) fn set(&self, error: &Arc<io::Error>) {
        // Keep the first error, which is the root cause.
        let _ = self.error.set(Arc::clone(error));
    }

    /// Runs the listeners. The caller must hold no lock.
    pub(super) fn notify(&self) {
        if let Some(error) = self.error.get() {
            self.listeners.notify(error);
        }
    }

    /// Fails if the log is poisoned.
    #[inline]
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        match self.error.get() {
            None => Ok(()),
            Some(error) => Err(StorageError::Poisoned(Arc::clone(error))),
        }
    }

    /// Runs `listener` when the log is poisoned, at once if it already is.
    pub(crate) fn on_poisoned(&self, listener: Listener<io::Error>) {
        self.listeners.listen(listener);
    }
}
