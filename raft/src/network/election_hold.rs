//! Keeps a node from electing itself by a membership that is long replaced.
//!
//! A rebuilt node receives the old log or snapshot of its group again. If it once was the only voter,
//! it passes through that membership, in which openraft elects it without any message.
//! The group then has two leaders. So it does not campaign until it has an entry of its present leader.

use std::sync::Arc;
use std::time::Duration;

use kelp_state::NodeId;
use openraft::async_runtime::WatchReceiver;
use tokio::time::timeout;

use crate::base::error::StartError;
use crate::base::type_config::{Membership, Vote, raft_node, term_of};
use crate::log::awaited_leader::AwaitedLeader;
use crate::snapshot::state_machine::OpenRaft;

/// Well below an election timeout.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Invariant: openraft's elections are off exactly while a leader is awaited.
/// Test: `it_does_not_elect_itself_before_it_has_an_entry_of_its_leader`.
pub(crate) struct ElectionHold {
    node: NodeId,
    raft: OpenRaft,
    awaited: Arc<AwaitedLeader>,
}

impl ElectionHold {
    /// `held_for` is the result of [`AwaitedLeader::load`]. If it is set, openraft must have been
    /// started with its elections off.
    pub(crate) async fn start(
        node: NodeId,
        raft: &OpenRaft,
        awaited: &Arc<AwaitedLeader>,
        held_for: Option<Vote>,
    ) -> Result<Arc<Self>, StartError> {
        let hold = Arc::new(Self {
            node,
            raft: raft.clone(),
            awaited: Arc::clone(awaited),
        });
        if let Some(vote) = held_for {
            let members = hold
                .raft
                .with_raft_state(|state| state.membership_state.effective().membership().clone());
            let members = members
                .await
                .map_err(|error| StartError::Raft(error.to_string()))?;
            hold.before(&vote, &members);
        }
        let awaited = hold.awaited.term.lock();
        hold.raft.runtime_config().elect(awaited.is_none());
        drop(awaited);
        Ok(hold)
    }

    /// Call it before openraft gets a membership from the leader with this vote.
    pub(crate) fn before(self: &Arc<Self>, vote: &Vote, members: &Membership) {
        let term = term_of(&vote.leader_id);
        if members.voter_ids().ne([raft_node(self.node)]) || !self.awaited.lacks(term) {
            return;
        }
        let mut awaited = self.awaited.term.lock();
        self.raft.runtime_config().elect(false);
        if awaited.is_none() {
            tracing::info!(
                "this node once was the only voter, and waits for the newer log; \
                 if all other members are lost, see kelp recover"
            );
            tokio::spawn(Arc::clone(self).release());
        }
        *awaited = (*awaited).max(Some(term));
    }

    pub(crate) fn is_on(&self) -> bool {
        self.awaited.term.lock().is_some()
    }

    async fn release(self: Arc<Self>) {
        let mut metrics = self.raft.server_metrics();
        // The channel closes when the core stops.
        while !matches!(timeout(POLL_INTERVAL, metrics.changed()).await, Ok(Err(_))) {
            let mut awaited = self.awaited.term.lock();
            if awaited.take_if(|term| !self.awaited.lacks(*term)).is_some() {
                return self.raft.runtime_config().elect(true);
            }
        }
    }
}
