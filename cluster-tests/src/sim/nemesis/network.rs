//! Faults of the network.

use std::time::Duration;

use kelp_state::NodeId;
use kelp_storage::raft::LogPosition;

use super::{Remedy, one};
use crate::sim::cluster::Cluster;
use crate::sim::net::{Cut, NetProfile};
use crate::sim::workload::probe;
use crate::sim::{Host, SimRng};

pub(super) fn isolate(
    cluster: &mut Cluster,
    rng: &SimRng,
    target: Option<Vec<NodeId>>,
) -> Option<Vec<Remedy>> {
    let node = target.map_or_else(|| one(cluster, rng), |nodes| nodes[0]);
    let directions = rng.below(4);
    let mut routes = Vec::new();
    for other in cluster.others(node) {
        // Both directions in half of the cases, else only inbound or only outbound.
        if directions != 0 {
            routes.push((node, other));
        }
        if directions != 1 {
            routes.push((other, node));
        }
    }
    cut(cluster, rng, &routes)
}

pub(super) fn halve(cluster: &mut Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let mut nodes = cluster.ids();
    rng.shuffle(&mut nodes);
    let (left, right) = nodes.split_at(nodes.len() / 2);
    let across = left.iter().flat_map(|left| {
        let pairs = right.iter().map(|right| (*left, *right));
        pairs.flat_map(|(left, right)| [(left, right), (right, left)])
    });
    let routes: Vec<(NodeId, NodeId)> = across.collect();
    cut(cluster, rng, &routes)
}

pub(super) fn cut_some(cluster: &mut Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let nodes = cluster.ids();
    let share = rng.within(100, 600);
    let mut routes = Vec::new();
    for from in &nodes {
        for to in &nodes {
            if from != to && rng.chance(share) {
                routes.push((*from, *to));
            }
        }
    }
    cut(cluster, rng, &routes)
}

pub(super) fn flap(cluster: &mut Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let node = one(cluster, rng);
    let others = cluster.others(node);
    if others.is_empty() {
        return None;
    }
    let other = *rng.pick(&others);
    cut(cluster, rng, &[(node, other), (other, node)])
}

pub(super) fn storm(cluster: &mut Cluster, rng: &SimRng, usual: NetProfile) -> Vec<Remedy> {
    cluster.network().set_profile(NetProfile {
        delay_min: Duration::from_micros(rng.within(100, 5_000)),
        delay_max: Duration::from_millis(rng.within(5, 300)),
        loss_permille: rng.within(0, 200),
        duplicate_permille: rng.within(0, 300),
        reorder_permille: rng.within(0, 300),
    });
    vec![Remedy::Calm(usual)]
}

/// Slows down the requests of some clients, their replies, or both. A node then holds parts of
/// requests, output that fills the window, and replies for clients that have left.
pub(super) fn slow_down_clients(cluster: &Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let slow = NetProfile {
        delay_min: Duration::from_millis(rng.within(20, 100)),
        delay_max: Duration::from_millis(rng.within(100, 3_000)),
        ..NetProfile::CALM
    };
    let mut clients = cluster.network().client_hosts();
    clients.retain(|client| *client != probe::HOST && rng.chance(400));
    let mut routes = Vec::new();
    for client in clients {
        let directions = rng.below(3);
        for node in cluster.ids().into_iter().map(Host::Node) {
            routes.extend((directions != 0).then_some((client, node)));
            routes.extend((directions != 1).then_some((node, client)));
        }
    }
    for (from, to) in &routes {
        cluster
            .network()
            .set_profile_between(*from, *to, Some(slow));
    }
    (!routes.is_empty()).then(|| vec![Remedy::FastClients(routes)])
}

/// The fault waits for this many uncommitted entries, so that there are replies to delay.
const UNACKNOWLEDGED_MIN: u64 = 2;

/// Probability per check of starting without them, in case clients write too little.
const ANYWAY_PERMILLE: u64 = 1;

/// Isolates the leader except for the replies of one follower. These arrive after the others have
/// probably elected a new leader, but before the requests time out.
pub(super) fn delay_replies(cluster: &Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let leader = cluster.leader()?;
    let seen = cluster.node(leader).replica()?.inspect();
    let index = |position: Option<LogPosition>| position.map_or(0, |at| at.index.get());
    let unacknowledged = index(seen.last).saturating_sub(index(seen.core_committed));
    if unacknowledged < UNACKNOWLEDGED_MIN && !rng.chance(ANYWAY_PERMILLE) {
        return None;
    }
    let others = cluster.others(leader);
    if others.len() < 2 {
        return None;
    }
    let (witness, leader) = (Host::Node(*rng.pick(&others)), Host::Node(leader));
    let timing = cluster.setup().knobs.timing;
    let late = NetProfile {
        delay_min: timing.election_max + timing.election_min,
        delay_max: 2 * timing.election_max,
        ..NetProfile::CALM
    };
    let network = cluster.network();
    network.set_profile_between(witness, leader, Some(late));
    let others = others.into_iter().map(Host::Node);
    let routes = others.flat_map(|other| [(leader, other), (other, leader)]);
    let routes: Vec<(Host, Host)> = routes.filter(|route| *route != (witness, leader)).collect();
    for (from, to) in &routes {
        network.cut(*from, *to, Cut::Silent);
    }
    Some(vec![
        Remedy::Heal(routes),
        Remedy::ResetDelay(witness, leader),
    ])
}

/// Cuts the routes, if any of them connects running nodes.
fn cut(cluster: &Cluster, rng: &SimRng, routes: &[(NodeId, NodeId)]) -> Option<Vec<Remedy>> {
    let is_up = |node: &NodeId| cluster.node(*node).is_up();
    if !routes.iter().any(|(from, to)| is_up(from) && is_up(to)) {
        return None;
    }
    let kind = *rng.pick(&[Cut::Silent, Cut::Silent, Cut::Reset, Cut::Late]);
    let routes = routes.iter();
    let routes: Vec<(Host, Host)> = routes
        .map(|(from, to)| (Host::Node(*from), Host::Node(*to)))
        .collect();
    for (from, to) in &routes {
        cluster.network().cut(*from, *to, kind);
    }
    Some(vec![Remedy::Heal(routes)])
}
