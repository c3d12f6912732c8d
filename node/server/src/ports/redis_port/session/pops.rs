//! A connection's pops: their outcomes, the delivery of their replies, and what is left at its end.
//!
//! The end of the input does not show that a client has left: `nc` closes its sending side and still
//! reads. Such a client counts as gone once its pop is late, or a write to it has failed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_raft::{ReplyStatus, is_digest};
use kelp_seams::{ColdCollect, Monotonic};

use super::tries::Tries;
use super::{Input, Mark, Session, Wait};
use crate::ports::failure::Result;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::pops::{Abandoned, Popped, PutBack};
use crate::ports::redis_port::proposal::Purpose;
use crate::ports::redis_port::state::Supplies;
use crate::replica::proposer::outbox::WriteOutcome;

/// How long a pop may take for a client that has closed its side: longer than an election.
const HALF_CLOSED_TIME_MAX: Duration = Duration::from_secs(1);

/// The time for a closed socket to answer a write with a reset: a round trip within a continent.
const PROBE_TIME: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Pops {
    /// The pops in the lane, by their slots.
    pub(super) waiting: BTreeMap<u64, Arc<Call>>,
    pub(super) tries: Tries,
    pub(super) supplies: Supplies,
    /// The time of the first write after the client closed its side.
    probed: Option<Monotonic>,
}

impl Pops {
    pub(super) fn allocated(&self) -> usize {
        self.tries.allocated() + self.supplies.allocated()
    }
}

impl Session {
    /// Whether it is a pop whose client wants the reply.
    pub(super) fn is_pop(&self, mark: Mark) -> bool {
        mark.command.is_some_and(|command| command.pop().is_some())
            && !self.replies.is_silent(mark.slot)
    }

    /// Sends a pop that does not block to the log, pipelined with the connection's other commands.
    pub(super) fn pop(&mut self, mut mark: Mark, call: Arc<Call>) {
        if self.settings().is_none() {
            return self.pop_alone(mark, call);
        }
        mark.wait = Wait::Pop;
        if let Some(footprint) = self.enqueue_call(mark, &call) {
            self.pops.supplies.forget(footprint);
            self.pops.waiting.insert(mark.slot, call);
        }
    }

    /// Takes the outcome of [`Session::pop`].
    pub(super) fn popped(&mut self, mark: Mark, outcome: WriteOutcome) {
        let call = self.pops.waiting.remove(&mark.slot);
        let call = call.expect("a pop waits until its only outcome");
        match &outcome {
            WriteOutcome::Done { reply, .. }
                if reply.status == ReplyStatus::Ok && !is_digest(reply) =>
            {
                return self.deliver(mark, &call, reply.value.clone());
            }
            WriteOutcome::Done { reply, .. } if reply.status != ReplyStatus::TryAgain => {}
            WriteOutcome::Done { .. } if self.replies.is_last(mark.slot) => {
                return self.pop_alone(mark, call);
            }
            _ => return self.proposed(mark, outcome),
        }
        let (context, client) = (Arc::clone(&self.context), Arc::clone(&self.client));
        let work = async move {
            let executed = context.executed(outcome, Purpose::Pop(&client)).await;
            guarded(context, call, executed)
        };
        self.spawn(work.boxed(), move |session, result| {
            session.finish_pop(mark, result);
        });
    }

    /// Replies, and keeps the elements of a pop until the reply is written.
    pub(super) fn deliver(&mut self, mark: Mark, call: &Arc<Call>, reply: Bytes) {
        if self.is_pop(mark)
            && let Some(popped) = Popped::of(call, &reply)
        {
            self.replies.undelivered_mut().insert(mark.slot, popped);
        }
        self.answer_encoded(mark, reply.into());
    }

    /// Closes a connection whose pop has waited too long for a leader, or for a client that is gone.
    pub(super) fn check_pops(&mut self, now: Monotonic) {
        let Some(first) = self.pops.waiting.keys().next() else {
            return;
        };
        let has_left = self.has_closed_its_side()
            && *first == self.replies.next_reply()
            && self.reply_clock.since() + HALF_CLOSED_TIME_MAX <= now;
        if has_left || self.context.is_isolated() {
            self.client.kill();
        }
    }

    /// How many bytes may be written now. A closed socket accepts the first write and fails only
    /// later ones, so a single byte goes ahead of the reply to a pop.
    pub(super) fn probed_bytes_max(&self) -> usize {
        if !self.has_closed_its_side() || self.replies.undelivered().is_empty() {
            return usize::MAX;
        }
        match self.pops.probed {
            None => 1,
            Some(probed) if self.context.port.clock.monotonic() < probed + PROBE_TIME => 0,
            Some(_) => usize::MAX,
        }
    }

    pub(super) fn note_sent(&mut self, bytes: usize) {
        self.replies.undelivered_mut().sent(bytes);
        if self.has_closed_its_side() && self.pops.probed.is_none() {
            self.pops.probed = Some(self.context.port.clock.monotonic());
        }
    }

    /// Drops the unsent pops of a connection that has ended, and undoes the others.
    pub(super) fn abandon_pops(&mut self) {
        self.client.leave();
        if self.pops.waiting.is_empty() && self.replies.undelivered().is_empty() {
            return;
        }
        self.lane.drop_unsent_pops();
        let waiting = self.lane.submitted().filter_map(|(token, mark)| {
            let call = self.pops.waiting.remove(&mark.slot)?;
            Some((token, (mark.slot, call)))
        });
        let abandoned = Abandoned {
            waiting: waiting.cold_collect(),
            mailbox: Arc::clone(self.lane.mailbox()),
            popped: std::mem::take(self.replies.undelivered_mut()).into_popped(),
        };
        abandoned.put_back(&self.context);
    }

    pub(super) fn has_closed_its_side(&self) -> bool {
        self.input == Input::ClosedByClient
    }

    /// Runs a pop outside the lane, where it can wait for a feature version or be sent again.
    fn pop_alone(&mut self, mark: Mark, call: Arc<Call>) {
        let (context, client) = (Arc::clone(&self.context), Arc::clone(&self.client));
        let work = async move {
            let executed = context.execute_for(&call, Purpose::Pop(&client)).await;
            guarded(context, call, executed)
        };
        self.reply_alone(mark, work, Self::finish_pop);
    }

    pub(super) fn finish_pop(&mut self, mark: Mark, result: Result<(PutBack, Executed)>) {
        match result {
            Ok((mut guard, executed)) => {
                if let Some((_, revision)) = executed.position {
                    self.recipient.tracking.note_own_write(revision);
                }
                guard.reply = None;
                self.deliver(mark, &guard.call, executed.reply);
            }
            Err(error) => self.answer(mark, Err(error)),
        }
    }
}

/// Adds the guard that puts the elements back if the result never reaches the session.
pub(super) fn guarded(
    context: Arc<RedisContext>,
    call: Arc<Call>,
    executed: Result<Executed>,
) -> Result<(PutBack, Executed)> {
    executed.map(|executed| {
        let guard = PutBack {
            context,
            call,
            reply: Some(executed.reply.clone()),
        };
        (guard, executed)
    })
}
