//! Faults of processes and machines.

use std::time::Duration;

use kelp_state::NodeId;

use super::{Remedy, hit, one, some};
use crate::sim::SimRng;
use crate::sim::cluster::Cluster;
use crate::sim::net::Death;

/// Time that a process is given to end gracefully.
const GRACE: Duration = Duration::from_secs(2);

/// Ends the processes of `target`, or of some nodes.
pub(super) fn kill(
    cluster: &mut Cluster,
    rng: &SimRng,
    target: Option<Vec<NodeId>>,
    death: Death,
) -> Option<Vec<Remedy>> {
    let nodes = hit(cluster, target.unwrap_or_else(|| some(cluster, rng)))?;
    cluster.kill_all(&nodes, death);
    Some(vec![Remedy::Start(nodes)])
}

pub(super) fn freeze(cluster: &mut Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let mut nodes = some(cluster, rng);
    nodes.retain(|node| cluster.node(*node).is_up() && !cluster.node(*node).is_frozen());
    let nodes = hit(cluster, nodes)?;
    for node in &nodes {
        cluster.freeze(*node, true);
    }
    Some(vec![Remedy::Thaw(nodes)])
}

/// Stalls processes or disks. With all followers stalled, the leader takes writes that commit late.
pub(super) fn stall(cluster: &mut Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let leader = cluster.leader()?;
    let mut nodes = cluster.others(leader);
    match rng.below(5) {
        _ if nodes.is_empty() => nodes = vec![leader],
        0 => nodes = vec![leader],
        1 | 2 => nodes = vec![*rng.pick(&nodes)],
        _ => {}
    }
    let nodes = hit(cluster, nodes)?;
    if rng.chance(500) {
        for node in &nodes {
            cluster.disk(*node).set_stalled(true);
        }
        return Some(vec![Remedy::Unstall(nodes)]);
    }
    for node in &nodes {
        cluster.freeze(*node, true);
    }
    Some(vec![Remedy::Thaw(nodes)])
}

/// Stops one node gracefully. The supervisor restarts it.
pub(super) fn restart(cluster: &mut Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let nodes = hit(cluster, vec![one(cluster, rng)])?;
    for node in nodes {
        cluster.stop(node, GRACE);
    }
    Some(Vec::new())
}

/// Transfers leadership to a random other node.
pub(super) fn transfer(cluster: &mut Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let leader = cluster.leader()?;
    let others = cluster.others(leader);
    if others.is_empty() {
        return None;
    }
    let to = *rng.pick(&others);
    cluster.node(leader).transfer_leader(to);
    Some(Vec::new())
}
