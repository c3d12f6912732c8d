//! Reads and Redis commands of the leader's background tasks. After `None` a task tries again later.

use std::time::Duration;

use bytes::Bytes;
use kelp_redis::{Reply, Request};
use kelp_seams::{Executor, blocking};
use kelp_state::access::Credential;
use kelp_state::{Operation, StateError};
use kelp_wire::RespVersion;

use super::Replica;
use super::proposer::outbox::WriteOutcome;

/// Commit timeout of one command.
const DEADLINE: Duration = Duration::from_secs(5);

/// Runs a read on a thread that may block.
pub(super) async fn read<T: Send + 'static>(
    executor: &dyn Executor,
    read: impl FnOnce() -> Result<T, StateError> + Send + 'static,
) -> Option<T> {
    let result = blocking(executor, read).await.ok()?;
    result
        .inspect_err(|error| tracing::error!(%error, "a background task cannot read the state"))
        .ok()
}

/// Waits until the state has all earlier commands of this node and of former leaders, also those
/// with an unknown outcome. It logs a command that changes nothing.
pub(super) async fn catch_up(replica: &Replica) -> Option<()> {
    let index = replica.write_nothing(DEADLINE).await?;
    replica.raft.wait_applied(index, DEADLINE).await.ok()
}

/// Executes an internal command. `None` unless it is known to have taken effect.
pub(super) async fn propose(replica: &Replica, command: Vec<Bytes>) -> Option<Reply> {
    let request = Request::command(command, RespVersion::V3).encode();
    let WriteOutcome::Done { mut reply, .. } = replica
        .execute_as(
            Credential::Node,
            &Operation::Redis { request }.command(0),
            DEADLINE,
        )
        .await
    else {
        return None;
    };
    match Reply::decode(&mut reply.value)? {
        Reply::Error(error) => {
            tracing::warn!(?error, "a command of a background task failed");
            None
        }
        Reply::Null => None,
        reply => Some(reply),
    }
}
