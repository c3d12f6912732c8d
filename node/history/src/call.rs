//! A client operation from request to reply, and fault markers.

use std::fmt;

use kelp_seams::Monotonic;
use kelp_state::NodeId;

use super::operation::{Operation, Reply};

/// Identifies a call in a history. Calls are numbered from 0 in start order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(usize);

impl CallId {
    /// The call of this number.
    pub const fn new(number: usize) -> Self {
        Self(number)
    }

    /// The number.
    pub const fn get(self) -> usize {
        self.0
    }
}

impl fmt::Display for CallId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "#{}", self.0)
    }
}

/// A sequential client. After a call of unknown outcome it continues under a new id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId(u32);

impl ProcessId {
    /// The process of this number.
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// The number.
    pub const fn get(self) -> u32 {
        self.0
    }
}

impl fmt::Display for ProcessId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "p{}", self.0)
    }
}

/// The position and time of an event. The position defines the order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment {
    /// The unique position among all events, from 0.
    pub event: u64,
    /// The time, for display and for the age limit of stale reads.
    pub time: Monotonic,
}

/// The outcome of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Executed, with this reply.
    Ok(Reply),
    /// Definitely not executed, now or later, for this reason.
    Fail(String),
    /// Unknown, for this reason: the call may have been executed, or may be later.
    Info(String),
}

impl Outcome {
    /// Its name in the lines of a history.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Ok(_) => "ok",
            Self::Fail(_) => "fail",
            Self::Info(_) => "info",
        }
    }
}

/// The end of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    /// When the client learned the outcome.
    pub at: Moment,
    /// The outcome.
    pub outcome: Outcome,
}

/// An operation of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The id of the call.
    pub id: CallId,
    /// The client.
    pub process: ProcessId,
    /// The node that the call was pinned to, if any.
    pub node: Option<NodeId>,
    /// The request.
    pub operation: Operation,
    /// When the call started.
    pub began: Moment,
    /// How it ended; `None` counts as unknown.
    pub end: Option<End>,
}

impl Call {
    /// The answer, if there was one.
    pub fn reply(&self) -> Option<&Reply> {
        match &self.end {
            Some(End {
                outcome: Outcome::Ok(reply),
                ..
            }) => Some(reply),
            _ => None,
        }
    }

    /// Whether the call was definitely not executed.
    pub fn has_failed(&self) -> bool {
        matches!(
            &self.end,
            Some(End {
                outcome: Outcome::Fail(_),
                ..
            })
        )
    }

    /// Whether it may or may not have been executed.
    pub fn is_open(&self) -> bool {
        self.reply().is_none() && !self.has_failed()
    }

    /// When it was known to be over; `None` for a call that may still be executed.
    pub fn ended(&self) -> Option<Moment> {
        match &self.end {
            Some(end) if !self.is_open() => Some(end.at),
            _ => None,
        }
    }

    /// Whether this was over before the other began.
    pub fn precedes(&self, other: &Self) -> bool {
        self.ended()
            .is_some_and(|ended| ended.event < other.began.event)
    }
}

/// The kind of a fault marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// The fault starts. It lasts until an `Ended` mark with the same text.
    Begun,
    /// The fault ends.
    Ended,
    /// The fault was instantaneous.
    Done,
    /// The fault could not be injected.
    Skipped,
}

/// A fault or other notable event, recorded between the client events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NemesisMark {
    /// When it happened.
    pub at: Moment,
    /// The description, identical for start and end.
    pub text: String,
    /// The kind of marker.
    pub mark: Mark,
}
