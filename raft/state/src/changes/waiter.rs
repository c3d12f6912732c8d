//! The wait for a change of some keys.

use tokio::sync::oneshot;

use super::{Changes, Watched};
use crate::model::Revision;

/// Unregisters itself on drop. Most waits end by a timeout, not by a change.
pub struct Waiter {
    pub(super) changes: Changes,
    pub(super) watched: Watched,
    pub(super) number: u64,
    /// Gets the last revision before the entry that has changed a key.
    pub(super) woken: oneshot::Receiver<Revision>,
    pub(super) unchanged_through: Revision,
}

impl Waiter {
    /// Resolves once, at a change of the keys or if there is nothing to wait for.
    pub async fn changed(&mut self) {
        if let Ok(before) = (&mut self.woken).await {
            self.unchanged_through = self.unchanged_through.max(before);
        }
    }

    /// The revision up to which the keys are known to be unchanged. A reader that continues there
    /// loses nothing if the changes of other keys have been dropped meanwhile.
    pub fn unchanged_through(mut self) -> Revision {
        let state = self.changes.lock();
        let known = match self.woken.try_recv() {
            Ok(before) => before,
            Err(oneshot::error::TryRecvError::Empty) => state.through,
            Err(oneshot::error::TryRecvError::Closed) => Revision::ABSENT,
        };
        self.unchanged_through.max(known)
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut state = self.changes.lock();
        if let Some(waiters) = state.waiting.get_mut(&self.watched) {
            waiters.remove(&self.number);
            if waiters.is_empty() {
                state.waiting.remove(&self.watched);
            }
        }
    }
}
