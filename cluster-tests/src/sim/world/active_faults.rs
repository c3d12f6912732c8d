//! Detects active faults after each tick and marks them in the history, whatever injected them.

#[cfg(test)]
mod tests;

use std::fmt;

use kelp_history::Mark;
use kelp_state::NodeId;

use super::World;
use crate::sim::cluster::Cluster;
use crate::sim::node::SimNode;
use crate::sim::{Fact, Host, NetProfile};

/// A mark lists up to this many routes, and only their count beyond that.
const NAMED_ROUTES_MAX: usize = 8;

/// An active fault.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ActiveFault {
    /// A node has no process.
    Down(NodeId),
    /// Its process is frozen.
    Frozen(NodeId),
    /// Its disk does not hold what was written.
    Damaged(NodeId),
    /// Its wall clock is wrong.
    Clock(NodeId),
    /// Its disk has the named fault.
    Disk(NodeId, &'static str),
    /// The network is worse than usual.
    Storm,
    /// Lookups of names are wrong, slow or fail.
    Names,
    /// These routes are cut.
    Cut(Vec<(Host, Host)>),
}

/// The active faults at the previous tick.
#[derive(Debug, Default)]
pub(super) struct ActiveFaults {
    all: Vec<ActiveFault>,
    /// The leader that reaches no majority, if there is one.
    cut_off: Option<NodeId>,
    /// Starts of processes.
    starts: u64,
}

impl World {
    /// Marks the faults that began or ended since the last call.
    pub(super) fn mark_faults(&mut self) {
        let history = self.env.history();
        let now = self.cluster.now();
        let all = active_faults(&self.cluster, self.plan.profile);
        let starts = self.cluster.nodes().map(SimNode::starts).sum();
        let before = std::mem::replace(&mut self.active_faults.starts, starts);
        let was_down = |fault: &ActiveFault| matches!(fault, ActiveFault::Down(_));
        if before > 0 && starts > before && !self.active_faults.all.iter().any(was_down) {
            // A process was restarted within one tick.
            history.nemesis(now, "a process ends and starts", Mark::Done);
        }
        if all == self.active_faults.all {
            return;
        }
        let before = &self.active_faults.all;
        for ended in before.iter().filter(|old| !all.contains(old)) {
            history.nemesis(now, ended.to_string(), Mark::Ended);
        }
        for begun in all.iter().filter(|new| !before.contains(new)) {
            history.nemesis(now, begun.to_string(), Mark::Begun);
        }
        self.active_faults.all = all;
        self.find_leader_cut_off();
    }

    /// Records a fact if the leader has just been cut off during a flush.
    fn find_leader_cut_off(&mut self) {
        let cut = self.active_faults.all.iter().find_map(|fault| match fault {
            ActiveFault::Cut(routes) => Some(routes),
            _ => None,
        });
        let cut_off = cut.and_then(|routes| {
            let leader = self.cluster.leader()?;
            let nodes = self.cluster.ids();
            (reached(leader, &nodes, routes) <= nodes.len() / 2).then_some(leader)
        });
        let before = std::mem::replace(&mut self.active_faults.cut_off, cut_off);
        if let Some(leader) = cut_off.filter(|_| before != cut_off) {
            let replica = self.cluster.node(leader).replica();
            if replica.is_some_and(|replica| replica.inspect_work().frozen_memtables > 0) {
                self.finder.facts.record(Fact::LeaderCutFlushing);
            }
        }
    }
}

/// How many nodes this one can talk with in both directions, itself included.
fn reached(node: NodeId, nodes: &[NodeId], cut: &[(Host, Host)]) -> usize {
    let is_open = |other: &&NodeId| {
        let (one, other) = (Host::Node(node), Host::Node(**other));
        !cut.contains(&(one, other)) && !cut.contains(&(other, one))
    };
    nodes.iter().filter(is_open).count()
}

fn active_faults(cluster: &Cluster, usual: NetProfile) -> Vec<ActiveFault> {
    let mut all = Vec::new();
    let usual_speed = cluster.setup().knobs.disk_speed;
    for node in cluster.nodes() {
        let id = node.id();
        if !node.is_up() {
            all.push(ActiveFault::Down(id));
        }
        if node.is_frozen() {
            all.push(ActiveFault::Frozen(id));
        }
        if cluster.is_damaged(id) {
            all.push(ActiveFault::Damaged(id));
        }
        if node.skew_millis() != 0 {
            all.push(ActiveFault::Clock(id));
        }
        if let Some(fault) = node.disk().fault_state(usual_speed) {
            all.push(ActiveFault::Disk(id, fault));
        }
    }
    if cluster.network().profile() != usual {
        all.push(ActiveFault::Storm);
    }
    if cluster.network().has_name_fault() {
        all.push(ActiveFault::Names);
    }
    let cut = cluster.network().cut_routes();
    if !cut.is_empty() {
        all.push(ActiveFault::Cut(cut));
    }
    all
}

impl fmt::Display for ActiveFault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Down(node) => write!(formatter, "n{node} down"),
            Self::Frozen(node) => write!(formatter, "n{node} frozen"),
            Self::Damaged(node) => write!(formatter, "n{node} damaged"),
            Self::Clock(node) => write!(formatter, "n{node} clock"),
            Self::Disk(node, fault) => write!(formatter, "n{node} disk {fault}"),
            Self::Names => formatter.write_str("names"),
            Self::Storm => formatter.write_str("storm"),
            Self::Cut(routes) if routes.len() > NAMED_ROUTES_MAX => {
                write!(formatter, "cut {} ways", routes.len())
            }
            Self::Cut(routes) => {
                formatter.write_str("cut")?;
                routes
                    .iter()
                    .try_for_each(|(from, to)| write!(formatter, " {from}>{to}"))
            }
        }
    }
}
