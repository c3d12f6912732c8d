//! Notifies listeners when an I/O error has stopped writes permanently.

use std::fmt;
use std::io;
use std::sync::{Arc, OnceLock};

use crate::base::error::StorageError;
use crate::base::sync::{Mutex, PoisonError};

pub(crate) type PoisonListener = Box<dyn FnOnce(&io::Error) + Send>;

/// Keeps the write or sync error that poisoned the log.
///
/// Invariants:
/// - The error never changes once it is set.
/// - Each listener runs once.
#[derive(Default)]
pub(crate) struct PoisonWatch {
    error: OnceLock<Arc<io::Error>>,
    listeners: Mutex<Listeners>,
}

#[derive(Default)]
struct Listeners {
    waiting: Vec<PoisonListener>,
    notified: bool,
}

impl PoisonWatch {
    /// Records the error without running listeners, since the caller may hold a lock.
    pub(super) fn set(&self, error: &Arc<io::Error>) {
        // Keep the first error, which is the root cause.
        let _ = self.error.set(Arc::clone(error));
    }

    /// Runs the listeners. The caller must hold no lock.
    pub(super) fn notify(&self) {
        let Some(error) = self.error.get() else {
            return;
        };
        let waiting = {
            let mut listeners = self
                .listeners
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            listeners.notified = true;
            std::mem::take(&mut listeners.waiting)
        };
        for listener in waiting {
            listener(error);
        }
    }

    /// Fails if the log is poisoned.
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        match self.error.get() {
            None => Ok(()),
            Some(error) => Err(StorageError::Poisoned(Arc::clone(error))),
        }
    }

    /// Runs `listener` when the log is poisoned, at once if it already is.
    pub(crate) fn on_poisoned(&self, listener: PoisonListener) {
        let mut listeners = self
            .listeners
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        match self.error.get() {
            Some(error) if listeners.notified => {
                drop(listeners);
                listener(error);
            }
            _ => listeners.waiting.push(listener),
        }
    }
}

impl fmt::Debug for PoisonWatch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("PoisonWatch")
            .field("error", &self.error.get())
            .finish_non_exhaustive()
    }
}
