//! Why a history failed a check.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::call::{Call, CallId};

/// The kind of violation, under its textbook name where one exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Anomaly {
    /// A write was acknowledged and has no effect.
    LostWrite,
    /// A write that definitely failed has an effect.
    FailedWrite,
    /// A write took effect more often than it was requested.
    AppliedTwice,
    /// A write that no client requested took effect.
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
    /// The check cannot decide, as when a search reaches its step limit.
    Undecided,
    /// The log itself cannot be replayed.
    BrokenLog,
    /// Transactions form a cycle of overwrites.
    G0,
    /// Transactions form a cycle of overwrites and reads.
    G1c,
    /// Transactions form a cycle in which one of them missed a write.
    GSingle,
    /// Transactions form a cycle in which several of them missed a write.
    G2,
    /// The write of a client that had lost its lock was accepted.
    BrokenFence,
    /// A waiting client did not get an element or a message that was there for it.
    LostDelivery,
    /// Two replicas have applied the same entries, and differ.
    Divergence,
    /// A node panicked or ended by itself.
    Crash,
    /// A lock was granted while another client held it.
    TwoHolders,
    /// A key was gone before its TTL ended.
    EarlyExpiry,
    /// A key was still there after its TTL ended.
    LateExpiry,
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
            Self::G0 => "G0 (write cycle)",
            Self::G1c => "G1c (circular information flow)",
            Self::GSingle => "G-single (read skew)",
            Self::G2 => "G2 (anti-dependency cycle)",
            Self::BrokenFence => "broken fence",
            Self::LostDelivery => "lost delivery",
            Self::Divergence => "replicas differ",
            Self::Crash => "crash",
            Self::TwoHolders => "two holders",
            Self::EarlyExpiry => "early expiry",
            Self::LateExpiry => "late expiry",
        }
    }
}

/// An anomaly, with the calls that prove it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The kind of violation.
    pub anomaly: Anomaly,
    /// A readable explanation.
    pub reason: String,
    /// The calls that together show it; the offending one is last.
    pub proof: Vec<CallId>,
}

impl Finding {
    /// A finding whose proof has no calls yet.
    pub fn new(anomaly: Anomaly, reason: impl Into<String>) -> Self {
        Self {
            anomaly,
            reason: reason.into(),
            proof: Vec::new(),
        }
    }

    /// Adds calls to the proof.
    #[must_use]
    pub fn by(mut self, calls: impl IntoIterator<Item = CallId>) -> Self {
        self.proof.extend(calls);
        self
    }

    /// Spells the proof out. `calls` are all calls of the history.
    pub fn explained(self, calls: &[Call]) -> Refused {
        let proof = self.proof.iter().filter_map(|id| calls.get(id.get()));
        Refused {
            anomaly: self.anomaly,
            call: self.proof.last().copied(),
            reason: self.reason,
            neighbours: proof.map(ToString::to_string).collect(),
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
