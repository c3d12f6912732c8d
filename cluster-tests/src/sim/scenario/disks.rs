//! Failing, full and stalled disks. The cluster continues or waits, and loses nothing.

use std::time::Duration;

use kelp_raft::Timing;
use kelp_state::NodeId;

use super::asking::Reads;
use super::{
    Scenario, demand, demand_serving, demand_steady_progress, follower, leader, leads, members,
    reach,
};
use crate::sim::net::Death;
use crate::sim::plan::Plan;
use crate::sim::world::World;
use crate::sim::{DiskFault, DiskFaultKind, Failure, NetProfile};

/// A sync fails once: on the leader, on a follower, for a vote, and for the manifest. Retrying such
/// a sync would report success although the data is lost.
pub(super) const FAILED_SYNC: Scenario = Scenario {
    name: "failed-sync",
    about: "nothing counts as durable after a sync that failed (fsyncgate; PostgreSQL 2018)",
    prepare: small_cluster,
    script: failed_sync,
};

/// Fills the disk of one node, then those of a majority, then frees space.
pub(super) const FULL_DISKS: Scenario = Scenario {
    name: "full-disks",
    about: "a full majority must not forget anything, and continue once there is disk space",
    prepare: |plan| {
        register(plan);
        // They run full to the last byte.
        plan.knobs.disk_free_min = 0;
    },
    script: full_disks,
};

/// Full disks on nodes that have a reserve. One node starts with no free space.
pub(super) const KEPT_RESERVE: Scenario = Scenario {
    name: "kept-room",
    about: "a store that has filled its disk can neither delete nor start (etcd's and others' runbooks)",
    prepare: |plan| {
        register(plan);
        plan.knobs.disk_free_min = 256 << 10;
        // A log file must fit into the reserve, as it does with the default sizes.
        plan.knobs.database.wal_file_bytes = 32 << 10;
    },
    script: kept_reserve,
};

/// The leader's disk stalls for 30 s. The other nodes must not wait for it.
pub(super) const STALLED_LEADER: Scenario = Scenario {
    name: "stalled-leader",
    about: "a leader whose disk stalls must not stop the cluster",
    prepare: small_cluster,
    script: stalled_leader,
};

/// The disks of all followers stall repeatedly for 500 ms. Reads must not wait for them.
pub(super) const STALLED_FOLLOWERS: Scenario = Scenario {
    name: "stalled-followers",
    about: "reads must not wait for the disks of followers that stall for half a second",
    prepare: |plan| {
        register(plan);
        plan.knobs.timing = Timing::default();
    },
    script: stalled_followers,
};

/// The number of stalls, and the length of each stall and of each pause between them.
const STALLS: usize = 20;
const STALL: Duration = Duration::from_millis(500);

/// How long a read may take on a healthy network.
const READ_TIME_MAX: Duration = Duration::from_millis(100);

/// Time limit for progress after a fault on a minority.
const OUTAGE_MAX: Duration = Duration::from_secs(10);

/// Time limit for replacing a stalled leader: a few election timeouts plus a disk check.
const FAILOVER_MAX: Duration = Duration::from_secs(5);

/// How long a fault may wait for the operation that it hits.
const STRIKE_MAX: Duration = Duration::from_secs(40);

/// Long enough for followers to write a dead leader's last entries, but too short for an election.
const DRAIN_TIME: Duration = Duration::from_millis(20);

/// The files of the log.
const LOG: &str = "*.wal";

/// How long disks stay full or stalled.
const FAULT_TIME: Duration = Duration::from_secs(15);

fn small_cluster(plan: &mut Plan) {
    plan.knobs.nodes = plan.knobs.nodes.clamp(3, 5);
    plan.profile = NetProfile::CALM;
    // Manifests are written, and so is the log that follows them.
    plan.knobs.database.memtable_bytes = 4 << 10;
    plan.knobs.database.flush_interval = Duration::from_secs(1);
    plan.knobs.retention.flush_bytes = 4 << 10;
}

/// Clients read as much as they write.
fn register(plan: &mut Plan) {
    small_cluster(plan);
    plan.workloads = vec!["register".to_owned()];
    plan.clients = 8;
}

fn failed_sync(world: &mut World) -> Result<(), Failure> {
    for kind in [DiskFaultKind::Sync, DiskFaultKind::LostSync] {
        let first = leader(world)?;
        fail_sync(world, first, kind, LOG)?;
        let other = follower(world)?;
        fail_sync(world, other, kind, LOG)?;
        let first = leader(world)?;
        fail_sync(world, first, kind, "MANIFEST*")?;
        fail_vote(world, kind)?;
    }
    Ok(())
}

/// Fails one sync on a node and asserts that the cluster makes progress.
fn fail_sync(
    world: &mut World,
    node: NodeId,
    kind: DiskFaultKind,
    files: &str,
) -> Result<(), Failure> {
    let before = failed_syncs(world, node);
    let disk = world.cluster.disk(node);
    disk.inject(DiskFault::once(kind, files));
    let situation = format!("a sync of {files} that fails on node {node}");
    let ends = exit_count(world, node);
    reach(world, STRIKE_MAX, &situation, |world| {
        failed_syncs(world, node) > before
    })?;
    // A manifest failure is not fatal: the file is rewritten, and the log still has the data.
    if files == LOG {
        demand_exit(world, node, ends)?;
    }
    demand_recovery(world, node)
}

/// Asserts that the process exits after a failed log sync.
fn demand_exit(world: &mut World, node: NodeId, ends: usize) -> Result<(), Failure> {
    let ended = world.pass_until(OUTAGE_MAX, |world| exit_count(world, node) > ends)?;
    demand(ended, || {
        format!("the process of node {node} continues after a sync failed")
    })
}

/// How often the process of a node ended by itself.
fn exit_count(world: &World, node: NodeId) -> usize {
    world.cluster.exits(node).count()
}

/// Lets the sync of a vote fail: the next one of a follower that has lost its leader.
fn fail_vote(world: &mut World, kind: DiskFaultKind) -> Result<(), Failure> {
    let old = leader(world)?;
    let voter = world.cluster.others(old)[0];
    world.cluster.kill(old, Death::Process);
    world.pass(DRAIN_TIME)?;
    let term = |world: &World| {
        let status = world.cluster.statuses().remove(&voter);
        status.map(|status| status.term)
    };
    let before = term(world);
    let failed = failed_syncs(world, voter);
    let ends = exit_count(world, voter);
    world.cluster.disk(voter).inject(DiskFault::once(kind, LOG));
    let situation = format!("the sync of a vote that fails on node {voter}");
    reach(world, STRIKE_MAX, &situation, |world| {
        failed_syncs(world, voter) > failed || term(world) > before
    })?;
    world.cluster.start(old);
    reach(world, STRIKE_MAX, &situation, |world| {
        failed_syncs(world, voter) > failed
    })?;
    demand_exit(world, voter, ends)?;
    demand_recovery(world, voter)
}

/// Asserts that the cluster makes progress and the node serves again.
fn demand_recovery(world: &mut World, node: NodeId) -> Result<(), Failure> {
    world.pass(DRAIN_TIME)?;
    let all = world.cluster.ids();
    world.demand_progress(&all, OUTAGE_MAX)?;
    demand_serving(world, node, OUTAGE_MAX, "a sync failed")
}

fn failed_syncs(world: &World, node: NodeId) -> u64 {
    let counters = world.cluster.disk(node).counters();
    counters.sync_errors + counters.lost_syncs
}

fn full_disks(world: &mut World) -> Result<(), Failure> {
    let first = leader(world)?;
    let mut all = world.cluster.others(first);
    all.push(first);
    let majority = all.len() / 2 + 1;
    fill(world, &all[..1]);
    reach_no_space(world, all[0])?;
    demand_steady_progress(world, &all[1..], FAULT_TIME, OUTAGE_MAX)?;
    fill(world, &all[..majority]);
    for node in &all[..majority] {
        reach_no_space(world, *node)?;
    }
    // Reads may stop too, because votes need disk space. Nodes with a reserve continue; see below.
    let unacknowledged = world.unacknowledged();
    world.pass(FAULT_TIME)?;
    demand(world.unacknowledged() > unacknowledged, || {
        "everything was acknowledged while the disks of a majority were full".to_owned()
    })?;
    for node in &all {
        world.cluster.disk(*node).set_capacity(None);
    }
    world.demand_progress(&all, OUTAGE_MAX)
}

fn kept_reserve(world: &mut World) -> Result<(), Failure> {
    let first = leader(world)?;
    let mut all = world.cluster.others(first);
    all.push(first);
    world.cluster.kill(all[0], Death::Process);
    fill(world, &all[..1]);
    world.cluster.start(all[0]);
    demand_serving(world, all[0], OUTAGE_MAX, "a start without a free byte")?;
    world.demand_progress(&all[1..], OUTAGE_MAX)?;
    world.cluster.enable_joins();
    fill(world, &all);
    let refused = |world: &World| world.unacknowledged();
    let before = refused(world);
    reach(world, OUTAGE_MAX, "writes that are refused", |world| {
        refused(world) > before
    })?;
    let reads = world.acknowledged_of("read");
    world.pass(FAULT_TIME)?;
    demand(world.acknowledged_of("read") > reads, || {
        format!("nobody has read anything while all disks were full, {FAULT_TIME:?}")
    })?;
    // The operator's fix must work: add a node with another disk, then remove it.
    let new = members::grow(world)?;
    let has_left = match new {
        Some(new) => members::remove_node(world, new)?,
        None => false,
    };
    demand(has_left, || {
        "no node could come and go while all disks were full".to_owned()
    })?;
    for node in &all {
        world.cluster.disk(*node).set_capacity(None);
    }
    world.demand_progress(&all, OUTAGE_MAX)
}

/// Leaves no free space on these disks.
fn fill(world: &World, nodes: &[NodeId]) {
    for node in nodes {
        let disk = world.cluster.disk(*node);
        disk.set_capacity(Some(disk.used_bytes()));
    }
}

/// Runs until an operation of the node fails with `ENOSPC`.
fn reach_no_space(world: &mut World, node: NodeId) -> Result<(), Failure> {
    let errors = |world: &World| world.cluster.disk(node).counters().no_space_errors;
    let situation = format!("no space on the disk of node {node}");
    reach(world, STRIKE_MAX, &situation, |world| errors(world) > 0)
}

fn stalled_leader(world: &mut World) -> Result<(), Failure> {
    let old = leader(world)?;
    let rest = world.cluster.others(old);
    let ends = exit_count(world, old);
    world.cluster.disk(old).set_stalled(true);
    let has_successor = |world: &World| rest.iter().any(|node| leads(world, *node));
    demand(world.pass_until(FAILOVER_MAX, has_successor)?, || {
        format!("node {old} still leads {FAILOVER_MAX:?} after its disk stalled")
    })?;
    demand_steady_progress(world, &rest, 2 * FAULT_TIME, OUTAGE_MAX)?;
    demand(exit_count(world, old) > ends, || {
        format!(
            "node {old} continues though its disk has not answered for {:?}",
            2 * FAULT_TIME
        )
    })?;
    world.cluster.disk(old).set_stalled(false);
    demand_serving(world, old, OUTAGE_MAX, "the stall of its disk ended")
}

fn stalled_followers(world: &mut World) -> Result<(), Failure> {
    let first = leader(world)?;
    let followers = world.cluster.others(first);
    let mut reads = Reads::default();
    for _ in 0..STALLS {
        for is_stalled in [true, false] {
            for follower in &followers {
                world.cluster.disk(*follower).set_stalled(is_stalled);
            }
            let until = world.cluster.now() + STALL;
            while world.cluster.now() < until {
                let (asked, served) = (world.cluster.now(), reads.served);
                reads.ask_until_applied(world, first);
                while reads.served == served {
                    world.pass(Duration::from_millis(1))?;
                    reads.verify()?;
                    demand(world.cluster.now() < asked + READ_TIME_MAX, || {
                        format!("no read in {READ_TIME_MAX:?}, disks stalled: {is_stalled}")
                    })?;
                }
            }
        }
    }
    demand(leads(world, first), || {
        format!("node {first} has lost its leadership")
    })
}
