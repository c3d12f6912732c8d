//! Nodes that send their vote with a request for a read index, to a replaced leader or a new one.

use std::time::Duration;

use kelp_raft::{MemberChange, Timing};
use kelp_state::{Member, NodeId};

use super::asking::{Reads, ask};
use super::reads::read_for;
use super::{
    Scenario, demand, isolate, join, leader, leads, part, reach, reconnect, seen, staged, successor,
};
use crate::sim::plan::Plan;
use crate::sim::world::World;
use crate::sim::{Cut, DiskSpeed, Failure, Host, NetProfile};

/// How long an election or a change of members may take.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(20);

/// A leader and a learner are cut off together. They are two nodes, but no majority.
pub(super) const LEARNER: Scenario = Scenario {
    name: "learner-reads",
    about: "a learner must not confirm a replaced leader for its own reads",
    prepare: three_calm_nodes,
    script: learner,
};

/// A follower's request arrives after its leader was replaced. Its vote is older than the reads
/// that wait at that leader.
pub(super) const LATE_REQUEST: Scenario = Scenario {
    name: "late-read-request",
    about: "the vote in a follower's request must not confirm the reads of the leader",
    prepare: three_calm_nodes,
    script: late_request,
};

/// A follower reads while only it and its new leader have that leader's first entry.
pub(super) const BEFORE_FIRST_COMMIT: Scenario = Scenario {
    name: "read-before-first-commit",
    about: "the reply to a read must not make a follower commit what no majority has",
    prepare: |plan| {
        three_calm_nodes(plan);
        plan.knobs.nodes = 5;
        plan.knobs.timing = Timing::default();
        plan.knobs.disk_speed = DiskSpeed::FAST;
    },
    script: before_first_commit,
};

fn three_calm_nodes(plan: &mut Plan) {
    plan.knobs.nodes = 3;
    plan.knobs.wire = false;
    plan.profile = NetProfile::CALM;
}

/// Adds a fourth node that stays a learner, and waits until it follows `old`.
pub(super) fn add_learner(world: &mut World, old: NodeId) -> Result<NodeId, Failure> {
    world.cluster.enable_joins();
    let learner = NodeId::new(4);
    let member = Member {
        stays_learner: true,
        ..world.cluster.setup().learner(learner)
    };
    let change = MemberChange::Add { node: None, member };
    world.cluster.change_members(old, change, CHANGE_TIME_MAX);
    reach(world, CHANGE_TIME_MAX, "a learner that follows", |world| {
        let statuses = world.cluster.statuses();
        let leader = statuses.get(&learner).and_then(|status| status.leader);
        leader == Some(old)
    })?;
    Ok(learner)
}

fn learner(world: &mut World) -> Result<(), Failure> {
    let old = leader(world)?;
    let rest = world.cluster.others(old);
    let learner = add_learner(world, old)?;
    let mut reads = Reads::default();
    read_for(world, &mut reads, learner, Duration::from_millis(200))?;
    demand(reads.served > 0, || "the learner serves no read".to_owned())?;

    isolate(world, old, Cut::Silent);
    isolate(world, learner, Cut::Silent);
    join(world, old, learner);
    world.demand_progress(&rest, CHANGE_TIME_MAX)?;
    read_for(world, &mut reads, learner, Duration::from_secs(1))?;
    reconnect(world, old);
    reconnect(world, learner);
    Ok(())
}

fn late_request(world: &mut World) -> Result<(), Failure> {
    let old = leader(world)?;
    let rest = world.cluster.others(old);
    let asker = rest[0];
    part(world, old, rest[1], Cut::Silent);
    part(world, old, asker, Cut::Late);
    let mut reads = Reads::default();
    reads.ask(world, asker);
    successor(world, old, CHANGE_TIME_MAX)?;
    world.demand_progress(&rest, CHANGE_TIME_MAX)?;
    // The first read starts a round, and the others wait for the next one.
    read_for(world, &mut reads, old, Duration::from_millis(10))?;
    let network = world.cluster.network();
    network.heal(Host::Node(asker), Host::Node(old));
    read_for(world, &mut reads, old, Duration::from_millis(200))?;
    reconnect(world, old);
    Ok(())
}

fn before_first_commit(world: &mut World) -> Result<(), Failure> {
    let old = leader(world)?;
    let rest = world.cluster.others(old);
    let (next, asker) = (rest[0], rest[1]);
    let _moved = ask(world, old, move |inside| async move {
        inside.raft.transfer_leader(next).await.is_ok()
    });
    reach(world, CHANGE_TIME_MAX, "a new leader", |world| {
        leads(world, next)
    })?;
    let stalled = [old, rest[2], rest[3]];
    for node in stalled {
        world.cluster.disk(node).set_stalled(true);
    }
    let mut reads = Reads::default();
    read_for(world, &mut reads, asker, Duration::from_millis(100))?;
    let committed = |node| seen(world, node).and_then(|seen| seen.core_committed);
    let end = |node| committed(node).map(|committed| committed.index);
    demand(end(asker) <= end(next).max(end(old)), || {
        format!("node {asker} has committed more than its leaders")
    })?;
    let is_first_open =
        committed(next).is_none_or(|last| last.term.leader != u64::from(next.get()));
    staged(
        reads.served > 0 && is_first_open,
        "reads before the leader's first commit",
    )?;
    for node in stalled {
        world.cluster.disk(node).set_stalled(false);
    }
    Ok(())
}
