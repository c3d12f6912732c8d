//! Client errors, grouped by how the caller should react.

use bytes::Bytes;
use kelp_wire::{CollectionType, Executed, RequestError, Status};
use thiserror::Error;

/// Why a call of a [`Client`](crate::Client) has no result.
///
/// [`ClientError::executed`] says whether the call may have changed anything.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The builder's settings are invalid.
    #[error("{problem}")]
    Configuration {
        /// A description of the problem.
        problem: String,
    },
    /// The request breaks a limit of the protocol and was not sent. Correct it.
    #[error("request is not allowed: {0}")]
    Invalid(RequestError),
    /// No node could serve the call before its deadline. Not executed: try again later.
    #[error("unavailable after {attempts} attempt{}: {reason}", if *attempts == 1 { "" } else { "s" })]
    Unavailable {
        /// The number of attempts.
        attempts: u32,
        /// Whether there was a connection to any node.
        reached: bool,
        /// The last refusal by a node, or else the last error.
        reason: String,
    },
    /// The write may have been executed, or may still be. Read before deciding to repeat it.
    #[error("outcome unknown: {reason}")]
    OutcomeUnknown {
        /// Why the outcome is unknown.
        reason: String,
    },
    /// The write was executed, but its reply is no longer stored. Read to learn the result.
    #[error("executed, but the answer is lost: {message}")]
    AnswerLost {
        /// The node's error message.
        message: String,
    },
    /// A node refused the call with a permanent error. Not executed.
    #[error("{status}: {message}")]
    Refused {
        /// The kind of refusal.
        status: Status,
        /// The node's error message.
        message: String,
    },
    /// A call that returns only values has met a key without one. The scan or watch keeps its
    /// position: continue with `next_entries` or `next_events`.
    #[error("no value for the {type_name} '{}': use next_entries or next_events", key.escape_ascii())]
    NoValue {
        /// The key.
        key: Bytes,
        /// Its type, as the Redis command TYPE returns it.
        type_name: &'static str,
    },
    /// The node's reply is not valid for this call.
    #[error("unexpected reply: {problem}")]
    UnexpectedReply {
        /// A description of the problem.
        problem: &'static str,
        /// Whether the call has taken effect, as the reply's status says.
        executed: Executed,
    },
}

/// The error for an invalid reply to a call that changes nothing.
pub(crate) fn unexpected(problem: &'static str) -> ClientError {
    let executed = Executed::No;
    ClientError::UnexpectedReply { problem, executed }
}

impl ClientError {
    /// The type of the key, if the call was refused because it needs a plain value.
    pub fn wrong_type(&self) -> Option<CollectionType> {
        let Self::Refused { message, .. } = self else {
            return None;
        };
        CollectionType::from_name(message.strip_prefix(CollectionType::REFUSAL)?)
    }

    /// Whether the call may have changed anything. Reads never do: always `No` for them.
    pub fn executed(&self) -> Executed {
        match self {
            Self::Configuration { .. }
            | Self::Invalid(_)
            | Self::Unavailable { .. }
            | Self::NoValue { .. }
            | Self::Refused { .. } => Executed::No,
            Self::OutcomeUnknown { .. } => Executed::Unknown,
            Self::AnswerLost { .. } => Executed::Yes,
            Self::UnexpectedReply { executed, .. } => *executed,
        }
    }
}
