//! The state of an election hold (`network::election_hold`), and how it outlives a restart.
//!
//! A hold begins with a message of a leader, so that leader's committed vote shows it at a start.
//! The vote for a candidate does not: a node that really is the only voter stores one too, and that
//! candidate may be unable to win. So a marker file tells that such a vote was stored during a hold.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use kelp_state::NodeId;
use kelp_storage::raft::{EntryTerm, Log};
use kelp_storage::{Seams, StorageError};

use super::marker::Marker;
use super::vote_record;
use crate::base::lock::Lock;
use crate::base::type_config::{Vote, raft_node, term_of};

/// Invariant: each vote that is stored during a hold is committed, or the marker is durable.
/// Test: `the_hold_outlives_a_granted_vote_and_a_restart`.
pub(crate) struct AwaitedLeader {
    /// The leader of which the log needs an entry, unless it has one of a later leader.
    pub(crate) term: Lock<Option<EntryTerm>>,
    log: Log,
    marker: Marker,
    is_marked: AtomicBool,
}

impl AwaitedLeader {
    pub(super) fn new(log: &Log, seams: &Seams, directory: &Path) -> Self {
        Self {
            term: Lock::default(),
            log: log.clone(),
            marker: Marker::new("ELECTION_HOLD", log, seams, directory),
            is_marked: AtomicBool::new(false),
        }
    }

    /// The stored vote, if the node may have stopped during a hold. Call it before openraft starts.
    pub(crate) async fn load(&self, node: NodeId) -> Result<Option<Vote>, StorageError> {
        let is_marked = self.marker.exists()?;
        self.is_marked.store(is_marked, Ordering::Relaxed);
        let vote = vote_ahead_of_log(&self.log, node);
        // A crash between a vote and its change of the marker can leave one that is not needed.
        if vote.is_none_or(|vote| vote.committed) {
            self.mark(false).await?;
        }
        Ok(vote.filter(|vote| vote.committed || is_marked))
    }

    /// Whether the log has no entry of this leader or a later one.
    pub(crate) fn lacks(&self, term: EntryTerm) -> bool {
        lacks(&self.log, term)
    }

    /// Whether the marker must exist while `vote` is the stored one.
    pub(super) fn needs_marker(&self, vote: &Vote) -> bool {
        !vote.committed && self.term.lock().is_some_and(|term| self.lacks(term))
    }

    /// Calls must not overlap.
    pub(super) async fn mark(&self, is_wanted: bool) -> Result<(), StorageError> {
        // A marker that a start has found may not be durable, so it is set again.
        if is_wanted || self.is_marked.load(Ordering::Relaxed) {
            self.marker.set(is_wanted).await?;
            self.is_marked.store(is_wanted, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// The stored vote, if it is for another node of whose term the log has no entry.
pub(crate) fn vote_ahead_of_log(log: &Log, node: NodeId) -> Option<Vote> {
    let vote = vote_record::decode(log.vote()?).ok()?;
    let is_ahead = lacks(log, term_of(&vote.leader_id));
    (vote.leader_id.node_id != raft_node(node) && is_ahead).then_some(vote)
}

fn lacks(log: &Log, term: EntryTerm) -> bool {
    log.last()
        .or(log.purged())
        .is_none_or(|last| last.term < term)
}
