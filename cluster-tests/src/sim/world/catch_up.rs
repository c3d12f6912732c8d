//! Waits for nodes that are behind, and tells a slow node from one that is stuck.

use std::collections::BTreeMap;
use std::time::Duration;

use kelp_raft::{LogIndex, NodeId, RaftStatus};

use super::World;
use crate::sim::Failure;
use crate::sim::facts::Fact;

/// A node that applies an entry later than this after its commit does not keep up with the load.
const APPLY_LAG_MAX: Duration = Duration::from_secs(1);

/// Enough deadlines for the snapshot in flight and a fresh one, at 30 s each on a slow disk.
const COPY_PERIODS_MAX: usize = 4;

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
        let (before, received) = (self.cluster.statuses(), self.snapshot_bytes_received());
        if self.pass_until(deadline.saturating_sub(APPLY_LAG_MAX), &mut done)? {
            return Ok(true);
        }
        let committed = self.committed().end();
        if self.pass_until(APPLY_LAG_MAX, &mut done)? {
            return Ok(true);
        }
        let is_copying = self.count(Fact::SnapshotInstalled) != installed
            || self.snapshot_bytes_received() > received;
        if !self.is_outrun(&before, committed) && !is_copying {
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
    /// hundreds. A link with a window of 4 KiB carries less than 1 MB of log per second.
    fn pass_while_copying(
        &mut self,
        deadline: Duration,
        mut done: impl FnMut(&Self) -> bool,
    ) -> Result<bool, Failure> {
        for _ in 0..COPY_PERIODS_MAX {
            let (before, received) = (self.cluster.statuses(), self.snapshot_bytes_received());
            let committed = self.committed().end();
            if self.pass_until(deadline, &mut done)? {
                return Ok(true);
            }
            if self.snapshot_bytes_received() <= received && !self.is_outrun(&before, committed) {
                break;
            }
        }
        Ok(false)
    }

    /// Whether a node has applied entries since `before`, but not all below `committed`. A node
    /// that has applied nothing is stuck, not slow.
    fn is_outrun(&self, before: &BTreeMap<NodeId, RaftStatus>, committed: LogIndex) -> bool {
        self.cluster.statuses().iter().any(|(node, status)| {
            let advances = before
                .get(node)
                .is_none_or(|old| old.applied < status.applied);
            advances
                && status
                    .applied
                    .is_some_and(|applied| applied.next() < committed)
        })
    }

    fn snapshot_bytes_received(&self) -> u64 {
        let statuses = self.cluster.statuses().into_values();
        statuses.map(|status| status.snapshots.received_bytes).sum()
    }
}
