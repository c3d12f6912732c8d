//! Retried writes must apply once, and wiped nodes must not rejoin.

use std::time::Duration;

use kelp_state::NodeId;

use super::{Scenario, demand, follower, leader, reach, seen, staged};
use crate::sim::net::Death;
use crate::sim::world::World;
use crate::sim::{Fact, Failure, NetProfile};

/// Kills successive leaders during increments and appends, so that writes in flight are resent to
/// the next leader. jetcd 0.8.2 retried such writes and applied them twice.
pub(super) const RETRIED: Scenario = Scenario {
    name: "retries-across-leaders",
    about: "a write that is handed to one leader after the other must happen once (jetcd 0.8.2)",
    prepare: |plan| {
        plan.knobs.nodes = plan.knobs.nodes.clamp(3, 5);
        plan.profile = NetProfile::CALM;
        plan.clients = 8;
        plan.workloads = ["counter", "append", "retries"].map(str::to_owned).into();
        plan.add_redis_workload();
    },
    script: retried,
};

/// A node comes back under its old id with an empty disk. It has forgotten what it voted and what
/// it acknowledged, so with it a majority could forget, too (etcd-io/raft#349).
pub(super) const WIPED: Scenario = Scenario {
    name: "wiped-node",
    about: "a node that comes back with an empty disk must be refused (etcd-io/raft#349)",
    prepare: |plan| {
        plan.knobs.nodes = plan.knobs.nodes.clamp(3, 5);
        // The peer handshake carries the id of the data directory.
        plan.knobs.wire = true;
        plan.profile = NetProfile::CALM;
    },
    script: wiped,
};

/// Bounds on leader kills, which continue until a write has been sent to two leaders.
const DEATHS_MIN: u64 = 8;
const DEATHS_MAX: u64 = 40;

/// Time limit for a majority to make progress without its leader.
const OUTAGE_MAX: Duration = Duration::from_secs(8);

/// How long all nodes surely take to apply the announcement of a node that started with them.
const ANNOUNCED: Duration = Duration::from_secs(5);

/// How long a refused node may take to end.
const REFUSED_MAX: Duration = Duration::from_secs(10);

/// How long it is watched after that.
const WATCHED: Duration = Duration::from_secs(10);

fn retried(world: &mut World) -> Result<(), Failure> {
    let retried = |world: &World| world.count(Fact::ForwardedBatchRetriedUnderNextLeader);
    let mut deaths = 0;
    while deaths < DEATHS_MIN || (deaths < DEATHS_MAX && retried(world) == 0) {
        deaths += 1;
        let old = leader(world)?;
        let rest = world.cluster.others(old);
        // Only a write that survives its leader without a reply can be committed twice.
        // The check after the loop tells whether such a moment was hit.
        world.pass_until(Duration::from_secs(1), |world| {
            let committed = seen(world, old).and_then(|seen| seen.core_committed);
            let last = |node: &NodeId| seen(world, *node).and_then(|seen| seen.last);
            rest.iter().all(|node| last(node) > committed)
        })?;
        world.cluster.kill(old, Death::Process);
        world.demand_progress(&rest, OUTAGE_MAX)?;
        world.cluster.start(old);
        world.pass(Duration::from_secs(1))?;
    }
    staged(retried(world) > 0, "a write that was handed to two leaders")
}

fn wiped(world: &mut World) -> Result<(), Failure> {
    world.pass(ANNOUNCED)?;
    let node = follower(world)?;
    let rest = world.cluster.others(node);
    world.cluster.kill(node, Death::Power);
    world.cluster.wipe(node);
    world.cluster.start(node);
    let refused = |world: &World| {
        let mut exits = world.cluster.exits(node);
        exits.any(|exit| exit.reason.contains("emptied or replaced"))
    };
    reach(world, REFUSED_MAX, "a node that is refused", refused)?;
    let until = world.cluster.now() + WATCHED;
    while world.cluster.now() < until {
        world.demand_progress(&rest, OUTAGE_MAX)?;
        demand(world.cluster.node(node).inside().is_none(), || {
            format!("node {node} serves on an empty disk")
        })?;
    }
    Ok(())
}
