//! Listeners for something that happens at most once, such as the first damage.

use std::sync::Arc;

use crate::base::sync::{Mutex, lock};

pub(crate) type Listener<T> = Box<dyn FnOnce(&T) + Send>;

/// Invariant: each listener runs once, and not under the lock.
pub(crate) struct OneTimeEvent<T>(Mutex<State<T>>);

enum State<T> {
    Waiting(Vec<Listener<T>>),
    Happened(Arc<T>),
}

impl<T> OneTimeEvent<T> {
    /// Runs `listener` when the event happens, at once if it has.
    pub(crate) fn listen(&self, listener: Listener<T>) {
        let cause = match &mut *lock(&self.0) {
            State::Waiting(listeners) => return listeners.push(listener),
            State::Happened(cause) => Arc::clone(cause),
        };
        listener(&cause);
    }

    /// Runs the waiting listeners on this thread.
    pub(crate) fn notify(&self, cause: &Arc<T>) {
        let before = std::mem::replace(&mut *lock(&self.0), State::Happened(Arc::clone(cause)));
        if let State::Waiting(listeners) = before {
            for listener in listeners {
                listener(cause);
            }
        }
    }

    pub(crate) fn has_happened(&self) -> bool {
        matches!(*lock(&self.0), State::Happened(_))
    }
}

impl<T> Default for OneTimeEvent<T> {
    fn default() -> Self {
        Self(Mutex::new(State::Waiting(Vec::new())))
    }
}
