//! The size limits of commands, and the refusal of a command that is too large to be parsed.
//!
//! Such a command is dropped as it arrives and then gets an error, so its connection stays usable.

use kelp_raft::{COMMAND_BYTES_MAX, VALUE_BYTES_MAX, command_bytes_max};
use kelp_wire::{RespError, RespLimits, RespParser, RespSkipper, RespStep};

use super::{Mark, STATE_BYTES_FREE, Session, UNAUTHENTICATED_BYTES_MAX};
use crate::access::{RightsCheck, Verdict};
use crate::ports::connections::connection::{Flow, Frame, ProtocolSession};
use crate::ports::failure::Failure;
use crate::ports::redis_port::answer::value_too_large;
use crate::ports::redis_port::execute::request_too_large;
use crate::ports::redis_port::state::Queued;

type Step<'a> = Result<RespStep<'a>, RespError>;

/// A command that is being dropped.
pub(super) struct Oversized {
    skipper: RespSkipper,
    /// Its error, which names the limit.
    failure: Failure,
}

impl Session {
    /// The feature version of the cluster, which decides the limits.
    pub(super) fn features(&self) -> u32 {
        self.lane.replica().raft.features()
    }

    /// Whether the command may be well formed, and is over a limit of the parser or of this node.
    pub(super) fn is_oversized(&self, step: &Step<'_>) -> bool {
        match step {
            Ok(RespStep::Command { .. }) => false,
            Ok(RespStep::Incomplete { needed }) => {
                *needed > UNAUTHENTICATED_BYTES_MAX && *needed > self.request_bytes_max()
            }
            Err(error) => matches!(
                error,
                RespError::ArgumentCount | RespError::BulkLength | RespError::CommandTooLong { .. }
            ),
        }
    }

    /// Starts to drop the command at the start of `input`, if its client may send commands.
    pub(super) fn begin_oversized(&mut self, step: &Step<'_>, input: &[u8]) -> Frame {
        if let Err(error) = RespSkipper::default().skip(input) {
            return self.refuse_malformed(error);
        }
        if !self.is_greeted() {
            match (self.login.gate.decide(|_| Ok(RightsCheck::Repeated)), step) {
                (Verdict::Allowed, _) => {}
                (Verdict::Later, _) => return Frame::Later,
                (Verdict::Refused(_), Err(error)) => return self.refuse_malformed(*error),
                (Verdict::Refused(_), Ok(_)) => return self.refuse_long_command(input.len() + 1),
            }
        }
        let failure = match step {
            Err(RespError::BulkLength) => value_too_large(self.features()),
            Err(RespError::ArgumentCount) => {
                let count_max = RespLimits::LARGE.argument_count_max;
                Failure::new(format!("ERR a command has at most {count_max} arguments"))
            }
            _ => {
                let bytes_max = self.request_bytes_max();
                Failure::new(format!(
                    "ERR a command has at most {bytes_max} bytes on this node"
                ))
            }
        };
        let skipper = RespSkipper::default();
        self.oversized = Some(Box::new(Oversized { skipper, failure }));
        self.skip_oversized(input)
    }

    /// Drops what has arrived of the command, and refuses it at its end.
    pub(super) fn skip_oversized(&mut self, input: &[u8]) -> Frame {
        let oversized = self.oversized.as_mut().expect("a command is being dropped");
        let bytes = match oversized.skipper.skip(input) {
            Ok(0) => {
                return Frame::Incomplete {
                    needed: input.len() + 1,
                };
            }
            Ok(bytes) => bytes,
            Err(error) => return self.refuse_malformed(error),
        };
        if let Some(ended) = self.oversized.take_if(|it| it.skipper.is_done()) {
            let mut parser = RespParser::new(RespLimits::LARGE);
            let Ok(RespStep::Command { arguments, .. }) = parser.parse(b"*0\r\n") else {
                unreachable!("an empty array is a command without arguments")
            };
            let mark = self.open(None, arguments, 0);
            self.reject(mark, ended.failure);
        }
        let flow = Flow::Continue;
        Frame::Taken { bytes, flow }
    }

    /// The error for a write that makes the open transaction too long for the log.
    pub(super) fn long_transaction_error(&self, next: &Queued) -> Option<Failure> {
        let queued = self.transaction.queued().iter().chain([next]);
        let is_over = || argument_bytes(queued) > command_bytes_max(self.features());
        (next.command.may_write() && is_over()).then(|| request_too_large(self.features()))
    }

    /// Counts the commands of a long transaction towards the memory of its EXEC.
    pub(super) fn hold_until_answered(&mut self, mark: &mut Mark, queue: &[Queued]) {
        let bytes = argument_bytes(queue.iter());
        if bytes > STATE_BYTES_FREE {
            mark.held_bytes += bytes;
            self.memory_use.in_flight_bytes += bytes;
        }
    }

    fn request_bytes_max(&self) -> usize {
        self.context.port.budget.plan().request_bytes_max()
    }
}

/// Whether a write with these arguments is over the limits below feature version 12.
pub(super) fn needs_large_sizes<'a>(mut arguments: impl Iterator<Item = &'a [u8]>) -> bool {
    let mut sum = 0;
    arguments.any(|argument| {
        sum += argument.len();
        argument.len() > VALUE_BYTES_MAX || sum > COMMAND_BYTES_MAX
    })
}

fn argument_bytes<'a>(queued: impl Iterator<Item = &'a Queued>) -> usize {
    let arguments = queued.flat_map(|queued| &queued.arguments);
    arguments.map(bytes::Bytes::len).sum()
}
