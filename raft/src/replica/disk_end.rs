//! The durable end of the log, on this and other replicas.

use kelp_state::{Boot, NodeId};
use kelp_storage::raft::{EntryTerm, LogPosition};
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;

use super::Raft;
use crate::base::type_config::{position_of, raft_node, term_of};
use crate::log::vote_record;

/// The end of the log on the disk of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskEnd {
    /// The leader that the node has voted for last.
    pub vote: Option<EntryTerm>,
    /// The last entry in Raft order; it may be discarded or exist only in the state.
    pub last: Option<LogPosition>,
}

impl Raft {
    /// The end of the log. It is durable as long as no peer message has arrived since startup.
    pub fn disk_end(&self) -> DiskEnd {
        let marks = self.inner.log.marks();
        let vote = marks.vote.and_then(|vote| vote_record::decode(vote).ok());
        // An installed snapshot may be ahead of the log.
        let applied = self.state().view().applied_position().ok().flatten();
        let ends = [marks.last, marks.purged, applied].into_iter().flatten();
        DiskEnd {
            vote: vote.map(|vote| term_of(&vote.leader_id)),
            last: ends.max_by_key(|end| (end.term, end.index)),
        }
    }

    /// The last durable entry, if it was proposed by the leader that this node last voted for. The
    /// disk must keep it: a leader never retracts its own entries, and a vote is durable before the
    /// entries that follow it.
    pub fn kept(&self) -> Option<LogPosition> {
        let marks = self.inner.log.marks();
        let vote = vote_record::decode(marks.vote?).ok()?;
        let is_kept = |durable: &LogPosition| durable.term == term_of(&vote.leader_id);
        marks.durable.filter(is_kept)
    }

    /// Like `kept`, for another member, from its acknowledgements. `None` except on the leader.
    pub fn kept_by(&self, node: NodeId) -> Option<LogPosition> {
        let metrics = self.inner.raft.metrics();
        let now = metrics.borrow_watched();
        let matched = now.replication.as_ref()?.get(&raft_node(node))?.as_ref()?;
        let is_kept = now.state == ServerState::Leader && matched.leader_id == now.vote.leader_id;
        is_kept.then(|| position_of(matched))
    }

    /// The latest boot of this node with a write in its state or log at startup, committed or not.
    pub fn wrote_in(&self) -> Boot {
        self.inner.wrote_in
    }

    /// A lower bound on the boot counter of `node`: its latest boot with a write applied here, or 0
    /// if that cannot be read.
    pub fn boot_of(&self, node: NodeId) -> Boot {
        let progress = self.state().view().progress_of(node).ok().flatten();
        progress.map_or(Boot::default(), |progress| progress.boot)
    }
}
