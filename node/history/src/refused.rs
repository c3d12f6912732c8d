//! Why a history failed a check.

use std::fmt;

use super::call::CallId;

/// The kind of violation, under its textbook name where one exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Anomaly {
    /// A write was acknowledged and is not in the log.
    LostWrite,
    /// A write that definitely failed is in the log.
    FailedWrite,
    /// The log holds a write more often than it was requested.
    AppliedTwice,
    /// The log holds a write that no client requested.
    UnknownWrite,
    /// A write's reply does not match its effect at its log position.
    WrongReply,
    /// A condition did not hold, and the write was acknowledged as applied, or the other way round.
    WrongCondition,
    /// A read returned a value that was overwritten before the read began.
    StaleRead,
    /// A read returned a value that no write in the log wrote.
    DirtyRead,
    /// A read returned a value that only a failed write wrote.
    AbortedRead,
    /// A write was observed before it was requested.
    FromTheFuture,
    /// The log order of two writes contradicts their real-time order.
    Reordered,
    /// A read found a key that was deleted.
    Resurrected,
    /// A scan returned a record that does not belong in it.
    Phantom,
    /// A multi-key read or a scan matches no single point in time.
    TornRead,
    /// The calls on one key have no linearization.
    NotLinearizable,
    /// The search reached its step limit.
    Undecided,
    /// The log itself cannot be replayed.
    BrokenLog,
}

impl Anomaly {
    /// Its name in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::LostWrite => "lost write",
            Self::FailedWrite => "failed write was applied",
            Self::AppliedTwice => "applied twice",
            Self::UnknownWrite => "unknown write",
            Self::WrongReply => "wrong reply",
            Self::WrongCondition => "wrong condition",
            Self::StaleRead => "stale read",
            Self::DirtyRead => "dirty read",
            Self::AbortedRead => "aborted read",
            Self::FromTheFuture => "seen before it was asked for",
            Self::Reordered => "reordered writes",
            Self::Resurrected => "resurrected delete",
            Self::Phantom => "phantom",
            Self::TornRead => "torn read",
            Self::NotLinearizable => "not linearizable",
            Self::Undecided => "undecided",
            Self::BrokenLog => "broken log",
        }
    }
}

/// A consistency violation, with the offending operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Refused {
    /// The kind of violation.
    pub anomaly: Anomaly,
    /// The offending call, if any.
    pub call: Option<CallId>,
    /// A readable explanation.
    pub reason: String,
    /// The call itself and what happened around it, a line each.
    pub neighbours: Vec<String>,
}

impl fmt::Display for Refused {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.anomaly.name(), self.reason)?;
        for line in &self.neighbours {
            write!(formatter, "\n  {line}")?;
        }
        Ok(())
    }
}
