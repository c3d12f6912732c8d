//! Mixed-version clusters.

use std::time::Duration;

use bytes::Bytes;
use kelp_redis::layout::{owner_of, record_key};
use kelp_redis::{Store, inspect_collections};
use kelp_server::replica::features::{FIRST_RELEASE_FEATURES as OLD, KNOWN_FEATURES};
use kelp_state::{KnownFeatures, NodeId, PAGES_FEATURES};

use super::asking::Reads;
use super::{Scenario, demand, leader, reach};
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
        // Its writes are refused until the last node is upgraded.
        plan.add_redis_workload();
        // Without network faults, only a node can break a connection.
        plan.profile = NetProfile::CALM;
    },
    script: rolling,
};

/// Collections in rows are converted to pages while clients write them and leaders die.
pub(super) const CONVERSION: Scenario = Scenario {
    name: "conversion-to-pages",
    about: "a conversion of collections that a power cut or a new leader interrupts loses no member",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.knobs.features = KnownFeatures {
            newest: PAGES_FEATURES - 1,
            ..KNOWN_FEATURES
        };
        plan.workloads.push("redis-pages".to_owned());
    },
    script: conversion,
};

/// Time limit for the workload to fill its collections, and for a leader to log a step.
const STEP_TIME_MAX: Duration = Duration::from_mins(1);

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

fn conversion(world: &mut World) -> Result<(), Failure> {
    let all = world.cluster.ids();
    reach(world, STEP_TIME_MAX, "six collections in rows", |world| {
        unconverted(world).is_some_and(|records| records.len() == 6)
    })?;
    for node in &all {
        install(world, *node, KNOWN_FEATURES);
        world.demand_progress(&all, OUTAGE_MAX)?;
    }
    // The first record is of a collection that no client writes, so it changes only with a step.
    let first = |world: &World| unconverted(world).map(|records| records.first().cloned());
    while let Some(Some(record)) = world.pass_until_some(OUTAGE_MAX, first)? {
        let has_moved =
            |world: &World| first(world).is_some_and(|now| now.as_ref() != Some(&record));
        demand(world.pass_until(STEP_TIME_MAX, has_moved)?, || {
            format!("the leader logs no step of a conversion in {STEP_TIME_MAX:?}")
        })?;
        let node = leader(world)?;
        world.cluster.kill(node, Death::Power);
        world.pass(AWAY)?;
        world.cluster.start(node);
    }
    world.settle()?;
    must_use(world, KNOWN_FEATURES.newest)
}

/// The records of the collections that are not yet in pages, as the leader has them.
fn unconverted(world: &World) -> Option<Vec<Bytes>> {
    let records = |store: &dyn Store| {
        let prefixes = inspect_collections(store, Bytes::new(), 0, usize::MAX)?.unconverted;
        let owners = prefixes.iter().filter_map(|prefix| owner_of(prefix));
        let records = owners.map(|(database, key, _)| store.get(&record_key(database, &key)));
        records.filter_map(Result::transpose).collect()
    };
    let node = world.cluster.node(world.cluster.leader()?);
    node.observe(|inside| inside.raft.state().view().redis(0).ok()?.read(records).ok())?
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

fn must_use(world: &World, version: u32) -> Result<(), Failure> {
    let used = used(world);
    demand(used.iter().all(|used| *used == version), || {
        format!("feature versions {used:?} are used where it should be {version}")
    })
}
