//! Writes the replies that [`Next`] describes, and decides what a failure does to its connection.
//!
//! With `resp_outage = "reconnect"`, "not executed" becomes `LOADING`, or `CLUSTERDOWN` on the
//! cluster-mode port, and "unknown" closes the connection after the earlier replies. The commands
//! behind the failed one are refused.

use bytes::{Bytes, BytesMut};
use kelp_redis::Reply;
use kelp_redis::command::{Command, Group};
use kelp_wire::{RespEncoder, RespLimits, Status};

use super::Scheduler;
use crate::observe::{CommandResult, RequestKind};
use crate::ports::connections::SMALL_REPLY_BYTES;
use crate::ports::connections::disk_read::Shortage;
use crate::ports::failure::{Effect, Failure, PORT_ERROR};
use crate::ports::redis_port::answer::{Answer, put_outcome, write_failure};
use crate::ports::redis_port::command_meta::{CommandMeta, Wait};
use crate::ports::redis_port::execute::Executed;
use crate::ports::redis_port::long_trial::shortage_failure;
use crate::ports::redis_port::pops::is_isolated;
use crate::ports::redis_port::run::Next;
use crate::ports::redis_port::run::transaction::WATCH;
use crate::ports::redis_port::state::is_plain_read;
use crate::replica::proposer::outbox::WriteOutcome;

/// A reply up to this size is refused only beyond the hard limit: enough for the largest string.
const USUAL_REPLY_BYTES: usize = RespLimits::LARGE.bulk_bytes_max;

/// A reply up to this size is always kept. All commands in flight then have at most 4 MiB.
const SHORT_REPLY_BYTES: usize = 1 << 10;

const BEHIND: &str = "an earlier command of this pipeline has failed; not executed";

impl Scheduler {
    pub(super) fn written(&mut self, meta: &CommandMeta, answer: Answer, outcome: &WriteOutcome) {
        match (write_failure(answer, outcome, &self.context.port), outcome) {
            (Some(failure), WriteOutcome::NotExecuted(_)) => self.refuse(meta, failure),
            (Some(failure), _) => self.fail(meta, failure),
            (None, _) => self.append(meta, CommandResult::Success, |out| {
                put_outcome(&mut RespEncoder::new(out, meta.version), answer, outcome);
            }),
        }
    }

    pub(super) fn answer(&mut self, meta: &CommandMeta, reply: &Reply) {
        if matches!(reply, Reply::Error(_)) {
            return self.answer_copy(meta, &reply.encode(meta.version));
        }
        self.append(meta, CommandResult::Success, |out| {
            reply.encode_into(meta.version, out);
        });
    }

    /// Like `answer`, with a short reply that is already encoded.
    pub(super) fn answer_copy(&mut self, meta: &CommandMeta, reply: &[u8]) {
        if reply.starts_with(b"-")
            && let Some(failure) = failure_in(meta, reply)
        {
            return self.fail(meta, failure);
        }
        self.append(meta, CommandResult::Success, |out| {
            out.extend_from_slice(reply);
        });
    }

    pub(super) fn answer_shared(&mut self, meta: &CommandMeta, reply: Bytes) {
        if reply.len() <= SHORT_REPLY_BYTES {
            self.answer_copy(meta, &reply);
        } else {
            self.answer_encoded(meta, reply.into());
        }
    }

    pub(super) fn answer_encoded(&mut self, meta: &CommandMeta, reply: BytesMut) {
        let unsent = self.replies.memory.output.len() + self.replies.slots.bytes() + reply.len();
        if reply.len() > SHORT_REPLY_BYTES
            && unsent > SMALL_REPLY_BYTES
            && self.replies.memory.is_overflowing()
        {
            self.replies.memory.note_refusal();
            let text = "the command was executed, but this node has no memory for its reply";
            return self.fail(meta, Failure::executed(text));
        }
        self.answer_reserved(meta, reply);
    }

    pub(super) fn answer_reserved(&mut self, meta: &CommandMeta, reply: BytesMut) {
        if reply.starts_with(b"-") {
            return self.answer_copy(meta, &reply);
        }
        self.replies
            .slots
            .answer_with(meta.slot, &mut self.replies.memory.output, reply);
        self.finished(meta, CommandResult::Success);
    }

    pub(super) fn answer_read(&mut self, meta: &CommandMeta, reply: BytesMut) {
        let is_short = reply.len() <= USUAL_REPLY_BYTES || self.replies.memory.has_budget();
        if is_short && reply.len() <= self.replies.memory.reply_bytes_free() {
            self.answer_reserved(meta, reply);
        } else {
            self.replies.memory.note_refusal();
            self.refuse(meta, shortage_failure(Shortage::Busy));
        }
    }

    pub(super) fn executed(&mut self, meta: &CommandMeta, executed: Executed) {
        let Some((_, revision)) = executed.position else {
            return self.answer_read(meta, executed.reply.into());
        };
        self.connection.recipient.tracking.note_own_write(revision);
        self.answer_encoded(meta, executed.reply.into());
    }

    pub(super) fn refuse(&mut self, meta: &CommandMeta, failure: Failure) {
        self.report(meta, failure, CommandResult::Refusal);
    }

    pub(super) fn fail(&mut self, meta: &CommandMeta, failure: Failure) {
        self.report(meta, failure, CommandResult::Failure);
    }

    pub(crate) fn reject(&mut self, meta: &CommandMeta, mut error: Failure) {
        self.connection.transaction.note_refusal();
        if self.connection.hops > 0 {
            self.connection.transaction.note_cause(&error);
        }
        if meta.command.is_some_and(Command::is_exec) {
            self.connection.transaction.clear();
            error = error.discarding();
        } else if meta.command.is_some_and(|command| command.route == WATCH)
            && self.connection.login.gate.user().is_some()
        {
            self.connection.fail_watch();
        }
        self.refuse(meta, error);
    }

    /// Counts a failure if the node has closed the connection on a waiting command because it cannot
    /// serve. Such a command gets no error that could be counted.
    pub(crate) fn count_closed_in_outage(&self) {
        if !self.connection.client.is_killed() || self.replies.slots.len() == 0 {
            return;
        }
        if is_isolated(&self.context) {
            self.context.metrics.failed(Status::NoLeader);
        } else if !self.context.outage.can_serve() {
            self.context.metrics.failed(Status::Unavailable);
        }
    }

    /// Lets commands run again if the input that has just begun is no part of the failed pipeline.
    #[inline]
    pub(crate) fn end_failed_pipeline(&mut self) {
        let (replies, clock) = (&mut self.replies, &self.context.port.clock);
        if replies.pipeline.has_failed()
            && replies.is_drained()
            && replies.pipeline.end(clock.monotonic())
        {
            self.lane.mailbox().resume();
        }
    }

    /// Whether a command runs although an earlier one has failed.
    #[cold]
    pub(crate) fn passes_failure(&mut self, command: Option<&Command>) -> bool {
        let now = self.pass.now(&self.context);
        is_plain_read(command) && self.replies.pipeline.admits_read(now)
    }

    /// The failure of a command behind one that has failed. A client that does not pause is closed.
    pub(crate) fn behind_failure(&mut self) -> Failure {
        let now = self.pass.now(&self.context);
        if self.replies.pipeline.note_refusal(now) && !self.lane.replica().leadership.is_lost() {
            self.connection.client.quit();
        }
        let failure = Failure::unavailable(BEHIND);
        if self.context.outage.reconnects() {
            self.connection.stalled(failure)
        } else {
            failure
        }
    }

    /// Refuses a command behind a shard that has failed. One that `is_ordered` stops all later ones.
    pub(crate) fn refuse_behind_shard(&mut self, meta: &CommandMeta, is_ordered: bool) {
        if is_ordered {
            self.stop_pipeline(meta);
        }
        self.reject(meta, self.connection.stalled(Failure::unavailable(BEHIND)));
    }

    /// Refuses a command that has waited for its turn behind one that has failed.
    pub(crate) fn refuse_behind_failure(&mut self, mut meta: CommandMeta) {
        let failure = self.behind_failure();
        meta.is_major = false;
        self.reject(&meta, failure);
    }

    /// Every failure of a command ends here.
    #[cold]
    fn report(&mut self, meta: &CommandMeta, failure: Failure, result: CommandResult) {
        if let Some(popped) = self.replies.slots.undelivered_mut().remove(meta.slot) {
            popped.put_back(&self.context);
        }
        match (failure.effect, self.context.outage.reconnects()) {
            (Effect::Moved(target), _) => {
                let redirect = Next::then(move |own, meta| {
                    let (connection, order) = (&mut own.connection, &mut own.order);
                    own.relay
                        .redirect(connection, order, &own.replies, meta, target)
                });
                self.defer(meta, redirect);
            }
            (Effect::Unknown | Effect::Executed, false) if meta.is_relayed => {
                // A later write could pass it through another node of that shard.
                self.connection.client.quit();
                self.append_error(meta, failure, result);
            }
            (Effect::Unknown, false)
                if meta.kind == RequestKind::Write
                    && self.pass.facts(&self.context).slots.is_some()
                    && !self.connection.is_cluster() =>
            {
                // A later write could pass it in another shard.
                self.connection.client.quit();
                let now = self.pass.now(&self.context);
                self.replies.pipeline.fail(meta.slot, now, |_| false);
                self.append_error(meta, failure, result);
            }
            (Effect::Final, _) | (_, false) => self.append_error(meta, failure, result),
            (effect, true) => {
                // First, so that only the writes that were sent can overtake it.
                self.stop_pipeline(meta);
                // After CLIENT REPLY OFF, the client would not learn that its next commands are refused.
                let is_heard = self.replies.slots.is_on();
                if effect == Effect::NotExecuted && is_heard && !self.may_be_overtaken(meta) {
                    let stalled = self.connection.stalled(failure);
                    return self.append_error(meta, stalled, CommandResult::Refusal);
                }
                // Its slot stays open, or the client would take a later reply for this one.
                self.connection.client.quit();
                self.replies.slots.close_at(meta.slot);
                self.context.metrics.count_cause(failure.cause());
                self.finished(meta, CommandResult::Failure);
            }
        }
    }

    /// Times out all commands in flight, so that those that were not sent never are.
    fn stop_pipeline(&mut self, meta: &CommandMeta) {
        let now = self.pass.now(&self.context);
        let (pipeline, slots) = (&mut self.replies.pipeline, &self.replies.slots);
        let (is_first, is_last) = (!pipeline.has_failed(), |slot| slots.is_last(slot));
        // A shard that is down must not stop the reads of the others.
        let is_alone = meta.is_relayed && self.lane.in_flight_count() == 0;
        if is_alone && is_plain_read(meta.command) && pipeline.fail_read(meta.slot, now, is_last) {
            return;
        }
        pipeline.fail(meta.slot, now, is_last);
        if is_first {
            self.lane.mailbox().failed();
            self.lane.give_up(now);
            self.lane.expire(now);
        }
    }

    /// Whether a later write was executed, or may be. A write does not wait for the reply to a read,
    /// but the proposer refuses it with an earlier write.
    fn may_be_overtaken(&self, meta: &CommandMeta) -> bool {
        self.replies.pipeline.has_executed_after(meta.slot)
            || (meta.wait == Wait::Read
                && self
                    .lane
                    .submitted()
                    .any(|(_, write)| write.slot > meta.slot))
    }

    fn append_error(&mut self, meta: &CommandMeta, failure: Failure, result: CommandResult) {
        self.context.metrics.count_cause(failure.cause());
        self.context.statistics.count_error(&failure);
        let is_marked = self.connection.numbers.is_some()
            && (failure.is_in_doubt() || failure.cause().is_transient());
        self.append(meta, result, |out| {
            let start = out.len();
            Reply::from(failure).encode_into(meta.version, out);
            if is_marked {
                out[start] = PORT_ERROR;
            }
        });
    }

    /// Replies with what `encode` appends.
    #[inline]
    fn append(
        &mut self,
        meta: &CommandMeta,
        result: CommandResult,
        encode: impl FnOnce(&mut BytesMut),
    ) {
        self.replies
            .slots
            .answer(meta.slot, &mut self.replies.memory.output, encode);
        self.finished(meta, result);
    }

    fn finished(&mut self, meta: &CommandMeta, result: CommandResult) {
        // A read is executed within the pass, and may be slow.
        let now = if meta.wait == Wait::Read {
            self.context.port.clock.monotonic()
        } else {
            self.pass.now(&self.context)
        };
        self.replies.finished(&self.connection, meta, result, now);
    }
}

#[cold]
fn failure_in(meta: &CommandMeta, reply: &[u8]) -> Option<Failure> {
    if meta
        .command
        .is_some_and(|command| command.group == Group::Scripting)
    {
        Failure::of_script_reply(reply)
    } else {
        Failure::of_reply(reply)
    }
}
