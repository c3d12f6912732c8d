//! A common interface to the Rust, Redis and raw clients.
//!
//! Each turns an [`Operation`] into an [`Outcome`]. Whether a failed write may have been executed
//! is decided by the error's `executed()`, never by its kind.

mod kelp;
mod redis;

use std::time::Duration;

use kelp_client::{Client, Executed};

use crate::Target;
use crate::raw::RawClient;
use crate::redis::RedisClient;
pub(crate) use kelp::request_options;
use kelp_history::{Operation, Outcome};

/// A reply that violates the protocol, which is always a bug in the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InvalidReply(pub(crate) String);

/// The outcome of an operation that returned an error.
pub(crate) fn outcome_of_error(is_write: bool, executed: Executed, reason: String) -> Outcome {
    match executed {
        // An executed write without a known result counts as unknown.
        Executed::Unknown | Executed::Yes if is_write => Outcome::Info(reason),
        _ => Outcome::Fail(reason),
    }
}

/// A client of any of the supported kinds.
pub(crate) enum AnyClient {
    /// The Rust client.
    Kelp(Client),
    /// A Redis client.
    Redis(RedisClient),
    /// A misbehaving client.
    Raw(RawClient),
}

impl AnyClient {
    /// Whether this client supports `operation`.
    pub(crate) fn can(&self, operation: &Operation) -> bool {
        match self {
            Self::Kelp(_) => !matches!(operation, Operation::Append { .. }),
            Self::Redis(_) => !matches!(
                operation,
                Operation::Scan(_)
                    | Operation::StaleRead { .. }
                    | Operation::Lease { .. }
                    | Operation::Expire { .. }
                    | Operation::Transact { .. }
            ),
            Self::Raw(_) => matches!(operation, Operation::Write { .. }),
        }
    }

    /// Executes `operation` with a timeout.
    ///
    /// # Errors
    /// The reply violates the protocol.
    pub(crate) async fn ask(
        &mut self,
        operation: &Operation,
        time_limit: Duration,
        target: &Target,
    ) -> Result<Outcome, InvalidReply> {
        match self {
            Self::Kelp(client) => kelp::ask(client, operation, time_limit, target).await,
            Self::Redis(client) => redis::ask(client, operation, time_limit).await,
            Self::Raw(client) => Ok(match operation {
                Operation::Write { key, value } => client.put(key, value, time_limit).await,
                other => Outcome::Fail(format!("nobody sends a {} badly", other.kind())),
            }),
        }
    }
}
