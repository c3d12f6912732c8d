//! Keeps a node from electing itself by a membership that is long replaced.
//!
//! A rebuilt node receives the old log or snapshot of its group again. If it once was the only voter,
//! it passes through that membership, in which openraft elects it without any message.
//! The group then has two leaders. So it does not campaign until it has an entry of its present leader.

use std::sync::Arc;
use std::time::Duration;

use kelp_state::NodeId;
use kelp_storage::{EntryTerm, Log};
use openraft::async_runtime::WatchReceiver;
use tokio::time::timeout;

use crate::base::error::StartError;
use crate::base::lock::Lock;
use crate::base::task;
use crate::base::type_config::{Membership, Vote, raft_node};
use crate::log::vote_record;
use crate::snapshot::state_machine::OpenRaft;

/// Well below an election timeout.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Invariant: openraft's elections are off exactly while `awaited` is set.
/// Test: `it_does_not_elect_itself_before_it_has_an_entry_of_its_leader`.
pub(crate) struct ElectionHold {
    node: NodeId,
    raft: OpenRaft,
    log: Log,
    /// The leader of which the log needs an entry, unless it has one of a later leader.
    awaited: Lock<Option<EntryTerm>>,
}

impl ElectionHold {
    /// The stored vote, if the node may have stopped during a hold. openraft must then start with
    /// its elections off.
    pub(crate) fn doubtful_vote(log: &Log, node: NodeId) -> Option<Vote> {
        let vote = vote_record::decode(log.vote()?).ok()?;
        (vote.leader_id.node_id != raft_node(node) && lacks(log, term_of(&vote))).then_some(vote)
    }

    pub(crate) async fn start(
        node: NodeId,
        raft: &OpenRaft,
        log: &Log,
    ) -> Result<Arc<Self>, StartError> {
        let (raft, log, awaited) = (raft.clone(), log.clone(), Lock::default());
        let hold = Arc::new(Self {
            node,
            raft,
            log,
            awaited,
        });
        if let Some(vote) = Self::doubtful_vote(&hold.log, node) {
            let members = hold
                .raft
                .with_raft_state(|state| state.membership_state.effective().membership().clone());
            let members = members
                .await
                .map_err(|error| StartError::Raft(error.to_string()))?;
            hold.before(&vote, &members);
        }
        let awaited = hold.awaited.lock();
        hold.raft.runtime_config().elect(awaited.is_none());
        drop(awaited);
        Ok(hold)
    }

    /// Call it before openraft gets a membership from the leader with this vote.
    pub(crate) fn before(self: &Arc<Self>, vote: &Vote, members: &Membership) {
        let term = term_of(vote);
        if members.voter_ids().ne([raft_node(self.node)]) || !lacks(&self.log, term) {
            return;
        }
        let mut awaited = self.awaited.lock();
        self.raft.runtime_config().elect(false);
        if awaited.is_none() {
            tracing::info!("this node once was the only voter, and waits for the newer log");
            task::spawn(Arc::clone(self).release());
        }
        *awaited = (*awaited).max(Some(term));
    }

    pub(crate) fn is_on(&self) -> bool {
        self.awaited.lock().is_some()
    }

    async fn release(self: Arc<Self>) {
        let mut metrics = self.raft.server_metrics();
        // The channel closes when the core stops.
        while !matches!(timeout(POLL_INTERVAL, metrics.changed()).await, Ok(Err(_))) {
            let mut awaited = self.awaited.lock();
            if awaited.take_if(|term| !lacks(&self.log, *term)).is_some() {
                return self.raft.runtime_config().elect(true);
            }
        }
    }
}

fn lacks(log: &Log, term: EntryTerm) -> bool {
    log.last()
        .or(log.purged())
        .is_none_or(|last| last.term < term)
}

fn term_of(vote: &Vote) -> EntryTerm {
    EntryTerm {
        term: vote.leader_id.term,
        leader: vote.leader_id.node_id,
    }
}
