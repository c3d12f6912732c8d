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
pub(crate) enum Letter {
    /// The write `token` has an outcome.
    Written { token: u32, outcome: WriteOutcome },
    /// The read `token` may be served from `view`.
    View { token: u32, view: StateView },
    /// The read `token` gets no view from the writes that it piggybacked on.
    RideLost { token: u32 },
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
    letters: Mutex<Vec<Letter>>,
    arrived: Notify,
}

impl Mailbox {
    /// Resolves when there may be messages.
    pub(crate) async fn arrived(&self) {
        self.arrived.notified().await;
    }

    /// Takes all messages, in order of arrival, by swapping them with an empty vector.
    pub(crate) fn take(&self, letters: &mut Vec<Letter>) {
        debug_assert!(
            letters.is_empty(),
            "letters already taken must be handled first"
        );
        let mut waiting = self.letters.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::swap(&mut *waiting, letters);
    }

    pub(crate) fn post(&self, letter: Letter) {
        self.letters
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(letter);
        self.arrived.notify_one();
    }
}

impl Waiter for Mailbox {
    fn written(&self, token: u32, outcome: WriteOutcome) {
        self.post(Letter::Written { token, outcome });
    }

    fn view_ready(&self, token: u32, view: StateView) {
        self.post(Letter::View { token, view });
    }

    fn ride_lost(&self, token: u32) {
        self.post(Letter::RideLost { token });
    }
}
