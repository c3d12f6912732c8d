//! Liveness: each node of a healthy majority must write and read while the others stay faulty.

use std::collections::BTreeMap;
use std::sync::mpsc::channel;
use std::time::Duration;

use kelp_state::NodeId;

use super::World;
use crate::sim::net::{Cut, Death, NameService};
use crate::sim::node::SimNode;
use crate::sim::plan::FaultKind;
use crate::sim::workload::probe::Probe;
use crate::sim::{Failure, Host};

/// Time limit for a healed node to serve: a restart, a link that must time out, a few elections at
/// the slowest timing, and a snapshot.
const SERVICE_DEADLINE: Duration = Duration::from_secs(15);

/// The pause between two demands.
const DEMAND_PAUSE: Duration = Duration::from_secs(1);

/// Time for all nodes to dial each other: a start, a slow lookup, and a dial that is lost.
const REDIAL_TIME: Duration = Duration::from_secs(8);

impl World {
    /// Heals a majority, breaks the other nodes, and asserts progress.
    pub(super) fn heal_core(&mut self) -> Result<(), Failure> {
        self.end_faults();
        let lacks_names = self.plan.faults.contains(&FaultKind::Names) && self.rng.chance(500);
        if lacks_names {
            self.fail_name_service()?;
        }
        // Its successor needs new links.
        let lost_leader = self.cluster.leader().filter(|_| lacks_names);
        let mut nodes = self.cluster.ids();
        self.rng.shuffle(&mut nodes);
        // A node with damaged data is out for good. Clients know the first nodes only, and must find
        // some of them.
        let first: Vec<NodeId> = self.cluster.setup().nodes().collect();
        nodes.sort_by_key(|node| {
            let is_lost_leader = Some(*node) == lost_leader;
            (
                self.cluster.is_damaged(*node),
                !first.contains(node),
                is_lost_leader,
            )
        });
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
            self.pass(DEMAND_PAUSE)?;
            self.demand_service(&core)?;
        }
        Ok(())
    }

    /// Lets all nodes find each other at their current addresses, and then stops the name service.
    fn fail_name_service(&mut self) -> Result<(), Failure> {
        self.heal_all();
        let network = self.cluster.network().clone();
        let hosts: Vec<Host> = self.cluster.ids().into_iter().map(Host::Node).collect();
        for (place, from) in hosts.iter().enumerate() {
            for to in &hosts[..place] {
                network.cut(*from, *to, Cut::Reset);
                network.cut(*to, *from, Cut::Reset);
            }
        }
        network.heal_all();
        self.pass(REDIAL_TIME)?;
        let mut intact = self
            .cluster
            .nodes()
            .filter(|node| !self.cluster.is_damaged(node.id()));
        // A node that starts needs its names.
        if intact.all(SimNode::is_serving) {
            network.set_name_service(*self.rng.pick(&[NameService::Failing, NameService::Silent]));
        }
        Ok(())
    }

    /// Asserts that all nodes with intact data serve, unless the damage allows the cluster to halt.
    pub(super) fn demand_service_of_all(&mut self) -> Result<(), Failure> {
        if self.cluster.may_halt() {
            return Ok(());
        }
        let mut nodes = self.cluster.ids();
        nodes.retain(|node| !self.cluster.is_damaged(*node));
        self.demand_service(&nodes)
    }

    /// Asserts that a new write and then a read succeed through each of `nodes`.
    fn demand_service(&mut self, nodes: &[NodeId]) -> Result<(), Failure> {
        let (sender, news) = channel();
        let mut waiting = BTreeMap::new();
        for node in nodes.iter().copied() {
            waiting.insert(node, String::new());
            let (probe, sender) = (Probe::new(&self.env, node), sender.clone());
            self.cluster.clients().spawn(async move {
                let report = |reason| drop(sender.send((node, reason)));
                probe.until_served(|reason| report(Some(reason))).await;
                report(None);
            });
        }
        self.pass_until_caught_up(SERVICE_DEADLINE, |world| {
            for (node, reason) in news.try_iter() {
                match reason {
                    Some(reason) => waiting.insert(node, reason),
                    None => waiting.remove(&node),
                };
            }
            // A node that was removed just before has exited since.
            waiting.retain(|node, _| world.cluster.has(*node));
            waiting.is_empty()
        })?;
        waiting.pop_first().map_or(Ok(()), |(node, reason)| {
            Err(Failure::NotServing {
                node,
                deadline: SERVICE_DEADLINE,
                reason,
            })
        })
    }

    /// Asserts that a new operation is acknowledged within `deadline`, as a step of a scenario.
    /// `core` is the majority.
    ///
    /// # Errors
    /// [`Failure::Stuck`], a panic or a violated invariant.
    pub(crate) fn demand_progress(
        &mut self,
        core: &[NodeId],
        deadline: Duration,
    ) -> Result<(), Failure> {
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
