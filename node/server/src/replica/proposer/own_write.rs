//! Internal commands of the node, sent through the normal write path.

use std::sync::{Arc, Mutex};

use kelp_admin::lock::lock;
use kelp_seams::Monotonic;
use kelp_state::access::Credential;
use kelp_state::{Command, StateView};
use tokio::sync::oneshot;

use super::holds::Payment;
use super::outbox::{ConnectionOrder, WriteOutcome};
use super::{Proposer, Ticket, Waiter};

/// A write that the proposer has accepted.
pub(crate) struct QueuedWrite {
    waiter: Arc<dyn Waiter>,
    completion: oneshot::Receiver<WriteOutcome>,
}

impl QueuedWrite {
    /// Queues `command`; `None` if the proposer is full. See [`Ticket::awaits_outcome`].
    pub(crate) fn new(
        proposer: &Proposer,
        credential: Credential,
        command: &Command,
        deadline: Monotonic,
        awaits_outcome: bool,
    ) -> Option<Self> {
        let (sender, completion) = oneshot::channel();
        let waiter: Arc<dyn Waiter> = Arc::new(OwnWrite {
            completion: Mutex::new(Some(sender)),
        });
        let ticket = Ticket {
            waiter: Arc::clone(&waiter),
            token: 0,
            awaits_outcome,
            passed_by: None,
        };
        let mut order = ConnectionOrder::default();
        let queued = proposer.write(&mut order, false, deadline, ticket, |out| {
            let start = out.len();
            command.encode_into(out);
            credential.attach(out, start);
        });
        queued.is_ok().then_some(Self { waiter, completion })
    }

    /// Cancel-safe. It must not be called again after it has returned.
    pub(crate) async fn outcome(&mut self) -> WriteOutcome {
        (&mut self.completion)
            .await
            .unwrap_or(WriteOutcome::Unknown)
    }

    /// Waits without holding the waiter, so that a ticket that is dropped ends the wait too.
    pub(crate) async fn into_outcome(self) -> WriteOutcome {
        drop(self.waiter);
        self.completion.await.unwrap_or(WriteOutcome::Unknown)
    }

    /// See [`Proposer::attach`].
    pub(crate) fn attach(&self, proposer: &Proposer, payment: Payment) {
        proposer.attach(&*self.waiter, payment);
    }

    /// Moves its deadline to now.
    pub(crate) fn give_up(&self, proposer: &Proposer) {
        proposer.give_up(Arc::clone(&self.waiter));
    }
}

struct OwnWrite {
    completion: Mutex<Option<oneshot::Sender<WriteOutcome>>>,
}

impl Waiter for OwnWrite {
    fn written(&self, _token: u32, outcome: WriteOutcome) {
        let sender = lock(&self.completion).take();
        if let Some(sender) = sender {
            // Not every writer waits for the outcome.
            let _ = sender.send(outcome);
        }
    }

    fn view_ready(&self, _token: u32, _view: StateView) {}

    fn piggyback_lost(&self, _token: u32) {}
}
