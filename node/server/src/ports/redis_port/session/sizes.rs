//! The size limits of commands, and the refusal of a command that is too large to be parsed.
//!
//! Such a command is dropped as it arrives and then gets an error, so its connection stays usable.
//! RESTORE has limits of its own, because it must take each reply of DUMP.

use kelp_redis::command::{Command, Staging};
use kelp_wire::{RespError, RespLimits, RespParser, RespSkipper, RespStep};

use super::UNAUTHENTICATED_BYTES_MAX;
use super::dispatch::reject;
use super::guard::refuse_malformed;
use crate::access::{RightsCheck, Verdict};
use crate::ports::connections::connection::{Flow, Frame};
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::answer::value_too_large;
use crate::ports::redis_port::arguments::Arguments;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::scheduler::Scheduler;

type Step<'a> = Result<RespStep<'a>, RespError>;

/// More than RESTORE has with all options. A long one is parsed from its start for each of them.
const RESTORE_ARGUMENT_COUNT_MAX: usize = 16;

/// A command that is being dropped.
pub(crate) struct Oversized {
    skipper: RespSkipper,
    /// Its error, which names the limit.
    failure: Failure,
}

/// Whether the command may be well formed, and is over a limit of the parser or of this node.
#[inline]
pub(crate) fn is_oversized(context: &RedisContext, step: &Step<'_>) -> bool {
    match step {
        Ok(RespStep::Command { .. }) => false,
        Ok(RespStep::Incomplete { needed }) => {
            *needed > UNAUTHENTICATED_BYTES_MAX && *needed > request_bytes_max(context)
        }
        Err(error) => matches!(
            error,
            RespError::ArgumentCount | RespError::BulkLength | RespError::CommandTooLong { .. }
        ),
    }
}

/// Starts to drop the command at the start of `input`, if its client may send commands.
///
/// `Err`: it is a complete RESTORE, and must be parsed again with these limits.
pub(crate) fn begin_oversized(
    scheduler: &mut Scheduler,
    dropped: &mut Option<Box<Oversized>>,
    step: &Step<'_>,
    input: &[u8],
) -> Result<Frame, RespLimits> {
    let (connection, replies) = (&mut scheduler.connection, &mut scheduler.replies);
    if let Err(error) = RespSkipper::default().skip(input) {
        return Ok(refuse_malformed(connection, replies, error));
    }
    if !connection.login.is_complete() {
        let verdict = connection.login.gate.decide(|_| Ok(RightsCheck::Repeated));
        match (verdict, step) {
            (Verdict::Allowed, _) => {}
            (Verdict::Later, _) => return Ok(Frame::Later),
            (Verdict::Refused(_), Err(error)) => {
                return Ok(refuse_malformed(connection, replies, *error));
            }
            (Verdict::Refused(_), Ok(_)) => {
                return Ok(refuse_long_command(connection, replies, input.len() + 1));
            }
        }
    }
    let failure = match step {
        Err(RespError::BulkLength) if is_restore(input) => {
            let bytes_max = connection.context.port.budget.plan().restore_bytes_max();
            let limits = RespLimits {
                argument_count_max: RESTORE_ARGUMENT_COUNT_MAX,
                bulk_bytes_max: bytes_max,
                command_bytes_max: bytes_max,
                ..RespLimits::LARGE
            };
            match RespParser::new(limits).parse(input) {
                Ok(RespStep::Command { .. }) => return Err(limits),
                Ok(RespStep::Incomplete { needed }) if needed <= bytes_max => {
                    return Ok(Frame::Incomplete { needed });
                }
                Err(RespError::ArgumentCount) => kelp_redis::Error::syntax().into(),
                _ => Failure::new(format!(
                    "ERR RESTORE has at most {bytes_max} bytes on this node"
                )),
            }
        }
        Err(RespError::BulkLength) => value_too_large(),
        Err(RespError::ArgumentCount) => {
            let count_max = RespLimits::LARGE.argument_count_max;
            Failure::new(format!("ERR a command has at most {count_max} arguments"))
        }
        _ => {
            let bytes_max = request_bytes_max(&connection.context);
            Failure::new(format!(
                "ERR a command has at most {bytes_max} bytes on this node"
            ))
        }
    };
    let skipper = RespSkipper::default();
    *dropped = Some(Box::new(Oversized { skipper, failure }));
    Ok(skip_oversized(scheduler, dropped, input))
}

/// `input` is the start of a well-formed array: its count, the length of the name, and the name.
fn is_restore(input: &[u8]) -> bool {
    let mut lines = input.split(|byte| *byte == b'\n').skip(1);
    lines.next() == Some(b"$7\r")
        && (lines.next().and_then(|line| Command::find(line.get(..7)?)))
            .is_some_and(|command| command.staging() == Some(Staging::Payload))
}

/// Drops what has arrived of the command, and refuses it at its end.
pub(crate) fn skip_oversized(
    scheduler: &mut Scheduler,
    dropped: &mut Option<Box<Oversized>>,
    input: &[u8],
) -> Frame {
    let oversized = dropped.as_mut().expect("a command is being dropped");
    let bytes = match oversized.skipper.skip(input) {
        Ok(0) => {
            return Frame::Incomplete {
                needed: input.len() + 1,
            };
        }
        Ok(bytes) => bytes,
        Err(error) => {
            return refuse_malformed(&scheduler.connection, &mut scheduler.replies, error);
        }
    };
    if let Some(ended) = dropped.take_if(|it| it.skipper.is_done()) {
        Arguments::of_words(Vec::new(), |none| {
            reject(scheduler, None, none.sent, 0, ended.failure);
        });
    }
    let flow = Flow::Continue;
    Frame::Taken { bytes, flow }
}

fn request_bytes_max(context: &RedisContext) -> usize {
    context.port.budget.plan().request_bytes_max()
}

/// Closes a connection without a user whose command is too long for that. It has one after all
/// if this node's table was outdated.
pub(crate) fn refuse_long_command(
    connection: &mut Connection,
    replies: &mut Replies,
    needed: usize,
) -> Frame {
    match connection.login.gate.decide(|_| Ok(RightsCheck::Repeated)) {
        Verdict::Allowed => Frame::Incomplete { needed },
        Verdict::Later => Frame::Later,
        Verdict::Refused(_) => {
            replies.closing_message(
                &connection.context,
                Failure::of("ERR Protocol error: unauthenticated bulk length"),
            );
            Frame::Broken
        }
    }
}
