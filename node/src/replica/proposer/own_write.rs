//! Internal commands of the node, sent through the normal write path.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_raft::{Command, StateView};
use kelp_seams::Clock;
use tokio::sync::oneshot;

use super::outbox::{ConnectionOrder, Refusal, WriteOutcome};
use super::{Proposer, Ticket, Waiter};

/// Writes `command` and waits for its outcome, as a client would.
pub(crate) async fn execute(
    proposer: &Proposer,
    clock: &dyn Clock,
    command: &Command,
    deadline: Duration,
) -> WriteOutcome {
    let (sender, completion) = oneshot::channel();
    let waiter = OwnWrite {
        completion: Mutex::new(Some(sender)),
    };
    let ticket = Ticket {
        waiter: Arc::new(waiter),
        token: 0,
    };
    let mut order = ConnectionOrder::default();
    let deadline = clock.monotonic() + deadline;
    match proposer.write(&mut order, false, deadline, ticket, |out| {
        command.encode_into(out);
    }) {
        Ok(()) => completion.await.unwrap_or(WriteOutcome::Unknown),
        Err(_) => WriteOutcome::NotExecuted(Refusal::Overloaded),
    }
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
            // The task ends only with the node.
            let _ = sender.send(outcome);
        }
    }

    fn view_ready(&self, _token: u32, _view: StateView) {}

    fn piggyback_lost(&self, _token: u32) {}
}
