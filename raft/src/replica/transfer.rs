//! Starts a leadership transfer, and ends the leadership if the transfer fails.
//!
//! openraft's leader never resumes after it has started a transfer, and never campaigns. If no other
//! node can win, for example because the target has just lost its vote, nothing is written again.

use std::sync::Arc;
use std::time::Duration;

use kelp_state::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::VoteRequest;

use super::Raft;
use crate::base::error::RaftError;
use crate::base::task;
use crate::base::type_config::{LogId, NO_NODE, TypeConfig, Vote, raft_node};

impl Raft {
    /// Asks `to` to take over. Steps down if this node still leads after `deadline`.
    pub(super) async fn start_transfer(
        &self,
        to: NodeId,
        deadline: Duration,
    ) -> Result<(), RaftError> {
        let (raft, own) = (self.inner.raft.clone(), self.inner.links.node);
        let led = raft.server_metrics().borrow_watched().vote;
        let now = self.inner.clock.monotonic();
        self.inner.contact.note_transfer(own, now);
        let triggered = raft.trigger().transfer_leader(raft_node(to)).await;
        triggered.map_err(|_| RaftError::Stopped)?;
        let submitted_vote = Arc::clone(&self.inner.server.submitted_vote);
        // A task of its own, because the caller may stop waiting.
        task::spawn(async move {
            tokio::time::sleep(deadline).await;
            if led.leader_id.node_id == raft_node(own) && submitted_vote.get() == Some(led) {
                tracing::warn!(%to, "leadership transfer failed, stepping down");
                // It fails only if the core has stopped.
                let _ = raft.vote(step_down_request(&led)).await;
            }
        });
        Ok(())
    }
}

/// A request that turns the leader of `led` into a follower, which then campaigns as usual. Its vote
/// is safe because no candidate gets it, and it is below that of every later leader.
fn step_down_request(led: &Vote) -> VoteRequest<TypeConfig> {
    VoteRequest {
        vote: Vote::new(led.leader_id.term + 1, NO_NODE),
        last_log_id: Some(LogId::new(led.leader_id, u64::MAX)),
        leadership_transfer: true,
    }
}
