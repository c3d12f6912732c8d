//! Reply status codes, and whether each means that the request was executed.

use crate::byte_enum::byte_enum;

/// Whether the request that got an answer has taken effect.
///
/// Only `No` makes it always safe to resend a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Executed {
    /// Not executed, now or later.
    No,
    /// It may have been, or may still be.
    Unknown,
    /// Yes, exactly as the reply says.
    Yes,
}

byte_enum! {
    /// The status byte of a response.
    Status[15] {
        /// Done.
        Ok = 0, "ok";
        /// The key is absent: nothing to read or to delete.
        NotFound = 1, "not_found";
        /// The condition of the request did not hold; nothing was changed.
        ConditionFalse = 2, "condition_false";
        /// No leader is known to the node. Not executed.
        NoLeader = 16, "no_leader";
        /// A queue or budget is full. Not executed; wait for `retry-after`.
        Overloaded = 17, "overloaded";
        /// The node cannot serve now: starting, stopping, no quorum, disk full. Not executed.
        Unavailable = 18, "unavailable";
        /// The request may or may not have been executed, or may still be.
        OutcomeUnknown = 32, "outcome_unknown";
        /// The request was executed, but its reply is no longer stored.
        AnswerLost = 33, "answer_lost";
        /// The request is malformed.
        BadRequest = 48, "bad_request";
        /// A key, value, option list or frame is over its limit.
        TooLarge = 49, "too_large";
        /// Authentication or authorization failed, or no hello was sent.
        Refused = 50, "refused";
        /// The client asked for another cluster.
        WrongCluster = 51, "wrong_cluster";
        /// The node does not know this opcode, option or protocol version.
        Unsupported = 52, "unsupported";
        /// The session has expired. This attempt was not executed; an earlier one may have been.
        SessionExpired = 53, "session_expired";
        /// The revision asked for is no longer kept.
        RevisionGone = 54, "revision_gone";
    }
}

impl Status {
    /// Whether the request of this reply has been executed.
    pub const fn executed(self) -> Executed {
        match self {
            Self::Ok | Self::NotFound | Self::ConditionFalse | Self::AnswerLost => Executed::Yes,
            Self::OutcomeUnknown => Executed::Unknown,
            Self::NoLeader
            | Self::Overloaded
            | Self::Unavailable
            | Self::BadRequest
            | Self::TooLarge
            | Self::Refused
            | Self::WrongCluster
            | Self::Unsupported
            | Self::SessionExpired
            | Self::RevisionGone => Executed::No,
        }
    }

    /// Whether the same request may succeed a little later or on another node.
    pub const fn is_transient(self) -> bool {
        matches!(self, Self::NoLeader | Self::Overloaded | Self::Unavailable)
    }

    /// Whether the value of the reply is an error text instead of a result.
    pub const fn is_error(self) -> bool {
        self.to_byte() >= Self::NoLeader.to_byte()
    }
}

impl std::fmt::Display for Status {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.name())
    }
}
