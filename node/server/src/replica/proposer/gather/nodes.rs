//! The packer's wait for the sub-batches of all nodes whose clients are in step.

use std::collections::BTreeMap;

use kelp_state::NodeId;
use tokio::time::Instant;

use super::{Gather, wait_end};
use crate::replica::proposer::outbox::EFFICIENT_WRITE_COUNT;
use crate::replica::proposer::queue::Queue;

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
    pub(in crate::replica::proposer) fn waits_until(&mut self, queue: &Queue) -> Option<Instant> {
        let end = self.wait_end.take();
        let is_awaited =
            |node: NodeId, gather: &Gather| gather.awaited_count() > 0 && !queue.has_queued(node);
        let mut nodes = self.nodes.iter();
        if queue.command_count() >= EFFICIENT_WRITE_COUNT as u64
            || !nodes.any(|(node, gather)| is_awaited(*node, gather) && self.is_near(*node))
            || !queue.nodes().all(|node| self.is_near(node))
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

    /// Whether the clients of `node` return at most half a commit after the quickest. A follower's
    /// need a round trip more than the leader's, and all who share their commit would wait for that.
    fn is_near(&self, node: NodeId) -> bool {
        let in_step = self
            .nodes
            .values()
            .filter(|gather| gather.awaited_count() > 0);
        let quickest = in_step.map(|gather| gather.return_time).min();
        let known = self.nodes.get(&node).zip(quickest);
        known.is_some_and(|(gather, quickest)| {
            gather.return_time <= quickest + gather.commit_time / 2
        })
    }
}
