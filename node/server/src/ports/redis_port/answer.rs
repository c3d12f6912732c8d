//! Turns the outcomes of writes, and the refusals of the lane, into replies and failures.

use kelp_state::{CommandReply, LARGE_VALUE_BYTES_MAX, ReplyStatus};
use kelp_wire::{RespEncoder, Status};

use crate::access;
use crate::ports::connections::PortContext;
use crate::ports::connections::lane::LaneRefusal;
use crate::ports::failure::Failure;
use crate::replica::proposer::outbox::{WriteOutcome, WriteRefusal};

pub(super) const FULL: &str = "ERR max number of clients reached";

const FORGOTTEN: &str = "the write was executed, but its reply is no longer known";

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

/// Why a write has no normal reply, if it has none.
#[inline]
pub(super) fn write_failure(
    answer: Answer,
    outcome: &WriteOutcome,
    port: &PortContext,
) -> Option<Failure> {
    match outcome {
        WriteOutcome::Done { reply, .. } if reply.status == ReplyStatus::ValueTooLarge => {
            Some(value_too_large())
        }
        WriteOutcome::Done { reply, .. } => apply_failure(reply),
        WriteOutcome::Executed if answer == Answer::Ok => None,
        other => Some(outcome_failure(other, port)),
    }
}

/// The failure of a write without a reply from the state machine.
pub(super) fn outcome_failure(outcome: &WriteOutcome, port: &PortContext) -> Failure {
    match outcome {
        WriteOutcome::NotExecuted(WriteRefusal::NoLeader) => {
            lane_failure(LaneRefusal::Leaderless, port)
        }
        WriteOutcome::NotExecuted(WriteRefusal::Overloaded) => {
            Failure::overloaded("this node has too many writes without an answer; not executed")
        }
        WriteOutcome::NotExecuted(WriteRefusal::DeadlinePassed) => {
            Failure::unavailable("deadline passed before any leader took the write; not executed")
        }
        WriteOutcome::Executed | WriteOutcome::Done { .. } => Failure::executed(FORGOTTEN),
        WriteOutcome::Unknown => Failure::unknown(
            "deadline passed after the write was handed to the leader; it may or may not be executed",
        ),
    }
}

pub(super) fn lane_failure(refusal: LaneRefusal, port: &PortContext) -> Failure {
    match refusal {
        LaneRefusal::Leaderless => Failure::no_leader(port.view.hints().no_leader_text.clone()),
        refusal => Failure::unavailable(refusal.text()),
    }
}

/// The failure of a login or a command that access control has refused.
pub(super) fn access_failure(refusal: &access::AccessRefusal) -> Failure {
    match refusal {
        access::AccessRefusal::NoLogin => Failure::NO_LOGIN,
        access::AccessRefusal::WrongLogin => {
            Failure::of("WRONGPASS invalid username-password pair or user is disabled.")
                .caused_by(Status::Refused)
        }
        access::AccessRefusal::Denied(refusal) => refusal.error().into(),
        temporary => Failure::unavailable(temporary.text()),
    }
}

/// The failure in a reply of the state machine, if it has one.
pub(super) fn apply_failure(reply: &CommandReply) -> Option<Failure> {
    Some(match reply.status {
        ReplyStatus::Ok | ReplyStatus::NotFound | ReplyStatus::ConditionFalse => return None,
        ReplyStatus::ExecutedForgotten => Failure::executed(FORGOTTEN),
        ReplyStatus::SessionExpired => Failure::expired_session(),
        ReplyStatus::WrongType => kelp_redis::Error::wrong_type().into(),
        ReplyStatus::OutOfMemory => kelp_redis::Error::out_of_memory().into(),
        ReplyStatus::NotANumber => kelp_redis::Error::not_integer().into(),
        ReplyStatus::OutOfRange => Failure::of("ERR increment or decrement would overflow"),
        ReplyStatus::TryAgain => Failure::unavailable(
            "the log entry reached its work limit; not executed, send it again",
        ),
        ReplyStatus::KeyEmpty => Failure::of("ERR the key is empty"),
        ReplyStatus::KeyTooLong => Failure::of("ERR the key is too long"),
        ReplyStatus::ValueTooLarge => Failure::of("ERR string exceeds maximum allowed size"),
        ReplyStatus::Forbidden => {
            Failure::of("NOPERM this user may not do that").caused_by(Status::Refused)
        }
        ReplyStatus::CrossSlot | ReplyStatus::Moved => Failure::parse(&reply.value),
        status => Failure::new(format!("ERR refused: {status:?}")),
    })
}

/// The failure of a command that apply would not know yet.
pub(super) fn upgrade_failure(features: u32, is_held: bool) -> Failure {
    let hold = if is_held {
        " and `kelp upgrade finish` has run"
    } else {
        ""
    };
    Failure::unavailable(format!(
        "this command needs feature version {features}, which starts once all members are upgraded \
         and reachable{hold}; not executed"
    ))
}

pub(super) fn value_too_large() -> Failure {
    Failure::new(format!(
        "ERR string exceeds maximum allowed size ({LARGE_VALUE_BYTES_MAX} bytes)"
    ))
}

/// Appends the reply to a write that has no [`write_failure`].
pub(super) fn put_outcome(encoder: &mut RespEncoder<'_>, answer: Answer, outcome: &WriteOutcome) {
    let WriteOutcome::Done { reply, .. } = outcome else {
        return encoder.simple("OK");
    };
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
