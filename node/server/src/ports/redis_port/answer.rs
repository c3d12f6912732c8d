//! Encodes write outcomes as Redis replies and errors.
//!
//! `CLUSTERDOWN` and `TRYAGAIN` mean that the write was not executed; `INDOUBT` that it may be.

use kelp_raft::{CommandReply, ReplyStatus, value_bytes_max};
use kelp_redis::Error;
use kelp_wire::RespEncoder;

use crate::access;
use crate::observe::CommandResult;
use crate::ports::connections::PortContext;
use crate::ports::connections::lane::LaneRefusal;
use crate::replica::proposer::outbox::{WriteOutcome, WriteRefusal};

pub(super) const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";
pub(super) const BROKEN_READ: &str = "ERR this node cannot read its storage; try another node";
pub(super) const FULL: &str = "ERR max number of clients reached";
pub(super) const NO_LOGIN: &str = "NOAUTH Authentication required.";
pub(super) const SYNTAX: &str = "ERR syntax error";

/// The reply format of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// `OK`.
    Ok,
    /// `OK`, or null if the condition did not hold.
    OkOrNull,
    /// 1, or 0 if the condition did not hold.
    OneOrZero,
    /// How many of the `keys` were deleted.
    Deleted { keys: usize },
    /// The resulting value or length.
    Number,
}

/// Appends the reply to a write.
pub(super) fn write_outcome(
    encoder: &mut RespEncoder<'_>,
    answer: Answer,
    outcome: &WriteOutcome,
    port: &PortContext,
) -> CommandResult {
    let Some(text) = error_text(answer, outcome, port) else {
        match outcome {
            WriteOutcome::Done { reply, .. } => done(encoder, answer, reply),
            _ => encoder.simple("OK"),
        }
        return CommandResult::Success;
    };
    encoder.error(&text);
    match outcome {
        WriteOutcome::NotExecuted(_) => CommandResult::Refusal,
        _ => CommandResult::Failure,
    }
}

/// The error that [`write_outcome`] appends, if it appends one.
#[inline]
pub(super) fn error_text(
    answer: Answer,
    outcome: &WriteOutcome,
    port: &PortContext,
) -> Option<String> {
    match outcome {
        WriteOutcome::Done { reply, .. } if reply.status == ReplyStatus::ValueTooLarge => {
            Some(too_large_text(port.replica.raft.features()))
        }
        WriteOutcome::Done { reply, .. } => refusal_text(reply),
        WriteOutcome::Executed if answer == Answer::Ok => None,
        other => Some(outcome_text(other, port)),
    }
}

/// The error for a write without a reply from the state machine.
pub(super) fn outcome_text(outcome: &WriteOutcome, port: &PortContext) -> String {
    let text = match outcome {
        WriteOutcome::NotExecuted(WriteRefusal::NoLeader) => return leaderless_text(port),
        WriteOutcome::NotExecuted(WriteRefusal::Overloaded) => {
            "TRYAGAIN this node has too many writes without an answer; not executed"
        }
        WriteOutcome::NotExecuted(WriteRefusal::DeadlinePassed) => {
            "TRYAGAIN deadline passed before any leader took the write; not executed"
        }
        WriteOutcome::Executed | WriteOutcome::Done { .. } => {
            "INDOUBT the write was executed, but its reply is no longer known"
        }
        WriteOutcome::Unknown => {
            "INDOUBT deadline passed after the write was handed to the leader; \
             it may or may not be executed"
        }
    };
    text.to_owned()
}

/// The error for a request that the lane refused.
pub(super) fn lane_text(refusal: LaneRefusal, port: &PortContext) -> String {
    match refusal {
        LaneRefusal::Leaderless => leaderless_text(port),
        refusal => format!("TRYAGAIN {}", refusal.text()),
    }
}

/// The error for a login or a command of `user` that access control has refused.
pub(super) fn refusal_error(refusal: &access::AccessRefusal, user: &str) -> Error {
    match refusal {
        access::AccessRefusal::NoLogin => Error::of(NO_LOGIN),
        access::AccessRefusal::WrongLogin => {
            Error::of("WRONGPASS invalid username-password pair or user is disabled.")
        }
        access::AccessRefusal::Denied(denial) => denial.error(user),
        temporary => Error::new(format!("TRYAGAIN {}", temporary.text(user))),
    }
}

fn leaderless_text(port: &PortContext) -> String {
    format!("CLUSTERDOWN {}", port.view.hints().no_leader_text)
}

/// The error text, if the state machine's reply is an error.
pub(super) fn refusal_text(reply: &CommandReply) -> Option<String> {
    let text = match reply.status {
        ReplyStatus::Ok | ReplyStatus::NotFound | ReplyStatus::ConditionFalse => return None,
        ReplyStatus::ExecutedForgotten => {
            "INDOUBT the write was executed, but its reply is no longer known"
        }
        ReplyStatus::WrongType => {
            "WRONGTYPE Operation against a key holding the wrong kind of value"
        }
        ReplyStatus::NotANumber => NOT_AN_INTEGER,
        ReplyStatus::OutOfRange => "ERR increment or decrement would overflow",
        ReplyStatus::TryAgain => {
            "TRYAGAIN the log entry reached its work limit; not executed, send it again"
        }
        ReplyStatus::KeyEmpty => "ERR the key is empty",
        ReplyStatus::KeyTooLong => "ERR the key is too long",
        ReplyStatus::ValueTooLarge => "ERR string exceeds maximum allowed size",
        ReplyStatus::Forbidden => "NOPERM this user may not do that",
        ReplyStatus::CrossSlot | ReplyStatus::Moved => &String::from_utf8_lossy(&reply.value),
        status => return Some(format!("ERR refused: {status:?}")),
    };
    Some(text.to_owned())
}

pub(super) fn too_large_text(features: u32) -> String {
    let bytes_max = value_bytes_max(features);
    format!("ERR string exceeds maximum allowed size ({bytes_max} bytes)")
}

fn done(encoder: &mut RespEncoder<'_>, answer: Answer, reply: &CommandReply) {
    let executed = reply.status == ReplyStatus::Ok;
    match answer {
        Answer::Ok => encoder.simple("OK"),
        Answer::OkOrNull if executed => encoder.simple("OK"),
        Answer::OkOrNull => encoder.null(),
        Answer::OneOrZero => encoder.count(usize::from(executed)),
        Answer::Deleted { keys } => {
            let missing = reply.value.iter().filter(|status| **status != 0).count();
            encoder.count(if executed { keys - missing } else { 0 });
        }
        Answer::Number => encoder.integer(number(&reply.value)),
    }
}

/// A number that the state machine wrote in decimal digits.
fn number(text: &[u8]) -> i64 {
    let text = std::str::from_utf8(text).unwrap_or_default();
    text.parse().unwrap_or_default()
}
