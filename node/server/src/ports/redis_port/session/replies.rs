//! Turns the results of commands into replies, metrics and slow log entries.

use bytes::BytesMut;
use kelp_redis::command::Group;
use kelp_redis::{Error, Reply, Result};
use kelp_wire::{RespEncoder, RespLimits};

use super::recorder::Finished;
use super::{Mark, Session, Wait};
use crate::observe::{CommandResult, RequestKind};
use crate::ports::connections::disk_read::Shortage;
use crate::ports::connections::lane::RequestOutcome;
use crate::ports::connections::{Answered, SMALL_REPLY_BYTES};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::answer::{self, Answer};
use crate::ports::redis_port::causes;
use crate::ports::redis_port::long_trial::shortage_error;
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
                    let text = answer::lane_text(refusal, &self.context.port);
                    self.pops.waiting.remove(&mark.slot);
                    match wait {
                        Wait::Chunk => self.refuse_chunk(mark, &text),
                        _ => self.error(mark, &text),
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
        if let Some(text) = answer::error_text(answer, outcome, &self.context.port)
            && self.replaces_error(mark, text.as_bytes())
        {
            return;
        }
        self.append(mark, |out, context| {
            answer::write_outcome(
                &mut RespEncoder::new(out, mark.version),
                answer,
                outcome,
                &context.port,
            )
        });
    }

    /// Replies to a command that was executed.
    pub(super) fn answer(&mut self, mark: Mark, result: Result<Reply>) {
        if let Err(Error::Reply(text)) = &result
            && self.replaces_error(mark, text)
        {
            return;
        }
        let (reply, result) = match result {
            Ok(reply) => (reply, CommandResult::Success),
            Err(error) => (error.into(), CommandResult::Failure),
        };
        self.append(mark, |out, _| {
            reply.encode_into(mark.version, out);
            result
        });
    }

    /// Like `answer`, with a short reply that is already encoded.
    pub(super) fn answer_copy(&mut self, mark: Mark, reply: &[u8]) {
        // A script can return any error, and was executed all the same.
        if let [b'-', text @ ..] = reply
            && mark
                .command
                .is_none_or(|command| command.group != Group::Scripting)
            && self.replaces_error(mark, text)
        {
            return;
        }
        self.append(mark, |out, _| {
            out.extend_from_slice(reply);
            CommandResult::Success
        });
    }

    /// Like `answer_copy`, for a reply that may be long.
    pub(super) fn answer_encoded(&mut self, mark: Mark, reply: BytesMut) {
        let unsent = self.memory_use.output.len() + self.replies.bytes() + reply.len();
        if reply.len() > SHORT_REPLY_BYTES
            && unsent > SMALL_REPLY_BYTES
            && self.memory_use.is_overflowing()
        {
            self.memory_use.note_refusal();
            let text =
                "INDOUBT the command was executed, but this node has no memory for its reply";
            return self.answer(mark, Err(Error::of(text)));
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
            self.refuse(mark, shortage_error(Shortage::Busy));
        }
    }

    /// Replies to a command that was not executed.
    pub(super) fn refuse(&mut self, mark: Mark, error: Error) {
        if let Error::Reply(text) = &error
            && self.replaces_error(mark, text)
        {
            return;
        }
        self.append(mark, |out, _| {
            Reply::from(error).encode_into(mark.version, out);
            CommandResult::Refusal
        });
    }

    /// Like `refuse`, with the text.
    pub(super) fn error(&mut self, mark: Mark, text: &str) {
        self.refuse(mark, Error::new(text.to_owned()));
    }

    /// Replies with what `encode` appends. An error is never counted as a success.
    fn append(
        &mut self,
        mark: Mark,
        encode: impl FnOnce(&mut BytesMut, &RedisContext) -> CommandResult,
    ) {
        let result = self
            .replies
            .answer(mark.slot, &mut self.memory_use.output, |out| {
                let start = out.len();
                let result = encode(out, &self.context);
                let is_error = self.context.statistics.count_error(&out[start..]);
                if is_error {
                    // An error that the node has not made is the command's own reply.
                    let is_of_script = result == CommandResult::Success
                        && mark
                            .command
                            .is_some_and(|command| command.group == Group::Scripting);
                    let cause = causes::cause(&out[start..], is_of_script);
                    self.context.metrics.count_cause(cause);
                }
                Some(if is_error && result == CommandResult::Success {
                    CommandResult::Failure
                } else {
                    result
                })
            });
        self.finished(mark, result.unwrap_or(CommandResult::Refusal));
    }

    /// Queues the closing message after the pending replies.
    pub(super) fn closing_message(&mut self, text: &str) {
        let slot = self.replies.open();
        let (version, output) = (self.version, &mut self.memory_use.output);
        self.replies.answer(slot, output, |out| {
            RespEncoder::new(out, version).error(text);
            Some(())
        });
        self.memory_use.waiting_bytes = self.replies.bytes();
        self.context
            .metrics
            .failed(causes::cause(text.as_bytes(), false));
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
