//! Scripted runs that reproduce known bugs of distributed systems.
//!
//! The seed decides everything that the script leaves open. The usual checks also apply:
//! invariants, history and final convergence. A script fails if it does not reach its situation.

mod askers;
mod asking;
mod clients;
pub(super) mod copies;
mod damage;
mod differences;
mod disks;
mod elections;
mod expiry;
mod gathering;
mod holds;
mod members;
mod old_data;
mod old_disks;
mod partition;
mod power;
mod reads;
mod slow_commits;
mod snapshots;
mod sole_voter;
mod stale_reads;
mod sync_notices;
#[cfg(test)]
mod tests;
mod upgrades;

pub(super) use differences::write_unlogged;

use std::sync::Arc;
use std::time::Duration;

use kelp_raft::{Inspection, Role};
use kelp_seams::{Clock, ManualClock, SeededRng, SteppedExecutor};
use kelp_state::{LogIndex, NodeId};
use kelp_storage::Seams;

use super::plan::{Phases, Plan};
use super::workload::ACKNOWLEDGED_PER_MINUTE_MIN;
use super::world::World;
use super::{Cut, Failure, Host};

/// A scripted run.
pub(crate) struct Scenario {
    /// Its name, in options and reports.
    pub(crate) name: &'static str,
    /// The tested behaviour, and the system that had the bug.
    pub(crate) about: &'static str,
    /// Adapts the random plan to the script.
    pub(super) prepare: fn(&mut Plan),
    /// The script, from the start of all nodes on.
    pub(super) script: fn(&mut World) -> Result<(), Failure>,
}

/// All scenarios.
pub(crate) fn all() -> &'static [Scenario] {
    &[
        partition::PARTIAL,
        partition::POWER_CUT,
        partition::FLAPPING,
        partition::SHORT_BREAKS,
        partition::SLOW_FOLLOWER,
        partition::SLOW_LINK,
        reads::FROZEN_LEADER,
        reads::LATE_ANSWERS,
        reads::LATE_REPLIES,
        reads::BEFORE_FIRST_ENTRY,
        reads::TRANSFER,
        stale_reads::OWN_WRITES,
        askers::LEARNER,
        askers::BEFORE_FIRST_COMMIT,
        askers::LATE_REQUEST,
        disks::STALLED_FOLLOWERS,
        elections::FALSE_MAJORITY,
        elections::RESTART_STORM,
        snapshots::DIVERGENT_TAIL,
        snapshots::IN_A_ROW,
        snapshots::EMPTY_LOG,
        snapshots::CARRIES,
        snapshots::NEW_LEADER,
        snapshots::INTERRUPTED,
        power::BLACKOUTS,
        power::ALONE,
        disks::FAILED_SYNC,
        disks::FULL_DISKS,
        disks::KEPT_RESERVE,
        disks::STALLED_LEADER,
        slow_commits::SLOW_COMMITS,
        damage::EVERYWHERE,
        damage::BAD_LOG,
        damage::BAD_END,
        damage::COLD_START,
        damage::UNREADABLE,
        differences::UNNOTICED,
        clients::RETRIED,
        clients::WIPED,
        copies::BACKUP,
        copies::SURVIVOR,
        expiry::CLOCKS_APART,
        members::HALF_CHANGED,
        members::REPLACED,
        members::MOVED,
        sole_voter::GROWS_AND_SHRINKS,
        old_disks::ROLLED_BACK,
        old_disks::LAST_ENTRY,
        old_disks::OLD_COUNTER,
        old_disks::NEVER_STARTED,
        upgrades::ROLLING,
        old_data::CONVERSION,
        holds::HELD_WRITES,
        gathering::WRITERS_LEAVE,
        gathering::WATCHED_FOLLOWER,
        gathering::SPARE_FOLLOWER,
        sync_notices::FAR_FOLLOWER,
        sync_notices::FAR_LEARNER,
        sync_notices::LATE_NOTICE,
    ]
}

/// The scenario of this name.
pub(crate) fn named(name: &str) -> Option<&'static Scenario> {
    all().iter().find(|scenario| scenario.name == name)
}

impl Scenario {
    /// The plan of `seed` as the script needs it.
    pub(crate) fn plan(&self, seed: u64) -> Plan {
        let mut plan = Plan::general(seed);
        plan.faults.clear();
        // Some scripts need millisecond precision.
        plan.knobs.tick = Duration::from_millis(1);
        plan.phases = Phases {
            warm_up: Duration::from_secs(3),
            chaos: Duration::ZERO,
            core: Duration::ZERO,
            calm: Duration::from_secs(5),
        };
        (self.prepare)(&mut plan);
        plan
    }

    /// Runs the script.
    pub(super) fn run(&self, world: &mut World) -> Result<(), Failure> {
        world.start();
        world.pass(world.plan.phases.warm_up)?;
        world.note(self.name);
        (self.script)(world)?;
        world.finish()
    }
}

/// Waits for a leader.
pub(super) fn leader(world: &mut World) -> Result<NodeId, Failure> {
    let deadline = Duration::from_secs(10);
    let leader = world.pass_until_some(deadline, |world| world.cluster.leader())?;
    let core = world.cluster.ids();
    leader.ok_or(Failure::Stuck { core, deadline })
}

/// Waits for a leader, and returns the first node that does not lead.
pub(super) fn follower(world: &mut World) -> Result<NodeId, Failure> {
    let leader = leader(world)?;
    Ok(world.cluster.others(leader)[0])
}

/// Cuts both directions between two nodes.
pub(super) fn part(world: &World, one: NodeId, other: NodeId, cut: Cut) {
    let network = world.cluster.network();
    network.cut(Host::Node(one), Host::Node(other), cut);
    network.cut(Host::Node(other), Host::Node(one), cut);
}

/// Heals both directions between two nodes.
fn join(world: &World, one: NodeId, other: NodeId) {
    let network = world.cluster.network();
    network.heal(Host::Node(one), Host::Node(other));
    network.heal(Host::Node(other), Host::Node(one));
}

/// Cuts a node off from all other nodes; clients reach it.
pub(super) fn isolate(world: &World, node: NodeId, cut: Cut) {
    for other in world.cluster.others(node) {
        part(world, node, other, cut);
    }
}

/// Heals the routes between a node and all other nodes.
fn reconnect(world: &World, node: NodeId) {
    for other in world.cluster.others(node) {
        join(world, node, other);
    }
}

/// Runs until a precondition of the scenario holds, or fails with `NotStaged`.
fn reach(
    world: &mut World,
    deadline: Duration,
    situation: &str,
    reached: impl FnMut(&World) -> bool,
) -> Result<(), Failure> {
    let is_reached = world.pass_until(deadline, reached)?;
    let failure = || not_staged(situation, deadline);
    is_reached.then_some(()).ok_or_else(failure)
}

/// Fails with `NotStaged` unless a precondition of the scenario holds now.
fn staged(is_reached: bool, situation: &str) -> Result<(), Failure> {
    let failure = || not_staged(situation, Duration::ZERO);
    is_reached.then_some(()).ok_or_else(failure)
}

fn not_staged(situation: &str, deadline: Duration) -> Failure {
    Failure::NotStaged {
        situation: situation.to_owned(),
        deadline,
    }
}

/// Fails the run unless `holds`; `otherwise` says what is wrong then.
pub(super) fn demand(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), Failure> {
    if holds {
        return Ok(());
    }
    Err(Failure::Demand(otherwise()))
}

/// Fails the run unless `core` makes progress throughout `time`, with no gap above `outage_max`.
fn demand_steady_progress(
    world: &mut World,
    core: &[NodeId],
    time: Duration,
    outage_max: Duration,
) -> Result<(), Failure> {
    let until = world.cluster.now() + time;
    while world.cluster.now() < until {
        world.demand_progress(core, outage_max)?;
    }
    Ok(())
}

/// Fails the run unless a node serves within `deadline`; `after` says what happened to it.
fn demand_serving(
    world: &mut World,
    node: NodeId,
    deadline: Duration,
    after: &str,
) -> Result<(), Failure> {
    let serves = |world: &World| world.cluster.node(node).inside().is_some();
    demand(world.pass_until(deadline, serves)?, || {
        format!("node {node} does not serve {deadline:?} after {after}")
    })
}

/// Whether a node has applied all entries before `end`.
fn has_applied(world: &World, node: NodeId, end: LogIndex) -> bool {
    let applied = seen(world, node).and_then(|seen| seen.applied);
    applied.is_some_and(|applied| applied.next() >= end)
}

/// Fails the run unless a node applies all entries committed so far within `deadline`.
fn catch_up(world: &mut World, node: NodeId, deadline: Duration) -> Result<(), Failure> {
    let end = world.committed().end();
    let done = world.pass_until(deadline, |world| has_applied(world, node, end))?;
    demand(done, || {
        let seen = seen(world, node);
        format!("node {node} has not applied all before {end} within {deadline:?}: {seen:?}")
    })
}

/// Fails the run unless a node finds its data damaged, lost or different within `deadline`, and exits.
fn demand_detection(world: &mut World, node: NodeId, deadline: Duration) -> Result<(), Failure> {
    let has_exited = world.pass_until(deadline, |world| is_out(world, node))?;
    demand(has_exited, || {
        format!("node {node} has not noticed within {deadline:?} that its data is bad")
    })
}

/// Runs until so many operations are acknowledged that the run is conclusive.
fn reach_enough_load(world: &mut World, deadline: Duration) -> Result<(), Failure> {
    reach(world, deadline, "enough operations to check", |world| {
        world.acknowledged() >= ACKNOWLEDGED_PER_MINUTE_MIN
    })
}

/// The seams for a command that works on the disk of a stopped node.
fn offline_seams(world: &World, node: NodeId) -> Seams {
    let clock = Arc::new(ManualClock::new()) as Arc<dyn Clock>;
    Seams {
        vfs: Arc::new(world.cluster.disk(node).clone()),
        executor: Arc::new(SteppedExecutor::new(Arc::clone(&clock))),
        rng: Arc::new(SeededRng::new(1)),
        clock,
    }
}

/// Inspects the replica of a node, if it has one.
fn seen(world: &World, node: NodeId) -> Option<Inspection> {
    let replica = world.cluster.node(node).replica()?;
    Some(replica.inspect()).filter(|seen| seen.reported)
}

/// Whether the node has exited because its data is corrupt or has diverged.
fn is_out(world: &World, node: NodeId) -> bool {
    world.cluster.exits(node).any(|exit| exit.damaged)
}

/// Whether a node considers itself the leader.
fn leads(world: &World, node: NodeId) -> bool {
    seen(world, node).is_some_and(|seen| seen.role == Role::Leader)
}

/// Runs until a node other than `old` claims leadership, and returns it.
fn successor(world: &mut World, old: NodeId, deadline: Duration) -> Result<NodeId, Failure> {
    let candidates = world.cluster.others(old);
    let find = |world: &World| candidates.iter().copied().find(|node| leads(world, *node));
    let next = world.pass_until_some(deadline, find)?;
    next.ok_or_else(|| not_staged("another leader", deadline))
}
