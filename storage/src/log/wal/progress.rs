//! Wakes threads that wait for the log to make progress.

use crate::base::sync::atomic::{AtomicUsize, Ordering};
use crate::base::sync::{Condvar, Mutex, MutexGuard, PoisonError};

/// An event counter that advances only while there are waiters.
#[derive(Default)]
pub(super) struct Progress {
    moves: Mutex<u64>,
    moved: Condvar,
    waiting: AtomicUsize,
}

/// A registered waiter. [`next`](Self::next) misses no progress made after the registration.
pub(super) struct Waiting<'a> {
    progress: &'a Progress,
    seen: u64,
}

impl Progress {
    /// Registers a waiter.
    pub(super) fn watch(&self) -> Waiting<'_> {
        self.waiting.fetch_add(1, Ordering::SeqCst);
        let seen = *self.lock();
        Waiting {
            progress: self,
            seen,
        }
    }

    /// Signals a write, a sync or a failure. The caller must hold no log lock.
    #[inline]
    pub(super) fn moved(&self) {
        if self.waiting.load(Ordering::SeqCst) > 0 {
            *self.lock() += 1;
            self.moved.notify_all();
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, u64> {
        self.moves.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Waiting<'_> {
    /// Waits for progress since the last call, or since the registration.
    pub(super) fn next(&mut self) {
        let moves = self.progress.lock();
        let waited = self
            .progress
            .moved
            .wait_while(moves, |moves| *moves == self.seen);
        self.seen = *waited.unwrap_or_else(PoisonError::into_inner);
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.progress.waiting.fetch_sub(1, Ordering::SeqCst);
    }
}
