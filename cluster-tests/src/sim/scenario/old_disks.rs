//! Detection of disks that have lost their newest data.

use std::path::Path;
use std::time::Duration;

use kelp_state::{Boot, NodeId};
use kelp_storage::DatabaseOptions;
use kelp_storage::raft::Renewal;

use super::{Scenario, demand_detection, offline_seams, reach, reach_enough_load, staged};
use crate::sim::disk::VolumeSnapshot;
use crate::sim::net::Death;
use crate::sim::setup::DIRECTORY;
use crate::sim::world::World;
use crate::sim::{Damage, DamageMode, DamageTarget, Failure, NetProfile, SimRng};

/// A volume is put back to a snapshot while its node is off. Only one node has what was acknowledged since, and that one is
/// down when the other two start.
pub(super) const ROLLED_BACK: Scenario = Scenario {
    name: "rolled-back-disk",
    about: "a node whose volume went back to a snapshot must not count as a keeper of what it \
            acknowledged since",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.profile = NetProfile::CALM;
    },
    script: rolled_back,
};

/// Flips a bit in the last synced entries and kills the only node. With odd seeds, one node of
/// three loses power instead, so that only its peers can detect the loss.
pub(super) const LAST_ENTRY: Scenario = Scenario {
    name: "damaged-last-entry",
    about: "damage to the last synced entries must not pass for a write that never ended",
    prepare: |plan| {
        let is_alone = plan.seed.is_multiple_of(2);
        plan.knobs.nodes = if is_alone { 1 } else { 3 };
        plan.profile = NetProfile::CALM;
        if is_alone {
            plan.budget = DamageMode::HaltNotLie;
        }
    },
    script: last_entry,
};

/// HARDSTATE of the only node loses its last start. With odd seeds, the power fails right after the
/// first write of that start, so that only the end of the log shows it.
pub(super) const OLD_COUNTER: Scenario = Scenario {
    name: "old-boot-counter",
    about: "a node that uses a boot number again takes new writes for repetitions",
    prepare: |plan| {
        plan.knobs.nodes = 1;
        plan.profile = NetProfile::CALM;
        plan.budget = DamageMode::HaltNotLie;
    },
    script: old_counter,
};

/// A volume is put back to its state after a first start that failed early, as on a taken port.
pub(super) const NEVER_STARTED: Scenario = Scenario {
    name: "back-to-no-start",
    about: "a volume that went back to before its first start must not pass for a new one",
    prepare: ROLLED_BACK.prepare,
    script: never_started,
};

/// Time for the reply to an append. The commit record, which would witness the entry, comes later.
const REPLY_TIME: Duration = Duration::from_millis(10);

/// Time limit for acknowledging enough operations to check.
const LOAD_MAX: Duration = Duration::from_mins(1);

/// Time limit for a healthy majority to make progress.
const OUTAGE_MAX: Duration = Duration::from_secs(10);

/// Enough time for a node to report its disk position to its peers.
const REPORT_TIME: Duration = Duration::from_secs(2);

/// How long the rolled-back node and the lagging node run without the third.
const ALONE: Duration = Duration::from_secs(5);

/// How long a start takes at most until it is refused.
const NOTICED_MAX: Duration = Duration::from_secs(20);

fn rolled_back(world: &mut World) -> Result<(), Failure> {
    let rng = SimRng::new(world.plan.seed).fork("rollback");
    reach_enough_load(world, LOAD_MAX)?;
    let mut nodes = world.cluster.ids();
    rng.shuffle(&mut nodes);
    let (old, behind, intact) = (nodes[0], nodes[1], nodes[2]);
    let snapshot = take_snapshot(world, old, &rng)?;
    // One node misses what comes now.
    let death = *rng.pick(&[Death::Process, Death::Power]);
    world.cluster.kill(behind, death);
    let committed = world.committed().end();
    world.demand_progress(&[old, intact], OUTAGE_MAX)?;
    // That operation may have been a read.
    reach(world, OUTAGE_MAX, "entries that two nodes hold", |world| {
        world.committed().end() > committed
    })?;
    let mut ends = [old, intact];
    rng.shuffle(&mut ends);
    for node in ends {
        world.cluster.kill(node, Death::Process);
        world.pass(rng.duration(Duration::ZERO, Duration::from_millis(500)))?;
    }
    world.cluster.roll_back(old, &snapshot);
    let mut starts = [old, behind];
    rng.shuffle(&mut starts);
    for node in starts {
        world.cluster.start(node);
        world.pass(rng.duration(Duration::ZERO, Duration::from_secs(2)))?;
    }
    world.pass(ALONE)?;
    demand_detection(world, old, NOTICED_MAX)?;
    world.cluster.start(intact);
    world.demand_progress(&[behind, intact], OUTAGE_MAX)
}

/// A snapshot of the running node, or of the stopped one before its next start.
fn take_snapshot(world: &mut World, node: NodeId, rng: &SimRng) -> Result<VolumeSnapshot, Failure> {
    if rng.chance(500) {
        let snapshot = world.cluster.disk(node).snapshot();
        let all = world.cluster.ids();
        world.demand_progress(&all, OUTAGE_MAX)?;
        world.pass(REPORT_TIME)?;
        return Ok(snapshot);
    }
    world.cluster.kill(node, Death::Process);
    let snapshot = world.cluster.disk(node).snapshot();
    world.cluster.start(node);
    reach(world, OUTAGE_MAX, "a node that takes part again", |world| {
        world.cluster.node(node).boot().is_some()
    })?;
    Ok(snapshot)
}

fn old_counter(world: &mut World) -> Result<(), Failure> {
    reach_enough_load(world, LOAD_MAX)?;
    let node = super::leader(world)?;
    world.cluster.kill(node, Death::Process);
    let snapshot = world.cluster.disk(node).snapshot();
    world.cluster.start(node);
    reach(world, OUTAGE_MAX, "a write of the next start", |world| {
        let node = world.cluster.node(node);
        let wrote = node.replica().map(|raft| raft.boot_of(node.id()).get());
        wrote.is_some() && wrote == node.boot()
    })?;
    if world.plan.seed.is_multiple_of(2) {
        world.pass(REPORT_TIME)?;
    }
    world.cluster.kill(node, Death::Power);
    let file = Path::new(DIRECTORY).join("HARDSTATE");
    let changed = world.cluster.disk(node).roll_back_file(&file, &snapshot);
    staged(matches!(changed, Ok(true)), "an earlier HARDSTATE")?;
    world.cluster.lose(node);
    world.cluster.start(node);
    demand_detection(world, node, NOTICED_MAX)
}

fn never_started(world: &mut World) -> Result<(), Failure> {
    reach_enough_load(world, LOAD_MAX)?;
    let nodes = world.cluster.ids();
    let node = *SimRng::new(world.plan.seed).fork("rollback").pick(&nodes);
    let id = world.cluster.node(node).observe(|at| at.database.id());
    let id = id.ok_or_else(|| super::not_staged("a node that serves", Duration::ZERO))?;
    // A running leader would notice the missing entries.
    world.cluster.kill_all(&nodes, Death::Process);
    world.cluster.wipe(node);
    let (options, seams) = (DatabaseOptions::default(), offline_seams(world, node));
    let made = Renewal::recreate(Path::new(DIRECTORY), options, seams, id, Boot::default());
    let made = made.map_err(|error| Failure::Demand(format!("no empty database: {error}")))?;
    made.close().expect("the disk does not fail");
    drop(made);
    world.cluster.start_all();
    demand_detection(world, node, NOTICED_MAX)?;
    world.demand_progress(&world.cluster.others(node), OUTAGE_MAX)
}

fn last_entry(world: &mut World) -> Result<(), Failure> {
    reach_enough_load(world, LOAD_MAX)?;
    let nodes = world.cluster.ids();
    let leader = super::leader(world)?;
    let follower = nodes.iter().copied().find(|node| *node != leader);
    let (node, death) = follower.map_or((leader, Death::Process), |node| (node, Death::Power));
    if follower.is_some() {
        // The last entries are acknowledged, and nothing comes behind them.
        world.end_clients();
        world.pass(REPORT_TIME)?;
    }
    let damaged = world.pass_until(LOAD_MAX, |world| {
        let disk = world.cluster.disk(node);
        let done = disk.damage(Damage::BitFlip, DamageTarget::LastEntries);
        done.is_some()
    })?;
    staged(damaged, "a log that has synced its last entries")?;
    if follower.is_some() {
        // A node may lose an entry whose acknowledgement has not reached the leader.
        world.pass(REPLY_TIME)?;
    }
    world.cluster.lose(node);
    world.cluster.kill(node, death);
    world.cluster.start(node);
    demand_detection(world, node, NOTICED_MAX)
}
