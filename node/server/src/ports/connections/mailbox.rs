//! Delivers results from the proposer, the applier and disk reads to a connection.
//!
//! The connection's task is the only reader. Its limit on requests in flight bounds the queue.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use bytes::BytesMut;
use kelp_admin::lock::lock;
use kelp_state::{StateError, StateView};
use kelp_wire::Status;

use super::Share;
use super::disk_read_queue::LastRead;
use crate::replica::proposer::Waiter;
use crate::replica::proposer::outbox::WriteOutcome;

/// One message for a connection.
pub(crate) enum Completion {
    /// The protocol has input of its own.
    Wake,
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
    state: Mutex<State>,
    stops_at_failure: AtomicBool,
    /// See [`Waiter::is_stopped`].
    is_stopped: AtomicBool,
    /// See [`Waiter::waits_for_leader`].
    waits_for_leader: AtomicBool,
}

#[derive(Default)]
struct State {
    completions: Vec<Completion>,
    /// The connection's task, which the first unread message wakes.
    reader: Option<Waker>,
    /// The memory of the unread replies. The connection counts them once it has taken them.
    reserved: Vec<Share>,
    is_closed: bool,
    last_read: LastRead,
}

impl Wake for Mailbox {
    fn wake(self: Arc<Self>) {
        self.post(Completion::Wake);
    }
}

impl Mailbox {
    /// From now on, no write is sent between a failed request and [`Mailbox::resume`].
    pub(crate) fn stop_at_failure(&self) {
        self.stops_at_failure.store(true, Ordering::Relaxed);
    }

    /// Sets whether the requests of the connection wait for a leader that is lost.
    pub(crate) fn wait_for_leader(&self, waits: bool) {
        self.waits_for_leader.store(waits, Ordering::Relaxed);
    }

    /// Records that a request was refused or has an unknown outcome.
    pub(crate) fn failed(&self) {
        if self.stops_at_failure.load(Ordering::Relaxed) {
            self.is_stopped.store(true, Ordering::Release);
        }
    }

    pub(crate) fn resume(&self) {
        self.is_stopped.store(false, Ordering::Release);
    }

    /// Ready while there are unread messages.
    pub(crate) fn poll_arrived(&self, context: &Context<'_>) -> Poll<()> {
        let mut state = lock(&self.state);
        if !state.completions.is_empty() {
            return Poll::Ready(());
        }
        let waker = context.waker();
        state
            .reader
            .get_or_insert_with(|| waker.clone())
            .clone_from(waker);
        Poll::Pending
    }

    /// Takes all messages, in order of arrival, by swapping them with an empty vector.
    pub(crate) fn take(&self, completions: &mut Vec<Completion>) {
        assert!(
            completions.is_empty(),
            "earlier messages must be handled first"
        );
        let mut state = lock(&self.state);
        std::mem::swap(&mut state.completions, completions);
        state.reserved.clear();
    }

    /// Frees the unused capacity.
    pub(super) fn shrink(&self) {
        let mut state = lock(&self.state);
        state.completions.shrink_to_fit();
        state.reserved.shrink_to_fit();
    }

    pub(super) fn last_read(&self) -> LastRead {
        lock(&self.state).last_read
    }

    pub(super) fn set_last_read(&self, last_read: LastRead) {
        lock(&self.state).last_read = last_read;
    }

    /// Notes that the connection has ended.
    pub(super) fn close(&self) {
        lock(&self.state).is_closed = true;
        self.wait_for_leader(false);
    }

    pub(super) fn is_closed(&self) -> bool {
        lock(&self.state).is_closed
    }

    pub(crate) fn post(&self, completion: Completion) {
        self.post_reserved(completion, None);
    }

    /// Posts a message, and keeps the reservation for its memory until it is taken.
    pub(super) fn post_reserved(&self, completion: Completion, share: Option<Share>) {
        let mut state = lock(&self.state);
        state.reserved.extend(share);
        state.completions.push(completion);
        let reader = state.reader.take();
        drop(state);
        if let Some(reader) = reader {
            reader.wake();
        }
    }
}

impl Waiter for Mailbox {
    fn written(&self, token: u32, outcome: WriteOutcome) {
        if matches!(
            outcome,
            WriteOutcome::NotExecuted(_) | WriteOutcome::Unknown
        ) {
            self.failed();
        }
        self.post(Completion::Written { token, outcome });
    }

    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    fn waits_for_leader(&self) -> bool {
        self.waits_for_leader.load(Ordering::Relaxed)
    }

    fn view_ready(&self, token: u32, view: StateView) {
        self.post(Completion::View { token, view });
    }

    fn piggyback_lost(&self, token: u32) {
        self.post(Completion::PiggybackLost { token });
    }
}
