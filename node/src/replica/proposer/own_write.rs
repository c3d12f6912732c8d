//! Internal commands of the node, sent through the normal write path.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_raft::access::Credential;
use kelp_raft::{Command, StateView};
use kelp_seams::{Clock, Monotonic};
use tokio::sync::oneshot;

use super::outbox::{ConnectionOrder, Refusal, WriteOutcome};
use super::{Proposer, Ticket, Waiter};

/// Writes `command` and waits for its outcome, as a client would.
pub(crate) async fn execute(
    proposer: &Proposer,
    clock: &dyn Clock,
    (credential, command): (Credential, &Command),
    deadline: Duration,
) -> WriteOutcome {
    match queue(proposer, credential, command, clock.monotonic() + deadline) {
        Some(completion) => completion.await.unwrap_or(WriteOutcome::Unknown),
        None => WriteOutcome::NotExecuted(Refusal::Overloaded),
    }
}

/// Queues `command`, and returns the receiver of its outcome; `None` if the proposer is full.
pub(crate) fn queue(
    proposer: &Proposer,
    credential: Credential,
    command: &Command,
    deadline: Monotonic,
) -> Option<oneshot::Receiver<WriteOutcome>> {
    let (sender, completion) = oneshot::channel();
    let waiter = OwnWrite {
        completion: Mutex::new(Some(sender)),
    };
    let ticket = Ticket {
        waiter: Arc::new(waiter),
        token: 0,
    };
    let mut order = ConnectionOrder::default();
    let queued = proposer.write(&mut order, false, deadline, ticket, |out| {
        let start = out.len();
        command.encode_into(out);
        credential.attach(out, start);
    });
    queued.is_ok().then_some(completion)
}

struct OwnWrite {
    completion: Mutex<Option<oneshot::Sender<WriteOutcome>>>,
}

impl Waiter for OwnWrite {
    fn written(&self, _token: u32, outcome: WriteOutcome) {
        let sender = self
            .completion
            .lock()
            .ok()
            .and_then(|mut completion| completion.take());
        if let Some(sender) = sender {
            // Not every writer waits for the outcome.
            let _ = sender.send(outcome);
        }
    }

    fn view_ready(&self, _token: u32, _view: StateView) {}

    fn piggyback_lost(&self, _token: u32) {}
}
