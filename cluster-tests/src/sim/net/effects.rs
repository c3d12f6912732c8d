//! Actions that are deferred until the network lock is released.
//!
//! Using or dropping a waker or sender may run code that calls the network again.

use std::task::Waker;

use bytes::Bytes;
use kelp_raft::BusError;
use tokio::sync::oneshot;

/// The result of a peer call.
pub(super) type Answer = Result<Bytes, BusError>;

/// Collected under the lock, run after it, in the order in which it was collected.
#[derive(Default)]
pub(super) struct Effects {
    wakers: Vec<Waker>,
    answers: Vec<(oneshot::Sender<Answer>, Answer)>,
    retired: Vec<Waker>,
    abandoned: Vec<oneshot::Sender<Answer>>,
}

impl Effects {
    pub(super) fn wake(&mut self, waker: &mut Option<Waker>) {
        self.wakers.extend(waker.take());
    }

    pub(super) fn wake_all(&mut self, wakers: &mut Vec<Waker>) {
        self.wakers.append(wakers);
    }

    /// Stores `waker` in `slot` and defers dropping the previous one.
    pub(super) fn wait(&mut self, slot: &mut Option<Waker>, waker: &Waker) {
        if slot.as_ref().is_some_and(|known| known.will_wake(waker)) {
            return;
        }
        self.retired.extend(slot.replace(waker.clone()));
    }

    /// Resolves a peer call.
    pub(super) fn answer(&mut self, call: oneshot::Sender<Answer>, answer: Answer) {
        self.answers.push((call, answer));
    }

    /// Drops wakers without waking them.
    pub(super) fn retire(&mut self, wakers: impl IntoIterator<Item = Waker>) {
        self.retired.extend(wakers);
    }

    /// Drops peer calls whose callers are gone.
    pub(super) fn abandon(&mut self, calls: impl IntoIterator<Item = oneshot::Sender<Answer>>) {
        self.abandoned.extend(calls);
    }

    pub(super) fn run(self) {
        for waker in self.wakers {
            waker.wake();
        }
        for (call, answer) in self.answers {
            // A caller that no longer waits needs no answer.
            drop(call.send(answer));
        }
    }
}
