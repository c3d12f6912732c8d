//! Locks and atomics from `std`, or from shuttle (`--cfg kelp_shuttle`) to test interleavings.

#[cfg(not(kelp_shuttle))]
pub(crate) use std::sync::{
    Condvar, Mutex, MutexGuard, PoisonError, RwLock, TryLockError, atomic, mpsc,
};

#[cfg(kelp_shuttle)]
pub(crate) use shuttle::sync::{
    Condvar, Mutex, MutexGuard, PoisonError, RwLock, TryLockError, atomic, mpsc,
};

/// Locks `mutex`, also if a thread has panicked while it held it.
#[inline]
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
