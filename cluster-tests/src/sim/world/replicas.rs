//! Passes each replica to the invariants of its shard.

use kelp_raft::Raft;
use kelp_state::{GroupId, LogIndex};

use super::World;
use crate::sim::Failure;
use crate::sim::invariants::{CommittedLog, Process};

impl World {
    /// The committed entries of a shard that has run. Those of its ancestors come first.
    pub(crate) fn committed_in(&self, shard: GroupId) -> &CommittedLog {
        self.invariants[&shard].committed()
    }

    /// Ends the checks of Raft in `shard`, before a recovery breaks its rules.
    pub(crate) fn stop_checking(&mut self, shard: GroupId) {
        self.unchecked = Some(shard);
    }

    pub(super) fn check_replicas(&mut self) -> Result<(), Failure> {
        let nodes = self.cluster.nodes();
        let replicas: Vec<_> = nodes
            .filter_map(|node| Some((node, node.replica()?)))
            .collect();
        for (_, raft) in &replicas {
            if !self.invariants.contains_key(&raft.group())
                && let Some((parent, suspend)) = origin(raft)
            {
                let child = self.invariants[&parent].child(suspend);
                self.invariants.insert(raft.group(), child);
            }
        }
        for (shard, invariants) in &mut self.invariants {
            if self.unchecked == Some(*shard) {
                continue;
            }
            let (mut processes, mut clocks) = (Vec::new(), Vec::new());
            for (node, raft) in replicas.iter().filter(|(_, raft)| raft.group() == *shard) {
                processes.push(Process {
                    node: node.id(),
                    incarnation: node.starts(),
                    boot: node.boot(),
                    replica: Some(raft),
                });
                if !node.is_frozen() {
                    clocks.extend(node.shown_clock());
                }
            }
            invariants.check(self.cluster.now(), &processes)?;
            invariants.check_clocks(self.cluster.now(), &clocks)?;
        }
        Ok(())
    }
}

/// The parent of an undecided child, and its entry `suspend`.
fn origin(raft: &Raft) -> Option<(GroupId, LogIndex)> {
    let state = raft.shard_state()?;
    Some((state.origin?.parent, state.suspension?.index))
}
