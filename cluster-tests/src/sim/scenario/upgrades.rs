//! Mixed-version clusters.

use std::time::Duration;

use kelp_server::replica::features::{KNOWN_FEATURES, SERVING_FEATURES};
use kelp_state::{KnownFeatures, NodeId};

use super::asking::Reads;
use super::{Scenario, demand};
use crate::sim::net::Death;
use crate::sim::world::World;
use crate::sim::{Failure, NetProfile};

/// A rolling upgrade, then a downgrade of one node. Using a feature before all nodes support it
/// makes replicas diverge, as a new command does in Redis Cluster or a new record in etcd.
pub(super) const ROLLING: Scenario = Scenario {
    name: "rolling-upgrade",
    about: "what a new version brings is used once all nodes have it, and an older program is refused then",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.knobs.features = OLD;
        plan.add_redis_workload();
        // Without network faults, only a node can break a connection.
        plan.profile = NetProfile::CALM;
    },
    script: rolling,
};

/// What the last release supports.
const OLD: KnownFeatures = KnownFeatures {
    newest: SERVING_FEATURES,
    ..KNOWN_FEATURES
};

/// Long enough for the other nodes to raise the feature version by mistake.
const AWAY: Duration = Duration::from_secs(3);

/// Time limit for a healthy majority to make progress.
const OUTAGE_MAX: Duration = Duration::from_secs(10);

fn rolling(world: &mut World) -> Result<(), Failure> {
    let all = world.cluster.ids();
    for node in &all {
        // First it is only away for a while: the others must wait for it.
        world.cluster.kill(*node, Death::Process);
        world.pass(AWAY)?;
        world.cluster.start(*node);
        world.settle()?;
        must_use(world, OLD.newest)?;
        install(world, *node, KNOWN_FEATURES);
        world.demand_progress(&all, OUTAGE_MAX)?;
        read_from_all(world)?;
    }
    world.pass_until(OUTAGE_MAX, |world| {
        used(world) == vec![KNOWN_FEATURES.newest; 3]
    })?;
    must_use(world, KNOWN_FEATURES.newest)?;

    let back = all[0];
    install(world, back, OLD);
    let refused = world.pass_until(OUTAGE_MAX, |world| {
        let mut exits = world.cluster.exits(back);
        exits.any(|exit| exit.reason.contains("install a newer one"))
    })?;
    demand(refused, || {
        format!("node {back} works with a program that is too old")
    })?;
    let rest = world.cluster.others(back);
    world.demand_progress(&rest, OUTAGE_MAX)?;
    install(world, back, KNOWN_FEATURES);
    world.settle()
}

/// Reads through each node and asserts that no unsupported message closes a connection.
fn read_from_all(world: &mut World) -> Result<(), Failure> {
    world.settle()?;
    let broken = |world: &World| {
        let counters = world.cluster.network().counters();
        counters.broken - counters.clients_lost
    };
    let before = broken(world);
    for node in world.cluster.ids() {
        let mut reads = Reads::default();
        for _ in 0..100 {
            reads.ask(world, node);
            world.pass(Duration::from_millis(5))?;
            reads.verify()?;
        }
        demand(reads.served > 0, || format!("node {node} serves no read"))?;
    }
    let count = broken(world) - before;
    demand(count == 0, || {
        format!("{count} connections broke between programs of two versions")
    })
}

/// Restarts the node with another binary version.
fn install(world: &mut World, node: NodeId, known: KnownFeatures) {
    world.cluster.kill(node, Death::Process);
    world.cluster.node_mut(node).install(known);
    world.cluster.start(node);
}

/// The feature versions that running nodes see in their state.
fn used(world: &World) -> Vec<u32> {
    let nodes = world.cluster.nodes();
    let used = nodes.filter_map(|node| {
        node.observe(|inside| inside.raft.state().view().features().ok())
            .flatten()
    });
    used.collect()
}

pub(super) fn must_use(world: &World, version: u32) -> Result<(), Failure> {
    let used = used(world);
    demand(used.iter().all(|used| *used == version), || {
        format!("feature versions {used:?} are used where it should be {version}")
    })
}
