//! Turns the results of commands into replies, metrics and slow log entries.

use std::error::Error;

use kelp_raft::{StateError, StateView};
use kelp_wire::{RespEncoder, Status};

use super::pass::Finished;
use super::{Mark, Session, Wait};
use crate::observe::CommandResult;
use crate::ports::connections::Answered;
use crate::ports::connections::lane::RequestOutcome;
use crate::ports::connections::mailbox::ServedRead;
use crate::ports::redis_port::answer::{self, Answer};
use crate::ports::redis_port::commands::COMMANDS;
use crate::ports::redis_port::read::{Access, ReadJob};
use crate::replica::proposer::outbox::WriteOutcome;

const BROKEN_READ: &str = "ERR this node cannot read its storage; try another node";

impl Session {
    /// Replies to all commands that the lane has completed.
    pub(super) fn reply_finished(&mut self) {
        while let Some((mark, completed)) = self.lane.next_outcome() {
            match (completed, mark.wait) {
                (RequestOutcome::Written(outcome), Wait::Flush) => {
                    self.continue_flush(mark, &outcome);
                }
                (RequestOutcome::Written(outcome), Wait::Deletion) => {
                    self.continue_delete(mark, &outcome);
                }
                (RequestOutcome::Written(outcome), Wait::Write(answer)) => {
                    self.written(mark, answer, &outcome);
                }
                (RequestOutcome::Served(result), Wait::Cursor) => self.continue_scan(mark, result),
                (RequestOutcome::Served(result), Wait::Config) => {
                    self.is_configuring = false;
                    self.served(mark, result);
                }
                (RequestOutcome::Served(result), _) => self.served(mark, result),
                (RequestOutcome::Refused(refusal), wait) => {
                    let text = answer::lane_text(refusal, &self.context.port);
                    match wait {
                        Wait::Flush => self.end_flush(mark, Some(&text)),
                        Wait::Deletion => self.give_up_deleting(mark, &text),
                        _ => self.error(mark, &text),
                    }
                }
                (RequestOutcome::Written(_), Wait::Read | Wait::Cursor | Wait::Config) => {
                    unreachable!("a write waits for its outcome")
                }
            }
        }
    }

    fn written(&mut self, mark: Mark, answer: Answer, outcome: &WriteOutcome) {
        let result = self
            .slots
            .answer(mark.slot, &mut self.memory_use.output, |out| {
                let encoder = &mut RespEncoder::new(out, mark.version);
                Some(answer::write_outcome(
                    encoder,
                    answer,
                    outcome,
                    &self.context.port,
                ))
            });
        self.finished(mark, result.unwrap_or(CommandResult::Refusal));
    }

    /// Answers from memory, or sends the read to the disk.
    pub(super) fn serve(&mut self, mark: Mark, job: ReadJob, view: StateView) {
        let mut failure = None;
        let output = &mut self.memory_use.output;
        let served = self.slots.answer(mark.slot, output, |out| {
            let served = job.serve(&view, Access::Memory, out);
            served.unwrap_or_else(|error| {
                failure = Some(error);
                None
            })
        });
        match (served, failure) {
            (Some(status), _) => self.finished(mark, result_of(status)),
            (None, Some(error)) => self.served(mark, Err(error)),
            (None, None) => self.lane.read_from_disk(mark, move |reply| {
                let status = job.serve(&view, Access::Disk, reply)?;
                Ok(status.expect("nothing is out of reach at the disk"))
            }),
        }
    }

    fn served(&mut self, mark: Mark, result: Result<ServedRead, StateError>) {
        match result {
            Ok(ServedRead { status, reply }) => {
                let output = &mut self.memory_use.output;
                self.slots.answer_with(mark.slot, output, reply);
                self.finished(mark, result_of(status));
            }
            Err(error) => {
                let error: &(dyn Error + 'static) = &error;
                tracing::error!(error, "a read failed in the storage engine");
                self.error(mark, BROKEN_READ);
            }
        }
    }

    /// Replies with a success.
    pub(super) fn reply(&mut self, mark: Mark, encode: impl FnOnce(&mut RespEncoder<'_>)) {
        self.encode(mark, |encoder| {
            encode(encoder);
            CommandResult::Success
        });
    }

    /// Replies to a command that was executed in part, or may have been.
    pub(super) fn failure(&mut self, mark: Mark, text: &str) {
        self.encode(mark, |encoder| {
            encoder.error(text);
            CommandResult::Failure
        });
    }

    /// Replies to a command that was not executed.
    pub(super) fn error(&mut self, mark: Mark, text: &str) {
        self.encode(mark, |encoder| {
            encoder.error(text);
            CommandResult::Refusal
        });
    }

    /// Replies with what `encode` appends.
    fn encode(&mut self, mark: Mark, encode: impl FnOnce(&mut RespEncoder<'_>) -> CommandResult) {
        let output = &mut self.memory_use.output;
        let result = self.slots.answer(mark.slot, output, |out| {
            Some(encode(&mut RespEncoder::new(out, mark.version)))
        });
        self.finished(mark, result.unwrap_or(CommandResult::Refusal));
    }

    /// Queues the closing message after the pending replies.
    pub(super) fn closing_message(&mut self, text: &str) {
        let slot = self.slots.open();
        let (version, output) = (self.version, &mut self.memory_use.output);
        self.slots.answer(slot, output, |out| {
            RespEncoder::new(out, version).error(text);
            Some(())
        });
        self.memory_use.waiting_bytes = self.slots.bytes();
        self.context.metrics.failed();
    }

    fn finished(&mut self, mark: Mark, result: CommandResult) {
        self.memory_use.in_flight_bytes -= mark.bytes;
        self.memory_use.waiting_bytes = self.slots.bytes();
        // A read is executed within the pass, and may be slow.
        let now = if mark.wait == Wait::Read {
            self.context.port.clock.monotonic()
        } else {
            self.now()
        };
        self.reply_clock.replied(self.slots.next_reply(), now);
        let elapsed = now.saturating_duration_since(mark.started);
        let Mark {
            command, started, ..
        } = mark;
        self.count(Finished {
            command,
            result,
            started,
        });
        let spec = COMMANDS.get(mark.command);
        let request = Answered {
            operation: spec.map_or("unknown", |spec| spec.name),
            status: match result {
                CommandResult::Success => "ok",
                CommandResult::Failure | CommandResult::Refusal => "error",
            },
            bytes: mark.bytes,
            key: mark.key,
            caller: &self.client.caller,
            took: elapsed,
            is_major: mark.is_major,
        };
        self.context.port.slow_log.note(request, now);
    }
}

fn result_of(status: Status) -> CommandResult {
    match status {
        Status::Ok => CommandResult::Success,
        _ => CommandResult::Failure,
    }
}
