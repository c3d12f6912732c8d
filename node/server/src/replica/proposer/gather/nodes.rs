//! The packer's wait for the sub-batches of all nodes whose clients are in step.

use std::collections::BTreeMap;

use kelp_raft::Raft;
use kelp_state::NodeId;
use tokio::time::Instant;

use super::{Gather, wait_end};
use crate::replica::proposer::outbox::EFFICIENT_WRITE_COUNT;
use crate::replica::proposer::queue::Queue;

/// A node is near if its commits take as long as this many round trips to it. A follower's writes
/// need one round trip more than the leader's, and all who share their commit would wait for that.
const ROUND_TRIPS_PER_COMMIT_MIN: u32 = 3;

/// What the packer knows of each node that has sent it writes.
#[derive(Default)]
pub(crate) struct NodeGathers {
    nodes: BTreeMap<NodeId, Gather>,
    wait_end: Option<Instant>,
}

impl NodeGathers {
    pub(crate) fn of(&mut self, node: NodeId) -> &mut Gather {
        self.nodes.entry(node).or_default()
    }

    /// Until when the next entry should wait; `None` if it should be packed now.
    pub(in crate::replica::proposer) fn waits_until(
        &mut self,
        queue: &Queue,
        raft: &Raft,
    ) -> Option<Instant> {
        let end = self.wait_end.take();
        let is_awaited =
            |node: NodeId, gather: &Gather| gather.awaited_count() > 0 && !queue.has_queued(node);
        let is_near = |node: NodeId| {
            let round_trip = raft.round_trip_min(node);
            let commit_time = self.nodes.get(&node).map(|gather| gather.commit_time);
            let longest = commit_time.unwrap_or_default() / ROUND_TRIPS_PER_COMMIT_MIN;
            round_trip.is_none_or(|time| time <= longest)
        };
        let mut nodes = self.nodes.iter();
        if queue.command_count() >= EFFICIENT_WRITE_COUNT as u64
            || !nodes.any(|(node, gather)| is_awaited(*node, gather) && is_near(*node))
            || !queue.nodes().all(is_near)
        {
            return None;
        }
        let now = Instant::now();
        let end = end.unwrap_or_else(|| wait_end(now));
        if now < end {
            self.wait_end = Some(end);
            return self.wait_end;
        }
        for (node, gather) in &mut self.nodes {
            if is_awaited(*node, gather) {
                gather.note_timeout();
            }
        }
        None
    }
}
