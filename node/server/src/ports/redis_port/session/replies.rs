//! Turns the results of commands into replies, metrics and slow log entries.

use bytes::BytesMut;
use kelp_redis::Reply;
use kelp_redis::command::Group;
use kelp_wire::{RespEncoder, RespLimits};

use super::recorder::Finished;
use super::{Mark, Session, Wait};
use crate::observe::{CommandResult, RequestKind};
use crate::ports::connections::disk_read::Shortage;
use crate::ports::connections::lane::RequestOutcome;
use crate::ports::connections::{Answered, SMALL_REPLY_BYTES};
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::answer::{Answer, lane_failure, put_outcome, write_failure};
use crate::ports::redis_port::long_trial::shortage_failure;
use crate::replica::proposer::outbox::WriteOutcome;

/// A reply up to this size is refused only beyond the hard limit: enough for the largest string.
const USUAL_REPLY_BYTES: usize = RespLimits::LARGE.bulk_bytes_max;
/// A reply up to this size is always kept. All commands in flight then have at most 4 MiB.
const SHORT_REPLY_BYTES: usize = 1 << 10;

impl Session {
    /// Replies to all commands that the lane has completed.
    pub(super) fn reply_finished(&mut self) {
        while let Some((mark, completed)) = self.lane.next_outcome() {
            if let RequestOutcome::Written(WriteOutcome::Done { reply, .. }) = &completed {
                self.recipient.tracking.note_own_write(reply.revision);
                self.pipeline.note_executed(mark.slot);
            }
            let mark = match mark.kind {
                RequestKind::Wait => self.tried(mark, &completed),
                _ => Some(mark),
            };
            let Some(mark) = mark else { continue };
            match (completed, mark.wait) {
                (RequestOutcome::Written(outcome), Wait::Chunk) => {
                    self.continue_delete(mark, &outcome);
                }
                (RequestOutcome::Written(outcome), Wait::Write(answer)) => {
                    self.written(mark, answer, &outcome);
                }
                (RequestOutcome::Written(outcome), Wait::Request) => self.proposed(mark, outcome),
                (RequestOutcome::Written(outcome), Wait::Pop) => self.popped(mark, outcome),
                (RequestOutcome::Served(result), _) => self.served(mark, result),
                (RequestOutcome::Refused(refusal), wait) => {
                    let failure = lane_failure(refusal, &self.context.port);
                    self.pops.waiting.remove(&mark.slot);
                    match wait {
                        Wait::Chunk => self.refuse_chunk(mark, failure),
                        _ => self.refuse(mark, failure),
                    }
                }
                (RequestOutcome::Written(_), Wait::Read | Wait::SecondRead) => {
                    unreachable!("a write waits for its outcome")
                }
            }
            // Now, so that the next reply goes straight to the output.
            self.run_trailing();
        }
    }

    pub(super) fn written(&mut self, mark: Mark, answer: Answer, outcome: &WriteOutcome) {
        match (write_failure(answer, outcome, &self.context.port), outcome) {
            (Some(failure), WriteOutcome::NotExecuted(_)) => self.refuse(mark, failure),
            (Some(failure), _) => self.fail(mark, failure),
            (None, _) => self.append(mark, CommandResult::Success, |out| {
                put_outcome(&mut RespEncoder::new(out, mark.version), answer, outcome);
            }),
        }
    }

    /// Replies to a command that was executed.
    pub(super) fn answer(&mut self, mark: Mark, result: Result<Reply>) {
        match result {
            Ok(reply @ Reply::Error(_)) => self.answer_copy(mark, &reply.encode(mark.version)),
            Ok(reply) => self.append(mark, CommandResult::Success, |out| {
                reply.encode_into(mark.version, out);
            }),
            Err(failure) => self.fail(mark, failure),
        }
    }

    /// Like `answer`, with a short reply that is already encoded.
    pub(super) fn answer_copy(&mut self, mark: Mark, reply: &[u8]) {
        if reply.starts_with(b"-")
            && let Some(failure) = failure_in(mark, reply)
        {
            return self.fail(mark, failure);
        }
        self.append(mark, CommandResult::Success, |out| {
            out.extend_from_slice(reply);
        });
    }

    /// Like `answer_encoded`, for work that can fail.
    pub(super) fn answer_work(&mut self, mark: Mark, result: Result<BytesMut>) {
        match result {
            Ok(reply) => self.answer_encoded(mark, reply),
            Err(failure) => self.fail(mark, failure),
        }
    }

    /// Like `answer_copy`, for a reply that may be long.
    pub(super) fn answer_encoded(&mut self, mark: Mark, reply: BytesMut) {
        let unsent = self.memory_use.output.len() + self.replies.bytes() + reply.len();
        if reply.len() > SHORT_REPLY_BYTES
            && unsent > SMALL_REPLY_BYTES
            && self.memory_use.is_overflowing()
        {
            self.memory_use.note_refusal();
            let text = "the command was executed, but this node has no memory for its reply";
            return self.fail(mark, Failure::executed(text));
        }
        self.answer_reserved(mark, reply);
    }

    /// Like `answer_copy`, for a reply whose memory was reserved.
    pub(super) fn answer_reserved(&mut self, mark: Mark, reply: BytesMut) {
        if reply.starts_with(b"-") {
            return self.answer_copy(mark, &reply);
        }
        self.replies
            .answer_with(mark.slot, &mut self.memory_use.output, reply);
        self.finished(mark, CommandResult::Success);
    }

    /// Like `answer_encoded`, for a command that has changed nothing and can still be refused.
    pub(super) fn answer_read(&mut self, mark: Mark, reply: BytesMut) {
        let is_short = reply.len() <= USUAL_REPLY_BYTES || self.memory_use.has_budget();
        if is_short && reply.len() <= self.memory_use.reply_bytes_free() {
            self.answer_reserved(mark, reply);
        } else {
            self.memory_use.note_refusal();
            self.refuse(mark, shortage_failure(Shortage::Busy));
        }
    }

    /// Replies to a command that was not executed.
    pub(super) fn refuse(&mut self, mark: Mark, failure: Failure) {
        self.report(mark, failure, CommandResult::Refusal);
    }

    /// Replies to a command that has started.
    pub(super) fn fail(&mut self, mark: Mark, failure: Failure) {
        self.report(mark, failure, CommandResult::Failure);
    }

    fn report(&mut self, mark: Mark, failure: Failure, result: CommandResult) {
        if self.replaces_error(mark, &failure) {
            return;
        }
        self.context.metrics.count_cause(failure.cause());
        self.context.statistics.count_error(&failure);
        self.append(mark, result, |out| {
            Reply::from(failure).encode_into(mark.version, out);
        });
    }

    /// Replies with what `encode` appends.
    fn append(&mut self, mark: Mark, result: CommandResult, encode: impl FnOnce(&mut BytesMut)) {
        self.replies
            .answer(mark.slot, &mut self.memory_use.output, |out| {
                encode(out);
                Some(())
            });
        self.finished(mark, result);
    }

    /// Queues the closing message after the pending replies.
    pub(super) fn closing_message(&mut self, failure: &Failure) {
        let slot = self.replies.open();
        let (version, output) = (self.version, &mut self.memory_use.output);
        self.replies.answer(slot, output, |out| {
            RespEncoder::new(out, version).error(&failure.to_string());
            Some(())
        });
        self.memory_use.waiting_bytes = self.replies.bytes();
        self.context.metrics.failed(failure.cause());
    }

    pub(super) fn finished(&mut self, mark: Mark, result: CommandResult) {
        self.memory_use.in_flight_bytes -= mark.held_bytes;
        self.memory_use.waiting_bytes = self.replies.bytes();
        // A read is executed within the pass, and may be slow.
        let now = if mark.wait == Wait::Read {
            self.context.port.clock.monotonic()
        } else {
            self.now()
        };
        self.reply_clock.replied(self.replies.next_reply(), now);
        let elapsed = now.saturating_duration_since(mark.started);
        let Mark {
            command, started, ..
        } = mark;
        let finished = Finished {
            command: command.map(|command| command.index),
            kind: mark.kind,
            result,
            started,
        };
        let (recorder, caller) = (&mut self.recorder, &self.login.caller);
        recorder.count(&self.context, finished);
        recorder.note_if_slow(&self.context, &self.client, caller, &mark, elapsed);
        // An answered command is not repeated.
        drop(self.replies.take_repeatable(mark.slot));
        let request = Answered {
            operation: command.map_or("unknown", |command| command.name),
            status: match result {
                CommandResult::Success => "ok",
                CommandResult::Failure | CommandResult::Refusal => "error",
            },
            bytes: mark.bytes,
            key: mark.key,
            caller: &self.login.caller,
            took: elapsed,
            is_major: mark.is_major,
        };
        self.context.port.slow_log.note(request, now);
    }
}

#[cold]
fn failure_in(mark: Mark, reply: &[u8]) -> Option<Failure> {
    if mark
        .command
        .is_some_and(|command| command.group == Group::Scripting)
    {
        Failure::of_script_reply(reply)
    } else {
        Failure::of_reply(reply)
    }
}
