//! Waits for nodes that are behind, and tells a slow node from one that is stuck.

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_raft::RaftStatus;
use kelp_state::{LogIndex, NodeId};

use super::World;
use crate::sim::Failure;
use crate::sim::facts::Fact;

/// A node that applies an entry later than this after its commit does not keep up with the load.
const APPLY_LAG_MAX: Duration = Duration::from_secs(1);

/// Enough deadlines for the snapshot in flight and a fresh one, at 30 s each on a slow disk.
const COPY_PERIODS_MAX: usize = 4;

/// The size of a full append.
const APPEND_BYTES: usize = 2 << 20;

/// What the nodes had received and applied at the start of a period.
struct PeriodStart {
    statuses: BTreeMap<NodeId, RaftStatus>,
    slow_link_bytes: BTreeMap<NodeId, usize>,
    snapshot_bytes: u64,
}

impl World {
    /// Like `pass_until`, for a condition that needs nodes to catch up. If the load is too much for
    /// one, they get the same time again with the clients paused.
    ///
    /// Most plans keep so little log for a transfer that steady writes outdate each snapshot before
    /// it is installed. That is the documented limit of `LogRetention`. And with tiny memtables on a slow
    /// disk, a follower can apply more slowly than the majority commits; it then says it is not ready.
    pub(super) fn pass_until_caught_up(
        &mut self,
        deadline: Duration,
        mut done: impl FnMut(&Self) -> bool,
    ) -> Result<bool, Failure> {
        let installed = self.count(Fact::SnapshotInstalled);
        let start = self.start_period();
        if self.pass_until(deadline.saturating_sub(APPLY_LAG_MAX), &mut done)? {
            return Ok(true);
        }
        let committed = self.committed().end();
        if self.pass_until(APPLY_LAG_MAX, &mut done)? {
            return Ok(true);
        }
        if self.count(Fact::SnapshotInstalled) == installed
            && !self.is_catching_up(&start, committed)
        {
            return Ok(false);
        }
        self.note("clients pause");
        self.env.set_paused(true);
        let is_done = self.pass_while_copying(deadline, done);
        self.env.set_paused(false);
        is_done
    }

    /// Like `pass_until`, and repeats the time while a snapshot or a backlog of the log keeps
    /// arriving. The receiver of a snapshot syncs each table, and a plan with tiny tables has
    /// hundreds. A slow link needs seconds for each full append.
    fn pass_while_copying(
        &mut self,
        deadline: Duration,
        mut done: impl FnMut(&Self) -> bool,
    ) -> Result<bool, Failure> {
        for _ in 0..COPY_PERIODS_MAX {
            let start = self.start_period();
            let committed = self.committed().end();
            if self.pass_until(deadline, &mut done)? {
                return Ok(true);
            }
            if !self.is_catching_up(&start, committed) {
                break;
            }
        }
        Ok(false)
    }

    fn start_period(&self) -> PeriodStart {
        let (statuses, network) = (self.cluster.statuses(), self.cluster.network());
        let nodes = statuses.keys();
        PeriodStart {
            slow_link_bytes: nodes
                .map(|id| (*id, network.slow_link_bytes(*id)))
                .collect(),
            snapshot_bytes: self.snapshot_bytes_received(),
            statuses,
        }
    }

    /// Whether snapshot bytes have arrived since `start`, or a node that is behind `committed` has
    /// advanced.
    fn is_catching_up(&self, start: &PeriodStart, committed: LogIndex) -> bool {
        let is_behind =
            |status: &RaftStatus| status.applied.is_some_and(|at| at.next() < committed);
        let statuses = self.cluster.statuses();
        let mut behind = statuses.iter().filter(|(_, status)| is_behind(status));
        self.snapshot_bytes_received() > start.snapshot_bytes
            || behind.any(|(node, status)| self.has_advanced(start, *node, status))
    }

    /// A node that has applied nothing is stuck, unless its slow link was busy. There the leader
    /// sends an append again until it has doubled the deadline often enough.
    fn has_advanced(&self, start: &PeriodStart, node: NodeId, status: &RaftStatus) -> bool {
        let before = start.statuses.get(&node);
        let received = self.cluster.network().slow_link_bytes(node);
        let is_busy = |before: &usize| received - before >= APPEND_BYTES;
        before.is_none_or(|before| before.applied < status.applied)
            || start.slow_link_bytes.get(&node).is_some_and(is_busy)
    }

    fn snapshot_bytes_received(&self) -> u64 {
        let statuses = self.cluster.statuses().into_values();
        statuses.map(|status| status.snapshots.received_bytes).sum()
    }
}
