//! A mutex for short sections that cannot panic.

use std::sync::{Mutex, MutexGuard};

/// A [`Mutex`] whose poisoning is a bug, so that callers need not handle it.
#[derive(Debug, Default)]
pub(crate) struct Lock<T>(Mutex<T>);

impl<T> Lock<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    #[inline]
    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0
            .lock()
            .expect("nothing panics while it holds this lock")
    }
}
