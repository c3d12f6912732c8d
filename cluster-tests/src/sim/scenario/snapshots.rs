//! Snapshot transfer to followers whose next entry has been purged.

use std::time::Duration;

use bytes::Bytes;
use kelp_raft::{InspectedMembership, InspectedPayload, LogRetention, Timing};
use kelp_state::{LogIndex, NodeId, SubBatchOutcome};

use super::asking::ask;
use super::{
    Scenario, catch_up, demand, follower, isolate, leader, leads, not_staged, reach, reconnect,
    seen, staged, successor,
};
use crate::sim::net::Death;
use crate::sim::plan::Plan;
use crate::sim::world::World;
use crate::sim::{Cut, DiskSpeed, Fact, Failure, Host, NetProfile};

/// How long an election may take that nothing disturbs.
const ELECTION_MAX: Duration = Duration::from_secs(8);

/// How long traffic may take to write so much that the log is flushed and discarded.
const DISCARD_MAX: Duration = Duration::from_secs(40);

/// Maximum attempts to reach a timing-dependent situation.
const ROUNDS_MAX: usize = 8;

/// Snapshots that follow each other.
const SNAPSHOTS: u64 = 3;

/// Entries of a leader that is cut off.
const TAIL_ENTRIES: usize = 5;

/// The number of power cuts during transfers, each 1 ms later in its transfer.
const CUT_POINTS: u64 = 12;

/// The point in a snapshot transfer at which power is cut.
#[derive(Clone, Copy)]
enum CutPoint {
    /// This many milliseconds after the first bytes.
    Receiving(u64),
    /// Fully received, but not installed.
    Complete,
    Installed,
}

/// How long a node may take to have a replica at work after its power is back.
const START_MAX: Duration = Duration::from_secs(5);

/// How long a whole cluster may take to bring one of its nodes up to date: the pauses between
/// attempts, and what a slow disk takes for a snapshot.
const CATCH_UP_MAX: Duration = Duration::from_secs(15);

/// Latency that stretches a snapshot transfer, but lets heartbeats arrive in time.
const SLOW_ROUTE: NetProfile = NetProfile {
    delay_min: Duration::from_millis(25),
    delay_max: Duration::from_millis(30),
    ..NetProfile::CALM
};

/// An isolated leader has unreplicated entries, and the others purge their logs past its end. The
/// snapshot that it then receives must remove those entries (hashicorp/raft#697).
pub(super) const DIVERGENT_TAIL: Scenario = Scenario {
    name: "snapshot-over-divergent-tail",
    about: "a snapshot must take the place of entries that nobody else has (hashicorp/raft#697)",
    prepare: short_logs,
    script: divergent_tail,
};

/// The log is discarded so fast that a follower needs a second snapshot as soon as the first one
/// is installed. In etcd the two were applied as one, in the wrong order (etcd#18055).
pub(super) const IN_A_ROW: Scenario = Scenario {
    name: "snapshots-in-a-row",
    about: "a second snapshot that follows at once must be installed over the first (etcd#18055)",
    prepare: |plan| {
        short_logs(plan);
        plan.knobs.retention.held_bytes_max = 0;
        plan.add_redis_workload();
    },
    script: in_a_row,
};

/// Nothing is written any more, the log of the leader is empty, and a follower that was away comes
/// back. It must be brought up to date though there is no entry to send (openraft `afd6508b`).
pub(super) const EMPTY_LOG: Scenario = Scenario {
    name: "follower-behind-empty-log",
    about: "a follower must catch up though the log is discarded as a whole (openraft afd6508b)",
    prepare: short_logs,
    script: empty_log,
};

/// A follower installs a snapshot, becomes leader and receives an old batch again. The snapshot
/// must carry the deduplication state and the membership.
pub(super) const CARRIES: Scenario = Scenario {
    name: "snapshot-carries-all",
    about: "a snapshot must carry what keeps batches from being executed twice, and the members",
    prepare: short_logs,
    script: carries,
};

/// Leadership is transferred while a follower is receiving a snapshot.
pub(super) const NEW_LEADER: Scenario = Scenario {
    name: "new-leader-during-snapshot",
    about: "a snapshot that a change of leaders interrupts must be sent by the next one",
    prepare: |plan| {
        short_logs(plan);
        plan.knobs.timing = Timing::default();
        plan.knobs.disk_speed = DiskSpeed::FAST;
    },
    script: new_leader,
};

/// A follower loses power at successive points of a snapshot: within and between files, and around
/// the switch to the new state. It must recover from each.
pub(super) const INTERRUPTED: Scenario = Scenario {
    name: "snapshot-interrupted",
    about: "a node that loses its power anywhere in the install of a snapshot must come back",
    prepare: |plan| {
        short_logs(plan);
        plan.knobs.timing = Timing::default();
    },
    script: interrupted,
};

/// Everything that is applied is flushed within a second, and nothing that is flushed is kept.
fn short_logs(plan: &mut Plan) {
    plan.knobs.nodes = plan.knobs.nodes.max(3);
    plan.profile = NetProfile::CALM;
    plan.knobs.retention = LogRetention {
        kept_bytes: 0,
        held_bytes_max: 4 << 10,
        held_per_shipped: 0,
        flush_bytes: 4 << 10,
    };
    plan.knobs.database.memtable_bytes = 4 << 10;
    plan.knobs.database.flush_interval = Duration::from_secs(1);
    plan.knobs.database.wal_file_bytes = 16 << 10;
}

/// Where the log of a node ends, discarded or not.
fn end_of_log(world: &World, node: NodeId) -> LogIndex {
    let last = seen(world, node).and_then(|seen| seen.last.max(seen.purged));
    last.map_or(LogIndex::new(0), |last| last.index.next())
}

fn installed(world: &World, node: NodeId) -> u64 {
    let replica = world.cluster.node(node).replica();
    replica.map_or(0, |replica| replica.inspect_work().snapshots_installed)
}

/// Runs until another node leads and has purged the next entry that `node` needs.
fn await_purge(world: &mut World, node: NodeId) -> Result<(), Failure> {
    let rest = world.cluster.others(node);
    reach(
        world,
        DISCARD_MAX,
        "a leader that has discarded all that a node lacks",
        |world| {
            let end = end_of_log(world, node);
            let purged = |other| seen(world, other).and_then(|seen| seen.purged);
            let mut rest = rest.iter();
            rest.any(|other| {
                leads(world, *other) && purged(*other).is_some_and(|purged| purged.index > end)
            })
        },
    )
}

fn wait_installed(world: &mut World, node: NodeId, count: u64) -> Result<(), Failure> {
    reach(
        world,
        CATCH_UP_MAX,
        "a snapshot that is installed",
        |world| installed(world, node) >= count,
    )
}

fn divergent_tail(world: &mut World) -> Result<(), Failure> {
    let old = leader(world)?;
    let entry = newest_entry(world, seen(world, old).and_then(|seen| seen.applied))?;
    isolate(world, old, Cut::Reset);
    // Batches that were executed before change nothing, wherever they end up.
    ask(world, old, move |inside| async move {
        for _ in 0..TAIL_ENTRIES {
            drop(inside.raft.propose(entry.clone()).await);
        }
    });
    let rest = world.cluster.others(old);
    reach(
        world,
        ELECTION_MAX,
        "entries that only the old leader has",
        |world| {
            let others = rest.iter().map(|other| end_of_log(world, *other)).max();
            Some(end_of_log(world, old)) > others
        },
    )?;
    successor(world, old, ELECTION_MAX)?;
    await_purge(world, old)?;
    let tail = seen(world, old).and_then(|seen| seen.last);
    reconnect(world, old);
    wait_installed(world, old, 1)?;
    staged(
        world.count(Fact::SnapshotReplacedEntries) > 0,
        "a snapshot over entries that are not committed",
    )?;
    let left = seen(world, old).and_then(|seen| seen.last);
    let term = |last: kelp_storage::raft::LogPosition| last.term;
    demand(left.is_none() || left.map(term) > tail.map(term), || {
        format!("node {old} has {left:?} after a snapshot took the place of {tail:?}")
    })?;
    if world.plan.seed.is_multiple_of(2) {
        world.cluster.restart(old, Death::Power);
    }
    catch_up(world, old, CATCH_UP_MAX)
}

fn in_a_row(world: &mut World) -> Result<(), Failure> {
    let node = follower(world)?;
    for count in 1..=SNAPSHOTS {
        // From one to the next the node gets nothing but a snapshot.
        isolate(world, node, Cut::Reset);
        await_purge(world, node)?;
        reconnect(world, node);
        wait_installed(world, node, count)?;
    }
    if world.plan.seed.is_multiple_of(2) {
        world.cluster.restart(node, Death::Power);
    }
    catch_up(world, node, CATCH_UP_MAX)
}

/// Sets the conditions of all routes to a node.
fn slow_down(world: &World, node: NodeId, profile: Option<NetProfile>) {
    for other in world.cluster.others(node) {
        let (from, to) = (Host::Node(other), Host::Node(node));
        let network = world.cluster.network();
        network.set_profile_between(from, to, profile);
    }
}

fn empty_log(world: &mut World) -> Result<(), Failure> {
    let node = follower(world)?;
    isolate(world, node, Cut::Reset);
    await_purge(world, node)?;
    silence(world, true);
    let rest = world.cluster.others(node);
    reach(world, DISCARD_MAX, "a leader with an empty log", |world| {
        let is_empty = |other: &NodeId| {
            let seen = seen(world, *other);
            seen.is_some_and(|seen| seen.last.is_none() || seen.last <= seen.purged)
        };
        rest.iter().all(is_empty) && rest.iter().any(|other| leads(world, *other))
    })?;
    reconnect(world, node);
    catch_up(world, node, CATCH_UP_MAX)?;
    wait_installed(world, node, 1)?;
    silence(world, false);
    world.demand_progress(&world.cluster.ids(), ELECTION_MAX)
}

/// Cuts all clients off, or lets them work again.
fn silence(world: &World, silent: bool) {
    let network = world.cluster.network();
    for client in world.client_hosts() {
        for node in world.cluster.ids().into_iter().map(Host::Node) {
            if silent {
                network.cut(client, node, Cut::Reset);
            } else {
                network.heal(client, node);
            }
        }
    }
}

fn carries(world: &mut World) -> Result<(), Failure> {
    let node = follower(world)?;
    let members = members_of(world, node);
    isolate(world, node, Cut::Reset);
    await_purge(world, node)?;
    reconnect(world, node);
    wait_installed(world, node, 1)?;
    let through = seen(world, node).and_then(|seen| seen.applied);
    let entry = newest_entry(world, through)?;
    demand(members_of(world, node).voters == members.voters, || {
        format!("node {node} has other members by a snapshot: {members:?}")
    })?;
    world.cluster.restart(node, Death::Process);
    catch_up(world, node, CATCH_UP_MAX)?;
    demand(members_of(world, node).voters == members.voters, || {
        format!("node {node} has other members after its start: {members:?}")
    })?;
    make_leader(world, node)?;
    check_duplicate(world, node, &entry)
}

fn members_of(world: &World, node: NodeId) -> InspectedMembership {
    let replica = world.cluster.node(node).replica();
    replica.map_or_else(InspectedMembership::default, |replica| {
        replica.inspect_membership()
    })
}

/// The newest client entry at or below `through`.
fn newest_entry(world: &World, through: Option<LogIndex>) -> Result<Bytes, Failure> {
    let covered =
        |entry: &&crate::sim::invariants::CommittedEntry| Some(entry.position.index) <= through;
    let mut entries = world.committed().iter().rev().filter(covered);
    let found = entries.find_map(|entry| match &entry.payload {
        InspectedPayload::Normal(bytes) => Some(bytes.clone()),
        _ => None,
    });
    found.ok_or_else(|| not_staged("an entry of clients under a snapshot", Duration::ZERO))
}

/// Transfers leadership to `node`, with retries.
fn make_leader(world: &mut World, node: NodeId) -> Result<(), Failure> {
    let until = world.cluster.now() + DISCARD_MAX;
    while world.cluster.now() < until && !leads(world, node) {
        let old = leader(world)?;
        let done = ask(world, old, move |inside| async move {
            inside.raft.transfer_leader(node).await.is_ok()
        });
        done.wait(world, ELECTION_MAX)?;
    }
    staged(leads(world, node), "a leader by a snapshot")
}

/// Proposes an old entry again and asserts that none of it is executed twice.
fn check_duplicate(world: &mut World, node: NodeId, entry: &Bytes) -> Result<(), Failure> {
    let until = world.cluster.now() + ELECTION_MAX;
    while world.cluster.now() < until {
        let entry = entry.clone();
        let again = ask(world, node, |inside| async move {
            inside.raft.propose(entry).await?.await
        });
        if let Some(Ok(outcome)) = again.wait(world, ELECTION_MAX)? {
            let is_again = |batch: &SubBatchOutcome| matches!(batch, SubBatchOutcome::Executed(_));
            let twice = outcome.sub_batches.iter().any(is_again);
            return demand(!twice, || {
                format!("a batch was executed twice: {outcome:?}")
            });
        }
    }
    staged(false, "an entry that is taken a second time")
}

fn new_leader(world: &mut World) -> Result<(), Failure> {
    for _ in 0..ROUNDS_MAX {
        let node = follower(world)?;
        isolate(world, node, Cut::Reset);
        await_purge(world, node)?;
        slow_down(world, node, Some(SLOW_ROUTE));
        let old = leader(world)?;
        let mut targets = world.cluster.others(old).into_iter();
        let Some(to) = targets.find(|other| *other != node) else {
            return staged(false, "three nodes");
        };
        reconnect(world, node);
        let before = received(world, node);
        reach(world, CATCH_UP_MAX, "a snapshot in flight", |world| {
            received(world, node) > before
        })?;
        world.cluster.node(old).transfer_leader(to);
        world.pass(Duration::from_secs(2))?;
        slow_down(world, node, None);
        catch_up(world, node, CATCH_UP_MAX)?;
        if world.count(Fact::LeaderElectedDuringTransfer) > 0 {
            return Ok(());
        }
    }
    staged(false, "a new leader while a snapshot is in flight")
}

fn received(world: &World, node: NodeId) -> u64 {
    let replica = world.cluster.node(node).replica();
    replica.map_or(0, |replica| replica.inspect_work().snapshot_bytes_received)
}

fn interrupted(world: &mut World) -> Result<(), Failure> {
    let node = follower(world)?;
    let receiving = (0..CUT_POINTS).map(CutPoint::Receiving);
    for point in receiving.chain([CutPoint::Complete, CutPoint::Installed]) {
        isolate(world, node, Cut::Reset);
        await_purge(world, node)?;
        // Slow down half of the transfers, so that a power cut can fall between two files.
        let slow = matches!(point, CutPoint::Receiving(millis) if millis.is_multiple_of(2));
        slow_down(world, node, slow.then_some(SLOW_ROUTE));
        await_point(world, node, point)?;
        world.cluster.kill(node, Death::Power);
        world.pass(Duration::from_millis(10))?;
        world.cluster.start(node);
        let at_work = world.pass_until(START_MAX, |world| seen(world, node).is_some())?;
        demand(at_work, || {
            format!("node {node} is not at work {START_MAX:?} after its power came back")
        })?;
    }
    slow_down(world, node, None);
    staged(
        world.count(Fact::ReceiverDied) > 0,
        "a power cut while a snapshot is in flight",
    )?;
    catch_up(world, node, CATCH_UP_MAX)
}

/// Reconnects the node and runs until its snapshot transfer reaches the given point.
fn await_point(world: &mut World, node: NodeId, point: CutPoint) -> Result<(), Failure> {
    let (bytes, count) = (received(world, node), installed(world, node));
    let end = end_of_log(world, node);
    if matches!(point, CutPoint::Complete) {
        // Make the install span several ticks.
        world.cluster.disk(node).set_speed(DiskSpeed::SLOW);
    }
    reconnect(world, node);
    match point {
        CutPoint::Receiving(millis) => {
            reach(world, CATCH_UP_MAX, "a snapshot in flight", |world| {
                received(world, node) > bytes
            })?;
            world.pass(Duration::from_millis(millis))
        }
        CutPoint::Complete => {
            // Only the snapshot can advance the commit index this far.
            reach(world, CATCH_UP_MAX, "a snapshot that is there", |world| {
                let committed = seen(world, node).and_then(|seen| seen.core_committed);
                committed.is_some_and(|last| last.index >= end) && installed(world, node) == count
            })?;
            world.cluster.reset_disk_speed(node);
            Ok(())
        }
        CutPoint::Installed => wait_installed(world, node, count + 1),
    }
}
