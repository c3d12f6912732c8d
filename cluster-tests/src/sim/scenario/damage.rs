//! Disk corruption must be detected and never served.

use std::path::PathBuf;
use std::time::Duration;

use kelp_state::NodeId;

use super::{
    Scenario, demand, demand_detection, follower, is_out, leader, not_staged, reach,
    reach_enough_load, staged,
};
use crate::sim::net::Death;
use crate::sim::plan::Plan;
use crate::sim::world::World;
use crate::sim::{
    Damage, DamageMode, DamageTarget, DiskFault, DiskFaultKind, Failure, FileClass, NetProfile,
    SimRng,
};

/// Flips bits in several files on every node and restarts all of them. The cluster may halt.
/// `TigerBeetle` before 0.16.11 failed on disjoint damage that left each block intact on a
/// majority.
pub(super) const EVERYWHERE: Scenario = Scenario {
    name: "damage-everywhere",
    about: "with damage on every node a cluster recovers or halts, and never lies \
            (TigerBeetle 0.16.11)",
    prepare: |plan| {
        flushes(plan);
        plan.budget = DamageMode::HaltNotLie;
    },
    script: everywhere,
};

/// Zeroes a sector in the middle of one node's log, then tries to transfer leadership to that node.
/// In NATS 2.12.1 such a node truncated its log, became leader, and made the others lose data.
pub(super) const BAD_LOG: Scenario = Scenario {
    name: "damaged-log-leads",
    about: "a node whose log is damaged must not make others forget (NATS 2.12.1)",
    prepare: |plan| {
        flushes(plan);
        scrubs(plan);
        plan.knobs.nodes = 5;
    },
    script: bad_log,
};

/// Zeroes a sector in the middle of a node's only log file. Later frames prove that it was durable,
/// so the node must not treat it as a torn tail and drop acknowledged entries.
pub(super) const BAD_END: Scenario = Scenario {
    name: "damage-like-a-torn-end",
    about: "a node must tell damage to its newest log file from a write that never ended",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.profile = NetProfile::CALM;
        plan.knobs.database.wal_file_bytes = 4 << 20;
    },
    script: bad_end,
};

/// Corrupts a table while all nodes are down. That node must report it and exit; the others serve.
pub(super) const COLD_START: Scenario = Scenario {
    name: "cold-start-damaged-table",
    about: "a cold start with a damaged table must do without that node, and say so",
    prepare: |plan| {
        flushes(plan);
        scrubs(plan);
        // Prevent compaction, which could delete the table without reading the damaged part.
        plan.knobs.database.level_0_compaction_tables = TABLES_MAX;
        plan.knobs.database.level_0_stop_tables = 2 * TABLES_MAX;
    },
    script: cold_start,
};

/// Reads of a follower's tables or log fail persistently. It must exit, as for corruption.
pub(super) const UNREADABLE: Scenario = Scenario {
    name: "unreadable-files",
    about: "a node whose disk does not read must notice it and leave, and the others continue",
    prepare: |plan| {
        flushes(plan);
        scrubs(plan);
    },
    script: unreadable,
};

/// Time limit for writing enough data to check or to damage.
const LOAD_MAX: Duration = Duration::from_mins(1);

/// Rounds of damage.
const ROUNDS: usize = 4;

/// How long each round continues after its damage.
const ROUND: Duration = Duration::from_secs(4);

/// Time limit for a healthy majority to make progress.
const OUTAGE_MAX: Duration = Duration::from_secs(10);

/// How long damage may stay unnoticed: some rounds of the scrub.
const UNNOTICED_MAX: Duration = Duration::from_secs(40);

/// Tables are written all the time.
fn flushes(plan: &mut Plan) {
    plan.knobs.nodes = plan.knobs.nodes.clamp(3, 5);
    plan.profile = NetProfile::CALM;
    plan.knobs.database.memtable_bytes = 8 << 10;
    plan.knobs.database.flush_interval = Duration::from_secs(1);
    plan.knobs.retention.flush_bytes = 8 << 10;
}

/// Enables continuous scrubbing and small log files.
fn scrubs(plan: &mut Plan) {
    plan.knobs.database.scrub_interval = Some(Duration::from_secs(2));
    plan.knobs.database.scrub_bytes_per_second = 1 << 20;
    plan.knobs.database.wal_file_bytes = 16 << 10;
    plan.knobs.retention.kept_bytes = 256 << 10;
}

/// More tables than a run flushes.
const TABLES_MAX: usize = 1_000;

fn everywhere(world: &mut World) -> Result<(), Failure> {
    let rng = SimRng::new(world.plan.seed).fork("damage");
    reach_enough_load(world, LOAD_MAX)?;
    let all = world.cluster.ids();
    for _ in 0..ROUNDS {
        for node in &all {
            world.cluster.kill(*node, Death::Process);
            let class = *rng.pick(&[
                FileClass::Wal,
                FileClass::Wal,
                FileClass::Table,
                FileClass::Table,
                FileClass::Manifest,
                FileClass::HardState,
            ]);
            world.cluster.damage(*node, Damage::BitFlip, class);
        }
        world.cluster.start_all();
        world.pass(ROUND)?;
    }
    reach(world, ROUND, "damage on each node", |world| {
        world.cluster.may_halt() && all.iter().all(|node| world.cluster.is_damaged(*node))
    })
}

fn bad_log(world: &mut World) -> Result<(), Failure> {
    let node = follower(world)?;
    let rest = world.cluster.others(node);
    several_log_files(world, node)?;
    world.cluster.kill(node, Death::Process);
    // A single bit may lie between two records, where it means nothing.
    corrupt(world, node, Damage::ZeroSector, DamageTarget::ClosedLog)?;
    world.cluster.start(node);
    let until = world.cluster.now() + 2 * ROUND;
    while world.cluster.now() < until {
        let first = world.cluster.leader();
        if let Some(first) = first.filter(|first| *first != node) {
            world.cluster.node(first).transfer_leader(node);
        }
        world.demand_progress(&rest, OUTAGE_MAX)?;
        world.pass(ROUND / 8)?;
    }
    demand_detection(world, node, UNNOTICED_MAX)?;
    // The leader dies too, and the damaged one must not be needed.
    let first = leader(world)?;
    world.cluster.kill(first, Death::Power);
    world.demand_progress(&rest, OUTAGE_MAX)
}

fn bad_end(world: &mut World) -> Result<(), Failure> {
    reach_enough_load(world, LOAD_MAX)?;
    let node = follower(world)?;
    world.cluster.kill(node, Death::Process);
    let target = DamageTarget::Class(FileClass::Wal);
    corrupt(world, node, Damage::ZeroSector, target)?;
    world.cluster.start(node);
    demand_detection(world, node, UNNOTICED_MAX)?;
    // Check the reason, because rollback detection by peers would also stop the node.
    let exits = world.cluster.exits(node).filter(|exit| exit.damaged);
    let reasons: Vec<_> = exits.map(|exit| &exit.reason).collect();
    let is_found = reasons
        .iter()
        .any(|reason| reason.contains(".wal is corrupt"));
    demand(is_found, || {
        format!("node {node} does not find its log damaged: {reasons:?}")
    })?;
    let rest = world.cluster.others(node);
    world.demand_progress(&rest, OUTAGE_MAX)
}

fn cold_start(world: &mut World) -> Result<(), Failure> {
    let node = follower(world)?;
    let rest = world.cluster.others(node);
    for _ in 0..ROUNDS {
        world.pass(ROUND)?;
        world.cluster.kill_all(&world.cluster.ids(), Death::Process);
        let target = DamageTarget::Class(FileClass::Table);
        let table = corrupt(world, node, Damage::BitFlip, target)?;
        world.cluster.start_all();
        world.demand_progress(&rest, OUTAGE_MAX)?;
        // The table may be obsolete after a compaction, or become so.
        let is_gone = |world: &World| !world.cluster.disk(node).has(&table);
        world.pass_until(UNNOTICED_MAX, |world| is_out(world, node) || is_gone(world))?;
        if is_out(world, node) || !is_gone(world) {
            demand_detection(world, node, UNNOTICED_MAX)?;
            return world.demand_progress(&rest, OUTAGE_MAX);
        }
    }
    staged(false, "damage to a table that stays")
}

fn unreadable(world: &mut World) -> Result<(), Failure> {
    let node = follower(world)?;
    let rest = world.cluster.others(node);
    several_log_files(world, node)?;
    let is_even = world.plan.seed.is_multiple_of(2);
    let files = if is_even { "*.sst" } else { "*.wal" };
    world.cluster.lose(node);
    let disk = world.cluster.disk(node);
    disk.inject(DiskFault::sticky(DiskFaultKind::Read, files));
    demand_detection(world, node, UNNOTICED_MAX)?;
    world.demand_progress(&rest, OUTAGE_MAX)
}

/// Runs until the log of a node has closed files.
fn several_log_files(world: &mut World, node: NodeId) -> Result<(), Failure> {
    reach(world, LOAD_MAX, "a log of several files", |world| {
        let replica = world.cluster.node(node).replica();
        replica.is_some_and(|replica| replica.inspect_work().log_files > 2)
    })
}

/// Corrupts a file of a stopped node and returns its path.
fn corrupt(
    world: &mut World,
    node: NodeId,
    damage: Damage,
    target: DamageTarget,
) -> Result<PathBuf, Failure> {
    let done = world.cluster.disk(node).damage(damage, target);
    let done =
        done.ok_or_else(|| not_staged("a damaged file of the right kind", Duration::ZERO))?;
    world.cluster.lose(node);
    Ok(done.path)
}
