//! Followers that commit by themselves. The invariants check that each commit is on a majority.

use std::time::Duration;

use kelp_raft::Timing;
use kelp_server::node::EntryLimits;
use kelp_state::NodeId;

use super::askers::add_learner;
use super::asking::Reads;
use super::gathering::write;
use super::reads::{cut_clients, heal_clients, read_for};
use super::{Scenario, join, leader, part, reach, reconnect, seen, staged, successor};
use crate::sim::plan::Plan;
use crate::sim::world::World;
use crate::sim::{Cut, DiskSpeed, Failure, Host, NetProfile};

/// Each commit depends on the leader and one follower, whose disks are slow in turn.
pub(super) const FAR_FOLLOWER: Scenario = Scenario {
    name: "far-follower",
    about: "a follower must commit only what it and its leader have synced, and reads must see that",
    prepare: three_far_nodes,
    script: far_follower,
};

/// Only the leader and a learner can sync.
pub(super) const FAR_LEARNER: Scenario = Scenario {
    name: "far-learner",
    about: "a learner must not commit by itself",
    prepare: three_far_nodes,
    script: far_learner,
};

/// A notice arrives when a later leader has written another entry at its index.
pub(super) const LATE_NOTICE: Scenario = Scenario {
    name: "late-sync-notice",
    about: "the sync notice of a replaced leader must commit nothing",
    prepare: three_far_nodes,
    script: late_notice,
};

const ELECTION_TIME_MAX: Duration = Duration::from_secs(20);

/// Shorter than a stall after which a leader hands over.
const PHASE: Duration = Duration::from_millis(100);

/// A follower with this disk still syncs soon enough after its leader.
const SLOW: DiskSpeed = DiskSpeed {
    sync: (Duration::from_millis(4), Duration::from_millis(5)),
    ..DiskSpeed::FAST
};

fn three_far_nodes(plan: &mut Plan) {
    plan.knobs.nodes = 3;
    plan.knobs.wire = false;
    plan.knobs.timing = Timing::default();
    plan.knobs.disk_speed = DiskSpeed::FAST;
    plan.knobs.entries = EntryLimits {
        near_time_max: Duration::ZERO,
        ..EntryLimits::default()
    };
    plan.profile = NetProfile::CALM;
}

fn far_follower(world: &mut World) -> Result<(), Failure> {
    let (leading, [far, other]) = idle_cluster(world)?;
    let mut reads = Reads::default();
    for slow in [leading, far] {
        world.cluster.disk(other).set_stalled(true);
        world.cluster.disk(slow).set_speed(SLOW);
        start_writers(world, far)?;
        read_for(world, &mut reads, leading, PHASE)?;
        world.cluster.disk(other).set_stalled(false);
        world.cluster.reset_disk_speed(slow);
        world.pass(Duration::from_secs(1))?;
    }

    // The leader gets neither the acknowledgement nor the reply to its notice.
    write(world, far, 1).wait(world, PHASE)?;
    world.cluster.disk(other).set_stalled(true);
    let network = world.cluster.network();
    network.cut(Host::Node(far), Host::Node(leading), Cut::Silent);
    write(world, leading, 1);
    reach(world, PHASE, "a commit that its leader misses", |world| {
        commits_more(world, far, leading)
    })?;
    read_for(world, &mut reads, leading, 3 * PHASE)?;
    world.cluster.disk(other).set_stalled(false);
    join(world, far, leading);
    heal_clients(world, &world.cluster.ids());
    staged(reads.served > 0, "reads at the leader")
}

fn far_learner(world: &mut World) -> Result<(), Failure> {
    let (leading, voters) = idle_cluster(world)?;
    let learner = add_learner(world, leading)?;
    world.pass(Duration::from_secs(3))?;
    let written = write(world, learner, 1).wait(world, PHASE)?;
    staged(written.flatten().is_some(), "a write through the learner")?;
    for is_stalled in [true, false] {
        for voter in voters {
            world.cluster.disk(voter).set_stalled(is_stalled);
        }
        start_writers(world, learner)?;
        world.pass(PHASE)?;
    }
    heal_clients(world, &world.cluster.ids());
    Ok(())
}

fn late_notice(world: &mut World) -> Result<(), Failure> {
    let (old, [far, other]) = idle_cluster(world)?;
    write(world, far, 1).wait(world, PHASE)?;
    part(world, old, other, Cut::Silent);
    part(world, old, far, Cut::Late);
    start_writers(world, old)?;
    successor(world, old, ELECTION_TIME_MAX)?;
    world.cluster.disk(other).set_stalled(true);
    start_writers(world, far)?;
    let network = world.cluster.network();
    network.heal(Host::Node(old), Host::Node(far));
    world.pass(PHASE)?;
    world.cluster.disk(other).set_stalled(false);
    reconnect(world, old);
    heal_clients(world, &world.cluster.ids());
    Ok(())
}

/// Cuts the clients off, and returns the leader and its followers.
fn idle_cluster(world: &mut World) -> Result<(NodeId, [NodeId; 2]), Failure> {
    cut_clients(world, &world.cluster.ids());
    world.pass(Duration::from_secs(2))?;
    let leading = leader(world)?;
    let rest = world.cluster.others(leading);
    Ok((leading, [rest[0], rest[1]]))
}

/// Starts writers one after the other, so that several entries are in flight.
fn start_writers(world: &mut World, node: NodeId) -> Result<(), Failure> {
    for _ in 0..8 {
        write(world, node, 15);
        world.pass(Duration::from_millis(1))?;
    }
    Ok(())
}

fn commits_more(world: &World, node: NodeId, other: NodeId) -> bool {
    let end = |node| seen(world, node)?.core_committed.map(|last| last.index);
    end(node) > end(other)
}
