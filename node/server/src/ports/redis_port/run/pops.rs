//! A connection's pops: their outcomes, the delivery of their replies, and what is left at its end.
//!
//! The end of the input does not show that a client has left: `nc` closes its sending side and still
//! reads. Such a client counts as gone once its pop is late, or a write to it has failed.

use std::sync::Arc;
use std::time::Duration;

use super::Next;
use super::log::whole_reply;
use crate::ports::redis_port::scheduler::CommandLane;
use bytes::Bytes;
use kelp_seams::Monotonic;
use kelp_state::Revision;

use crate::ports::failure::Result;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::execute::{Call, Executed};
use crate::ports::redis_port::pops::{
    Abandoned, BySlot, Popped, PutBack, SentPop, is_isolated, journaled,
};
use crate::ports::redis_port::proposal::{Purpose, is_deferred};
use crate::ports::redis_port::replies::Replies;
use crate::replica::proposer::outbox::WriteOutcome;

/// How long a pop may take for a client that has closed its side: longer than an election.
const HALF_CLOSED_TIME_MAX: Duration = Duration::from_secs(1);

/// The time for a closed socket to answer a write with a reset: a round trip within a continent.
const PROBE_TIME: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Pops {
    /// The pops in the lane, by their slots.
    waiting: BySlot<SentPop>,
    /// The time of the first write after the client closed its side.
    probed: Option<Monotonic>,
}

impl Pops {
    pub(crate) fn insert(&mut self, slot: u64, pop: SentPop) {
        self.waiting.insert(slot, pop);
    }

    pub(crate) fn remove(&mut self, slot: u64) -> Option<SentPop> {
        self.waiting.remove(slot)
    }

    /// Takes the outcome of a pop in the lane.
    pub(crate) fn popped(
        &mut self,
        connection: &Connection,
        replies: &mut Replies,
        meta: &CommandMeta,
        outcome: WriteOutcome,
    ) -> Next {
        let pop = self.waiting.remove(meta.slot);
        let pop = pop.expect("a pop waits until its only outcome");
        if let Some(reply) = whole_reply(&outcome) {
            let journaled = journaled(&connection.context, reply);
            return deliver(replies, meta, pop, reply.value.clone(), journaled);
        }
        let (context, client) = connection.handles();
        match &outcome {
            WriteOutcome::Done { .. } if !is_deferred(&outcome) => {
                Next::Spawn(Box::pin(async move {
                    let executed = context.executed(outcome, Purpose::Pop(&client)).await;
                    finish_pop(context, pop.into_call(), executed)
                }))
            }
            // Outside the lane, it can be sent again.
            WriteOutcome::Done { .. } if replies.slots.is_last(meta.slot) => {
                Next::alone(async move {
                    let call = pop.into_call();
                    let executed = context.propose(&call, Purpose::Pop(&client)).await;
                    finish_pop(context, call, executed)
                })
            }
            _ => Next::NoReply(outcome),
        }
    }

    /// Closes a connection whose pop has waited too long for a leader, or for a client that is gone.
    pub(crate) fn check(&self, connection: &Connection, replies: &Replies, now: Monotonic) {
        let Some((first, _)) = self.waiting.first() else {
            return;
        };
        let has_left = connection.has_closed_its_side()
            && *first == replies.slots.next_reply()
            && replies.clock.since() + HALF_CLOSED_TIME_MAX <= now;
        if has_left || is_isolated(&connection.context) {
            connection.client.kill();
        }
    }

    /// How many bytes may be written now. A closed socket accepts the first write and fails only
    /// later ones, so a single byte goes ahead of the reply to a pop.
    #[inline]
    pub(crate) fn probed_bytes_max(&self, connection: &Connection, replies: &Replies) -> usize {
        if !connection.has_closed_its_side() || replies.slots.undelivered().is_empty() {
            return usize::MAX;
        }
        match self.probed {
            None => 1,
            Some(probed) if connection.context.port.clock.monotonic() < probed + PROBE_TIME => 0,
            Some(_) => usize::MAX,
        }
    }

    #[inline]
    pub(crate) fn note_sent(
        &mut self,
        connection: &Connection,
        replies: &mut Replies,
        bytes: usize,
    ) {
        replies.slots.undelivered_mut().sent(bytes);
        if connection.has_closed_its_side() && self.probed.is_none() {
            self.probed = Some(connection.context.port.clock.monotonic());
        }
    }

    /// Drops the unsent pops of a connection that has ended, and undoes the others.
    pub(crate) fn abandon(
        &mut self,
        connection: &mut Connection,
        lane: &mut CommandLane,
        replies: &mut Replies,
    ) {
        connection.client.leave();
        if self.waiting.is_empty() && replies.slots.undelivered().is_empty() {
            return;
        }
        lane.drop_unsent_pops();
        let waiting = lane.submitted().filter_map(|(token, meta)| {
            let pop = self.waiting.remove(meta.slot)?;
            Some((token, (meta.slot, pop)))
        });
        let abandoned = Abandoned {
            waiting: waiting.collect(),
            mailbox: Arc::clone(lane.mailbox()),
            popped: std::mem::take(replies.slots.undelivered_mut()).into_popped(),
            relayed: connection.relayed_pops.take(),
        };
        abandoned.put_back(&connection.context);
    }
}

/// Whether it is a pop whose client wants the reply.
pub(crate) fn is_pop(replies: &Replies, meta: &CommandMeta) -> bool {
    meta.command.is_some_and(|command| command.pop().is_some())
        && !replies.slots.is_silent(meta.slot)
}

/// Replies, and keeps the elements of a pop until the reply is written.
pub(crate) fn deliver(
    replies: &mut Replies,
    meta: &CommandMeta,
    pop: impl Into<SentPop>,
    reply: Bytes,
    journaled: Option<Revision>,
) -> Next {
    if is_pop(replies, meta)
        && let Some(popped) = Popped::of(pop, &reply, journaled)
    {
        replies.slots.undelivered_mut().insert(meta.slot, popped);
    }
    Next::Shared(reply)
}

/// Ends the task of a pop. Its elements are put back if the result never reaches the session.
fn finish_pop(context: Arc<RedisContext>, call: Arc<Call>, result: Result<Executed>) -> Next {
    let executed = match result {
        Ok(executed) => Some(executed),
        Err(failure) => return Next::Fail(failure),
    };
    let mut guard = PutBack {
        context,
        call,
        executed,
    };
    Next::then(move |own, meta| {
        let done = guard.executed.take().expect("it guards a result");
        if let Some((_, revision)) = done.position {
            own.connection.recipient.tracking.note_own_write(revision);
        }
        deliver(
            &mut own.replies,
            meta,
            &guard.call,
            done.reply,
            done.journaled,
        )
    })
}
