//! The exit code and the advice for each failed call of the client.

use kelp_client::{ClientError, Executed, NOT_THE_CLIENT_PORT, Status};

use super::{Exit, Failure};
use crate::mode::Mode;
use crate::refusal;

const CLIENT_PORT_HINT: &str = "--endpoints takes the client port, which is 4800 by default";

/// Advice after no endpoint has led to a node.
pub fn unreached_hint(reason: &str) -> &'static str {
    if reason.contains(NOT_THE_CLIENT_PORT) {
        CLIENT_PORT_HINT
    } else {
        "is a node running there? `kelp dev` or `kelp start` starts one; --endpoints names others"
    }
}

/// Adds advice to a refusal, unless the node's message already contains it.
pub fn with_hint(failure: Failure, status: Status) -> Failure {
    match status {
        // The client port takes connections without a certificate.
        Status::Refused if failure.message.contains("CertificateRequired") => failure
            .hint(format!(
                "the peer port of a node answers like this: {CLIENT_PORT_HINT}"
            ))
            .hint("otherwise see --ca, --cert and --key"),
        Status::Refused if !failure.message.contains("--ca") => {
            failure.hint("see --ca, --cert and --key")
        }
        Status::WrongCluster if Mode::current().is_shell() => {
            failure.hint("another cluster answers now: start the shell again")
        }
        Status::WrongCluster => failure
            .hint("the saved login is for another cluster: run `kelp logout` or `kelp login`"),
        _ => failure,
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::from(&error)
    }
}

impl From<&ClientError> for Failure {
    fn from(error: &ClientError) -> Self {
        match error {
            ClientError::Configuration { .. } => Self::usage(error.to_string()),
            ClientError::Unavailable {
                reached, reason, ..
            } => {
                let hint = if *reached {
                    "see `kelp status`, or name other nodes with --endpoints"
                } else {
                    unreached_hint(reason)
                };
                Self::unavailable(error.to_string()).hint(hint)
            }
            ClientError::OutcomeUnknown { .. } => Self::new(
                Exit::Unknown,
                format!("{error}; read before you write again: it may have been executed"),
            ),
            ClientError::Refused { status, message } => {
                if let Some(failure) = refusal::wrong_password(message) {
                    return failure;
                }
                if let Some(hint) = refusal::hint(message).filter(|_| *status == Status::Refused) {
                    return Self::refused(message).hint(hint);
                }
                let exit = match status {
                    Status::BadRequest | Status::Unsupported => Exit::Usage,
                    _ => Exit::Refused,
                };
                with_hint(Self::new(exit, error.to_string()), *status)
            }
            other => Self::new(
                match other.executed() {
                    Executed::Unknown => Exit::Unknown,
                    Executed::No | Executed::Yes => Exit::Refused,
                },
                other.to_string(),
            ),
        }
    }
}
