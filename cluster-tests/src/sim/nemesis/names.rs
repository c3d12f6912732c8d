//! Faults of the names by which nodes dial each other.

use std::time::Duration;

use super::{Remedy, some};
use crate::sim::SimRng;
use crate::sim::cluster::Cluster;
use crate::sim::net::{Death, NameService};

/// The range of a slow lookup. Half of them take longer than a dial may.
const SLOW: [Duration; 2] = [Duration::from_millis(500), Duration::from_millis(3_500)];

/// Moves the nodes ahead of their names, or breaks the name service.
pub(super) fn disturb(cluster: &mut Cluster, rng: &SimRng) -> Vec<Remedy> {
    let service = match rng.below(6) {
        0 => NameService::Failing,
        1 => NameService::Silent,
        2 => NameService::Slow(rng.duration(SLOW[0], SLOW[1])),
        _ => {
            move_nodes(cluster, rng);
            return vec![Remedy::Names];
        }
    };
    cluster.network().set_name_service(service);
    vec![Remedy::Names]
}

/// A node that does not restart remembers the old addresses, and has links that hide the move.
fn move_nodes(cluster: &mut Cluster, rng: &SimRng) {
    cluster.network().move_nodes();
    let restarted = match rng.below(3) {
        0 => Vec::new(),
        1 => some(cluster, rng),
        _ => cluster.ids(),
    };
    for node in restarted {
        if cluster.node(node).is_up() {
            cluster.restart(node, Death::Process);
        }
    }
}
