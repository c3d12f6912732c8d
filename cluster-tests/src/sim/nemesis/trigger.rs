//! Triggers that time a fault to hit while a disk write is in flight.
//!
//! A fault at a random time usually hits an idle node, and misses write order and recovery bugs.

use std::time::Duration;

use kelp_raft::Role;
use kelp_state::NodeId;

use crate::sim::SimRng;
use crate::sim::cluster::Cluster;
use crate::sim::node::{Phase, SimNode};

/// How long a fault waits for its trigger before it starts anyway.
pub(super) const TRIGGER_TIMEOUT: Duration = Duration::from_secs(2);

/// Probability of firing per matching tick, which spreads faults over longer activities.
const FIRE_PERMILLE: u64 = 400;

/// A node activity that triggers a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trigger {
    /// Its process was started and does not serve yet.
    Starting,
    /// Its vote is not durable yet.
    Voting,
    /// It has entries that are not durable yet.
    Writing,
    /// It is flushing a memtable.
    Flushing,
    /// It is the leader during a membership change.
    Changing,
}

impl Trigger {
    /// A random trigger. `None` means that the fault starts at once.
    pub(super) fn draw(rng: &SimRng) -> Option<Self> {
        *rng.pick(&[
            None,
            None,
            Some(Self::Starting),
            Some(Self::Voting),
            Some(Self::Voting),
            Some(Self::Writing),
            Some(Self::Flushing),
            Some(Self::Changing),
        ])
    }

    /// A node with this activity, if the fault should start now.
    pub(super) fn pick_target(self, cluster: &Cluster, rng: &SimRng) -> Option<NodeId> {
        let nodes = cluster.nodes().filter(|node| self.is_of(node));
        let nodes: Vec<NodeId> = nodes.map(SimNode::id).collect();
        (!nodes.is_empty() && rng.chance(FIRE_PERMILLE)).then(|| *rng.pick(&nodes))
    }

    fn is_of(self, node: &SimNode) -> bool {
        if self == Self::Starting {
            return matches!(node.phase(), Some(Phase::Starting));
        }
        let Some(replica) = node.replica() else {
            return false;
        };
        match self {
            Self::Changing => {
                node.observe(|inside| {
                    let status = inside.raft.status();
                    status.role == Role::Leader && status.members_are_changing
                }) == Some(true)
            }
            Self::Starting => false,
            Self::Voting => {
                let seen = replica.inspect();
                seen.reported && seen.vote > seen.durable_vote
            }
            Self::Writing => {
                let seen = replica.inspect();
                seen.last > seen.durable
            }
            Self::Flushing => replica.inspect_work().frozen_memtables > 0,
        }
    }
}
