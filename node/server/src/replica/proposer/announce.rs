//! Records this node's data directory id in the replicated state.
//!
//! The state keeps the first directory of each node, and peers refuse a node with another one. The
//! announcement is a command like any other, so a directory counts as known once a majority has it.

use std::sync::Arc;
use std::time::Duration;

use kelp_state::{DatabaseId, NodeId, Operation, ReplyStatus};

use super::outbox::WriteOutcome;
use crate::peer::emptied_text;
use crate::replica::Replica;

/// How long one announcement waits for a leader and a majority before it is repeated.
const DEADLINE: Duration = Duration::from_secs(30);

/// Pause before a retry. Without a leader, faster retries do not help.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Announces `directory` if necessary. Fails the proposer if `node` had a different one.
pub(crate) async fn run(replica: Arc<Replica>, node: NodeId, directory: DatabaseId) {
    if replica
        .raft
        .state()
        .view()
        .directory_of(node)
        .ok()
        .flatten()
        == Some(directory)
    {
        return;
    }
    let announcement = Operation::Announce { directory };
    loop {
        match replica.execute(&announcement, DEADLINE).await {
            WriteOutcome::Done { reply, .. } if reply.status == ReplyStatus::Forbidden => {
                replica.proposer.fail(emptied_text(node));
                return;
            }
            WriteOutcome::Done { .. } | WriteOutcome::Executed => return,
            WriteOutcome::NotExecuted(_) | WriteOutcome::Unknown => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}
