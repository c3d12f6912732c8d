//! Detects active faults after each tick and marks them in the history, whatever injected them.

#[cfg(test)]
mod tests;

use std::fmt;

use kelp_raft::NodeId;

use super::World;
use crate::history::Mark;
use crate::sim::cluster::Cluster;
use crate::sim::node::SimNode;
use crate::sim::{Fact, Host, Weather};

/// A mark lists up to this many routes, and only their count beyond that.
const NAMED_WAYS_MAX: usize = 8;

/// An active fault.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Trouble {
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
    /// These routes are cut.
    Cut(Vec<(Host, Host)>),
}

/// The active faults at the previous tick.
#[derive(Debug, Default)]
pub(super) struct Troubles {
    all: Vec<Trouble>,
    /// The leader that reaches no majority, if there is one.
    cut_off: Option<NodeId>,
    /// Starts of processes.
    lives: u64,
}

impl World {
    /// Marks the faults that began or ended since the last call.
    pub(super) fn mark_troubles(&mut self) {
        let history = self.frame.history();
        let now = self.cluster.now();
        let all = troubles(&self.cluster, self.plan.weather);
        let lives = self.cluster.nodes().map(SimNode::lives).sum();
        let before = std::mem::replace(&mut self.troubles.lives, lives);
        let was_down = |trouble: &Trouble| matches!(trouble, Trouble::Down(_));
        if before > 0 && lives > before && !self.troubles.all.iter().any(was_down) {
            // A process was restarted within one tick.
            history.nemesis(now, "a process ends and starts", Mark::Done);
        }
        if all == self.troubles.all {
            return;
        }
        for ended in self.troubles.all.iter().filter(|old| !all.contains(old)) {
            history.nemesis(now, ended.to_string(), Mark::Ended);
        }
        for begun in all.iter().filter(|new| !self.troubles.all.contains(new)) {
            history.nemesis(now, begun.to_string(), Mark::Begun);
        }
        self.troubles.all = all;
        self.find_leader_cut_off();
    }

    /// Records a fact if the leader has just been cut off during a flush.
    fn find_leader_cut_off(&mut self) {
        let cut = self.troubles.all.iter().find_map(|trouble| match trouble {
            Trouble::Cut(ways) => Some(ways),
            _ => None,
        });
        let cut_off = cut.and_then(|ways| {
            let leader = self.cluster.leader()?;
            let nodes = self.cluster.ids();
            (reached(leader, &nodes, ways) <= nodes.len() / 2).then_some(leader)
        });
        let before = std::mem::replace(&mut self.troubles.cut_off, cut_off);
        if let Some(leader) = cut_off.filter(|_| before != cut_off) {
            let replica = self.cluster.node(leader).replica();
            if replica.is_some_and(|replica| replica.inspect_work().frozen_memtables > 0) {
                self.facts.record(Fact::LeaderCutFlushing);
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

fn troubles(cluster: &Cluster, usual: Weather) -> Vec<Trouble> {
    let mut all = Vec::new();
    let usual_speed = cluster.setup().disk_speed();
    for node in cluster.nodes() {
        let id = node.id();
        if !node.is_up() {
            all.push(Trouble::Down(id));
        }
        if node.is_frozen() {
            all.push(Trouble::Frozen(id));
        }
        if cluster.is_damaged(id) {
            all.push(Trouble::Damaged(id));
        }
        if node.skew_millis() != 0 {
            all.push(Trouble::Clock(id));
        }
        if let Some(trouble) = node.disk().trouble(usual_speed) {
            all.push(Trouble::Disk(id, trouble));
        }
    }
    if cluster.network().weather() != usual {
        all.push(Trouble::Storm);
    }
    let cut = cluster.network().cut_ways();
    if !cut.is_empty() {
        all.push(Trouble::Cut(cut));
    }
    all
}

impl fmt::Display for Trouble {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Down(node) => write!(formatter, "n{node} down"),
            Self::Frozen(node) => write!(formatter, "n{node} frozen"),
            Self::Damaged(node) => write!(formatter, "n{node} damaged"),
            Self::Clock(node) => write!(formatter, "n{node} clock"),
            Self::Disk(node, trouble) => write!(formatter, "n{node} disk {trouble}"),
            Self::Storm => formatter.write_str("storm"),
            Self::Cut(ways) if ways.len() > NAMED_WAYS_MAX => {
                write!(formatter, "cut {} ways", ways.len())
            }
            Self::Cut(ways) => {
                formatter.write_str("cut")?;
                ways.iter()
                    .try_for_each(|(from, to)| write!(formatter, " {from}>{to}"))
            }
        }
    }
}
