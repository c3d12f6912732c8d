//! Delays that save messages must end in time, also when the load changes.

use std::time::Duration;

use kelp_state::{LogIndex, NodeId, Watched};

use super::asking::{Answer, ask};
use super::reads::{cut_clients, heal_clients};
use super::{Scenario, demand, follower, leader, not_staged, seen, staged};
use crate::sim::plan::Plan;
use crate::sim::world::World;
use crate::sim::{DiskSpeed, Failure, NetProfile};

/// Writers on all nodes share their commits, and then leave one by one.
pub(super) const WRITERS_LEAVE: Scenario = Scenario {
    name: "writers-leave",
    about: "a batch that waits for a writer that has left must be sent without it",
    prepare: three_quick_nodes,
    script: writers_leave,
};

/// The last commit of a burst has no later entry to carry it.
pub(super) const WATCHED_FOLLOWER: Scenario = Scenario {
    name: "watched-follower",
    about: "a follower with a watch must learn of each commit at once",
    prepare: three_quick_nodes,
    script: watched_follower,
};

/// Each follower's disk stalls in turn, so that writes depend on the other.
pub(super) const SPARE_FOLLOWER: Scenario = Scenario {
    name: "spare-follower",
    about: "a follower that commits did not need must take over when the other stalls",
    prepare: three_quick_nodes,
    script: spare_follower,
};

/// Far more than a write takes, and less than the pauses between the nodes' own writes.
const WRITE_TIME_MAX: Duration = Duration::from_millis(500);

const WRITERS_PER_NODE: u32 = 8;

/// Enough for the nodes to find that the writers are in step.
const WRITES_MIN: u32 = 100;

/// A message takes at most two ticks of the simulator.
const NOTICE_TIME_MAX: Duration = Duration::from_millis(3);

fn three_quick_nodes(plan: &mut Plan) {
    plan.knobs.nodes = 3;
    plan.knobs.wire = false;
    plan.knobs.disk_speed = DiskSpeed::FAST;
    plan.knobs.entries.near_time_max = Duration::MAX;
    plan.profile = NetProfile::CALM;
}

fn writers_leave(world: &mut World) -> Result<(), Failure> {
    leader(world)?;
    let nodes = world.cluster.ids();
    cut_clients(world, &nodes);
    world.pass(Duration::from_secs(1))?;
    let mut writers = Vec::new();
    for node in &nodes {
        for number in 0..WRITERS_PER_NODE {
            writers.push(write(world, *node, WRITES_MIN + 20 * number));
        }
    }
    for writer in writers {
        last_write(world, &writer)?;
    }
    heal_clients(world, &nodes);
    Ok(())
}

fn watched_follower(world: &mut World) -> Result<(), Failure> {
    let (leading, watched) = (leader(world)?, follower(world)?);
    let nodes = world.cluster.ids();
    cut_clients(world, &nodes);
    world.pass(Duration::from_secs(1))?;
    let watch = ask(world, watched, |inside| async move {
        let key = Watched {
            database: 0,
            key: "never written".into(),
            is_prefix: false,
        };
        let changes = inside.raft.changes();
        changes.wait(&key, changes.through()).await;
    });
    for _ in 0..10 {
        world.pass(Duration::from_millis(300))?;
        let last = last_write(world, &write(world, leading, 10))?;
        let is_known = world.pass_until(NOTICE_TIME_MAX, |world| {
            let committed = seen(world, watched).and_then(|seen| seen.core_committed);
            committed.is_some_and(|committed| committed.index >= last)
        })?;
        demand(is_known, || {
            format!("node {watched} has a watch, and learns late of the commit of {last}")
        })?;
    }
    heal_clients(world, &nodes);
    staged(watch.take().is_none(), "a watch that lasts")
}

fn spare_follower(world: &mut World) -> Result<(), Failure> {
    let leading = leader(world)?;
    let nodes = world.cluster.ids();
    cut_clients(world, &nodes);
    world.pass(Duration::from_secs(1))?;
    for follower in world.cluster.others(leading).repeat(2) {
        // After its stall, a follower acknowledges late and is spare.
        last_write(world, &write(world, leading, 20))?;
        world.cluster.disk(follower).set_stalled(true);
        last_write(world, &write(world, leading, 20))?;
        world.cluster.disk(follower).set_stalled(false);
    }
    heal_clients(world, &nodes);
    Ok(())
}

/// Starts `count` writes at `node`, each after the reply to the last. Answers with the entry of the
/// last one, or with `None` if a write is late.
pub(super) fn write(world: &World, node: NodeId, count: u32) -> Answer<Option<LogIndex>> {
    ask(world, node, move |inside| async move {
        let mut last = None;
        for _ in 0..count {
            last = Some(inside.replica.write_nothing(WRITE_TIME_MAX).await?);
        }
        last
    })
}

fn last_write(world: &mut World, writer: &Answer<Option<LogIndex>>) -> Result<LogIndex, Failure> {
    let deadline = Duration::from_secs(30);
    let ended = writer.wait(world, deadline)?;
    let last = ended.ok_or_else(|| not_staged("a writer that ends", deadline))?;
    last.ok_or_else(|| Failure::Demand(format!("a write takes over {WRITE_TIME_MAX:?}")))
}
