//! Takes one request through the log, outside the lane of a connection, and waits for its reply.
//!
//! ```text
//! wait for holds -> queue -> outcome -> reply
//!       ^                       '-> not executed, and there is time
//!       '--------------------------------'
//! ```
//!
//! A write that has come back from the lane without being executed is sent again here too. Only the
//! [`Purpose`] differs between the callers.

use std::time::Duration;

use kelp_raft::ReadError;
use kelp_seams::Monotonic;
use kelp_state::shard::SharedTable;
use kelp_state::{Command, LogIndex, ReplyStatus, is_digest};

use super::RedisContext;
use super::answer::{apply_failure, outcome_failure};
use super::execute::{Call, Executed};
use super::held::pass_holds;
use super::node::clients::Client;
use super::outage::{
    CHECK_INTERVAL, WAIT_TIME_MAX, in_time, is_leaderless, keeps_waiting, timed_out,
};
use super::pops::{journaled, outlast};
use super::shard::change_table;
use crate::ports::failure::Result;
use crate::replica::proposer::holds::Payment;
use crate::replica::proposer::outbox::{WriteOutcome, WriteRefusal};

/// The pause before a write that was not executed is sent again: about one commit.
const RETRY_PAUSE: Duration = Duration::from_millis(5);

/// Decides how long a request waits.
#[derive(Clone, Copy)]
pub(super) enum Purpose<'a> {
    /// Until it times out.
    Command,
    /// Until its outcome is known. It is dropped if the client leaves before it is sent.
    Pop(&'a Client),
    /// The try of a blocked client whose keys were not held just now: as `Pop` with a client, and
    /// otherwise as `Command`. It waits for no hold, which would stop all blocked clients. If its
    /// keys are held by now, it restarts that copy.
    Blocked(Option<&'a Client>),
    /// Until its outcome is known; no client waits for it.
    Detached,
}

impl<'a> Purpose<'a> {
    /// The client that gets the elements of a pop.
    fn client(self) -> Option<&'a Client> {
        match self {
            Self::Pop(client) => Some(client),
            Self::Blocked(client) => client,
            Self::Command | Self::Detached => None,
        }
    }

    /// Whether it has no deadline once it is sent.
    fn awaits_outcome(self) -> bool {
        self.client().is_some() || matches!(self, Self::Detached)
    }
}

impl RedisContext {
    /// Executes a request through the log. Calls that are first polled in order are queued in order.
    pub(super) async fn propose(&self, call: &Call, purpose: Purpose<'_>) -> Result<Executed> {
        let outcome = self.outcome_of(call, purpose).await?;
        self.executed(outcome, purpose).await
    }

    /// Like `propose`, with the outcome in place of the reply.
    pub(super) async fn outcome_of(
        &self,
        call: &Call,
        purpose: Purpose<'_>,
    ) -> Result<WriteOutcome> {
        let replica = self.replica();
        let (command, time_max) = call.command()?;
        if let Some(table) = SharedTable::changed_in(&call.request) {
            if replica.raft.slot_guard().served().is_none() {
                // A node that has just joined may not have applied the first split yet.
                Box::pin(self.view()).await?;
            }
            if replica.raft.slot_guard().is_active() {
                return Box::pin(change_table(self, table, call, &command, time_max)).await;
            }
        }
        let may_be_held = !matches!(purpose, Purpose::Blocked(_));
        let mut first_attempt = None;
        loop {
            let payment = if may_be_held && replica.proposer.holds.is_active() {
                Box::pin(pass_holds(self, &command)).await?
            } else {
                Payment::default()
            };
            let since = *first_attempt.get_or_insert_with(|| replica.clock.monotonic());
            let outcome = self.attempt(call, &command, payment, purpose, since, time_max);
            let (outcome, now) = (outcome.await, replica.clock.monotonic());
            let has_time =
                || now + RETRY_PAUSE < since + time_max || keeps_waiting(self, since, now);
            let pause = match outcome {
                WriteOutcome::NotExecuted(WriteRefusal::Overloaded) if has_time() => RETRY_PAUSE,
                WriteOutcome::NotExecuted(WriteRefusal::NoLeader)
                    if !is_leaderless(self) && keeps_waiting(self, since, now) =>
                {
                    CHECK_INTERVAL
                }
                _ if is_deferred(&outcome) && has_time() => RETRY_PAUSE,
                _ => return Ok(outcome),
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// The reply to a Redis request in the log. It is ready at once unless it is large.
    pub(super) async fn executed(
        &self,
        outcome: WriteOutcome,
        purpose: Purpose<'_>,
    ) -> Result<Executed> {
        let unknown = || outcome_failure(&outcome, &self.port);
        let WriteOutcome::Done { reply, index } = &outcome else {
            return Err(unknown());
        };
        if reply.value.is_empty() || reply.status == ReplyStatus::Moved {
            return Err(apply_failure(reply).unwrap_or_else(unknown));
        }
        if is_digest(reply) {
            // Only this node's own apply has the reply.
            let applied = self.applied(*index);
            let _applied_or_late = match purpose.client() {
                Some(client) => outlast(self, client, applied).await,
                None if purpose.awaits_outcome() => applied.await,
                None if self.outage.reconnects() => {
                    in_time(self, applied).await.ok_or_else(unknown)?
                }
                None => Ok(()),
            };
        }
        let Some(whole) = self.replica().raft.whole_reply(reply, *index).await else {
            if purpose.awaits_outcome() {
                tracing::warn!(%index, "the elements of a large pop are lost with its reply");
            }
            return Err(unknown());
        };
        Ok(Executed {
            reply: whole,
            is_blocked: matches!(
                reply.status,
                ReplyStatus::NotFound | ReplyStatus::ConditionFalse
            ),
            position: Some((*index, reply.revision)),
            journaled: journaled(self, reply),
        })
    }

    /// Waits until this node has applied `index`, or stops.
    pub(super) async fn applied(&self, index: LogIndex) -> Result<(), ReadError> {
        loop {
            match self.replica().raft.wait_applied(index, WAIT_TIME_MAX).await {
                Err(ReadError::Timeout) => {}
                result => return result,
            }
        }
    }

    /// Queues the command once, and waits for its outcome.
    async fn attempt(
        &self,
        call: &Call,
        command: &Command,
        payment: Payment,
        purpose: Purpose<'_>,
        since: Monotonic,
        time_max: Duration,
    ) -> WriteOutcome {
        let client = purpose.client();
        if client.is_some_and(Client::has_left) {
            return WriteOutcome::NotExecuted(WriteRefusal::DeadlinePassed);
        }
        let (replica, deadline) = (self.replica(), since + self.outage.time_max(time_max));
        let queued = replica.queue_as(call.credential, command, deadline, purpose.awaits_outcome());
        let Some(mut write) = queued else {
            return WriteOutcome::NotExecuted(WriteRefusal::Overloaded);
        };
        write.attach(&replica.proposer, payment);
        let left = async {
            match client {
                Some(client) => client.left().await,
                None => std::future::pending().await,
            }
        };
        let outcome = async {
            tokio::select! {
                biased;
                outcome = write.outcome() => return outcome,
                () = left => {}
                () = timed_out(self, since, time_max) => {}
            }
            write.give_up(&replica.proposer);
            write.outcome().await
        };
        match client {
            Some(client) => outlast(self, client, outcome).await,
            None => outcome.await,
        }
    }
}

/// Whether apply has left a request out because its entry was full, so that it may be sent again.
pub(super) fn is_deferred(outcome: &WriteOutcome) -> bool {
    matches!(outcome, WriteOutcome::Done { reply, .. } if reply.status == ReplyStatus::TryAgain)
}
