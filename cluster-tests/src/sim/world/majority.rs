//! Liveness: a healthy majority must keep making progress while the other nodes stay faulty.

use std::time::Duration;

use kelp_raft::NodeId;

use super::World;
use crate::sim::net::{Cut, Death};
use crate::sim::{Failure, Host};

/// Time limit for a healthy majority to make progress: a few elections at the slowest timing.
const PROGRESS_DEADLINE: Duration = Duration::from_secs(8);

/// Slightly above the usual maximum client timeout, so later replies belong to new requests.
const IN_FLIGHT_MAX: Duration = Duration::from_millis(1_100);

impl World {
    /// Heals a majority, breaks the other nodes, and asserts progress.
    pub(super) fn heal_core(&mut self) -> Result<(), Failure> {
        self.end_faults();
        let mut nodes = self.cluster.ids();
        self.rng.shuffle(&mut nodes);
        // A node with damaged data is out for good. Clients know the first nodes only, and must find
        // some of them.
        let first: Vec<NodeId> = self.cluster.setup().nodes().collect();
        nodes.sort_by_key(|node| (self.cluster.is_damaged(*node), !first.contains(node)));
        let (core, others) = nodes.split_at(nodes.len() / 2 + 1);
        let mut core = core.to_vec();
        core.sort_unstable();
        self.note(&format!("core {core:?}"));
        for node in others {
            self.break_for_good(*node, &core);
        }
        for node in &core {
            self.cluster.freeze(*node, false);
            self.cluster.start(*node);
        }
        let until = self.cluster.now() + self.plan.phases.core;
        while self.cluster.now() < until {
            self.pass(IN_FLIGHT_MAX)?;
            self.demand_progress(&core, PROGRESS_DEADLINE)?;
        }
        Ok(())
    }

    /// Asserts that a new operation is acknowledged within `deadline`. `core` is the majority.
    ///
    /// # Errors
    /// [`Failure::Stuck`], a panic or a violated invariant.
    pub fn demand_progress(&mut self, core: &[NodeId], deadline: Duration) -> Result<(), Failure> {
        let before = self.acknowledged();
        if self.pass_until(deadline, |world| world.acknowledged() > before)? {
            return Ok(());
        }
        Err(Failure::Stuck {
            core: core.to_vec(),
            deadline,
        })
    }

    fn break_for_good(&mut self, node: NodeId, core: &[NodeId]) {
        match self.rng.below(3) {
            0 => self.cluster.kill(node, Death::Power),
            1 => self.cluster.freeze(node, true),
            _ => {
                for other in core {
                    let (from, to) = (Host::Node(node), Host::Node(*other));
                    self.cluster.network().cut(from, to, Cut::Silent);
                    self.cluster.network().cut(to, from, Cut::Silent);
                }
            }
        }
    }
}
