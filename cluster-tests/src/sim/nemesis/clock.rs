//! Faults of wall clocks.

use super::{Remedy, hit, some};
use crate::sim::SimRng;
use crate::sim::cluster::Cluster;

const HOUR_MILLIS: u64 = 60 * 60 * 1_000;

/// The largest jumps: two days.
const JUMP_MILLIS_MAX: u64 = 48 * HOUR_MILLIS;

/// Lets the wall clocks of some nodes or of all jump, ahead or back, by some milliseconds up to two days.
pub(super) fn jump(cluster: &mut Cluster, rng: &SimRng) -> Option<Vec<Remedy>> {
    let hit_all = rng.chance(300);
    let nodes = if hit_all {
        cluster.ids()
    } else {
        some(cluster, rng)
    };
    let nodes = hit(cluster, nodes)?;
    for node in &nodes {
        let scale = *rng.pick(&[100, 1_000, 60_000, 2 * HOUR_MILLIS, JUMP_MILLIS_MAX]);
        let size = i64::try_from(rng.below(scale)).unwrap_or(0);
        let millis = if rng.chance(500) { size } else { -size };
        cluster.node_mut(*node).skew(millis);
    }
    Some(vec![Remedy::Clocks(nodes)])
}
