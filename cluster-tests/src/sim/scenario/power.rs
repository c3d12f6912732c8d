//! Acknowledged writes must survive power loss.

use std::time::Duration;

use super::{Scenario, demand, staged};
use crate::sim::net::Death;
use crate::sim::world::World;
use crate::sim::{Fact, Failure, SimRng};

/// All machines lose their power at once, under load, again and again. NATS 2.12.1 acknowledged
/// writes before they were synced, and lost them so.
pub(super) const BLACKOUTS: Scenario = Scenario {
    name: "blackouts",
    about: "what was acknowledged must be there after all machines lost their power (NATS 2.12.1)",
    prepare: |plan| plan.knobs.nodes = plan.knobs.nodes.clamp(3, 5),
    script: black_out,
};

/// A single-node cluster loses power under load. etcd acknowledged unsynced writes (etcd#14370).
pub(super) const ALONE: Scenario = Scenario {
    name: "power-cut-of-one",
    about: "the only node must have synced what it acknowledged (etcd#14370)",
    prepare: |plan| plan.knobs.nodes = 1,
    script: black_out,
};

/// Bounds on power cuts, which continue until one loses unsynced data.
const CUTS_MIN: u64 = 10;
const CUTS_MAX: u64 = 40;

/// How long traffic continues before a cut, at most.
const LOAD_MAX: Duration = Duration::from_millis(1_500);

/// How long a cluster may take from its start until it acknowledges something: elections with the
/// longest timing, and a start on a slow disk.
const BACK_MAX: Duration = Duration::from_secs(10);

fn black_out(world: &mut World) -> Result<(), Failure> {
    let rng = SimRng::new(world.plan.seed).fork("power cuts");
    let all = world.cluster.ids();
    let dark = world.count(Fact::AllNodesDown);
    let lossy = lossy_cuts(world);
    let mut cuts = 0;
    while cuts < CUTS_MIN || (cuts < CUTS_MAX && lossy_cuts(world) == lossy) {
        cuts += 1;
        world.pass(rng.duration(Duration::ZERO, LOAD_MAX))?;
        world.cluster.kill_all(&all, Death::Power);
        world.pass(rng.duration(Duration::from_millis(1), Duration::from_secs(1)))?;
        world.cluster.start_all();
        world.demand_progress(&all, BACK_MAX)?;
    }
    staged(
        world.count(Fact::AllNodesDown) - dark >= cuts,
        "no process anywhere, once for each cut",
    )?;
    staged(
        lossy_cuts(world) > lossy,
        "a power cut that takes what was not synced",
    )?;
    let serve = |world: &World| {
        let nodes = world.cluster.nodes();
        nodes.filter(|node| node.inside().is_some()).count() == all.len()
    };
    let back = world.pass_until(BACK_MAX, serve)?;
    demand(back, || {
        format!("not all nodes serve {BACK_MAX:?} after their start")
    })
}

/// The number of power cuts that lost unsynced data.
fn lossy_cuts(world: &World) -> u64 {
    let nodes = world.cluster.nodes();
    nodes
        .map(|node| node.disk().counters().lossy_power_cuts)
        .sum()
}
