//! Delivers results from the proposer, the applier and disk reads to a connection.
//!
//! The connection's task is the only reader. Its limit on requests in flight bounds the queue.

use std::sync::{Mutex, PoisonError};

use bytes::BytesMut;
use kelp_raft::{StateError, StateView};
use kelp_wire::Status;
use tokio::sync::Notify;

use crate::replica::proposer::Waiter;
use crate::replica::proposer::outbox::WriteOutcome;

/// One message for a connection.
pub(crate) enum Completion {
    /// The write `token` has an outcome.
    Written { token: u32, outcome: WriteOutcome },
    /// The read `token` may be served from `view`.
    View { token: u32, view: StateView },
    /// The read `token` gets no view from the writes that it piggybacked on.
    PiggybackLost { token: u32 },
    /// The disk read or other pending request `token` has finished.
    Served {
        token: u32,
        result: Result<ServedRead, StateError>,
    },
}

/// The reply to a pending request.
pub(crate) struct ServedRead {
    pub(crate) status: Status,
    /// The encoded reply.
    pub(crate) reply: BytesMut,
}

/// Unread messages.
#[derive(Default)]
pub(crate) struct Mailbox {
    completions: Mutex<Vec<Completion>>,
    arrived: Notify,
}

impl Mailbox {
    /// Resolves when there may be messages.
    pub(crate) async fn arrived(&self) {
        self.arrived.notified().await;
    }

    /// Takes all messages, in order of arrival, by swapping them with an empty vector.
    pub(crate) fn take(&self, completions: &mut Vec<Completion>) {
        debug_assert!(
            completions.is_empty(),
            "letters already taken must be handled first"
        );
        let mut waiting = self
            .completions
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        std::mem::swap(&mut *waiting, completions);
    }

    pub(crate) fn post(&self, completion: Completion) {
        self.completions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(completion);
        self.arrived.notify_one();
    }
}

impl Waiter for Mailbox {
    fn written(&self, token: u32, outcome: WriteOutcome) {
        self.post(Completion::Written { token, outcome });
    }

    fn view_ready(&self, token: u32, view: StateView) {
        self.post(Completion::View { token, view });
    }

    fn piggyback_lost(&self, token: u32) {
        self.post(Completion::PiggybackLost { token });
    }
}
