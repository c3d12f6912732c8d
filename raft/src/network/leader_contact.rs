//! What a follower has last heard from its leaders, for failover and the status.

use kelp_seams::Monotonic;
use kelp_state::{LogIndex, NodeId};

use crate::base::lock::Lock;

/// When this node last accepted a message of its leader, and of the one before.
#[derive(Debug, Default)]
pub(crate) struct LeaderContact {
    last: Lock<Option<(NodeId, Monotonic)>>,
    before: Lock<Option<(NodeId, Monotonic)>>,
    transferred: Lock<Option<(NodeId, Monotonic)>>,
    /// The highest commit index in an accepted message.
    committed: Lock<Option<LogIndex>>,
}

impl LeaderContact {
    pub(super) fn note(&self, leader: NodeId, now: Monotonic) {
        let earlier = self.last.lock().replace((leader, now));
        if let Some(earlier) = earlier.filter(|(heard, _)| *heard != leader) {
            *self.before.lock() = Some(earlier);
        }
    }

    pub(super) fn note_committed(&self, committed: Option<LogIndex>) {
        let mut highest = self.committed.lock();
        *highest = committed.max(*highest);
    }

    /// Records that `leader` started a leadership transfer.
    pub(crate) fn note_transfer(&self, leader: NodeId, now: Monotonic) {
        *self.transferred.lock() = Some((leader, now));
    }

    /// When `leader` last started a leadership transfer.
    pub(crate) fn transferred(&self, leader: NodeId) -> Option<Monotonic> {
        let transferred = *self.transferred.lock();
        transferred
            .filter(|(from, _)| *from == leader)
            .map(|(_, at)| at)
    }

    /// The last leader that was heard from other than `leader`, and when.
    pub(crate) fn before(&self, leader: NodeId) -> Option<(NodeId, Monotonic)> {
        let is_other = |heard: &(NodeId, Monotonic)| heard.0 != leader;
        let last = *self.last.lock();
        last.filter(is_other)
            .or_else(|| self.before.lock().filter(is_other))
    }

    /// The highest commit index that a leader has sent, even if this node lacks the entry.
    pub(crate) fn committed(&self) -> Option<LogIndex> {
        *self.committed.lock()
    }

    /// When `leader` was last heard from.
    pub(crate) fn of(&self, leader: NodeId) -> Option<Monotonic> {
        let last = *self.last.lock();
        last.filter(|(heard, _)| *heard == leader).map(|(_, at)| at)
    }
}
