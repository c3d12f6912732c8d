//! Nodes that ask a replaced leader for a read index, and send their vote along.

use std::time::Duration;

use kelp_raft::MemberChange;
use kelp_state::{Member, NodeId};

use super::asking::Reads;
use super::reads::read_for;
use super::{Scenario, demand, isolate, join, leader, part, reach, reconnect, successor};
use crate::sim::plan::Plan;
use crate::sim::world::World;
use crate::sim::{Cut, Failure, Host, NetProfile};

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

fn three_calm_nodes(plan: &mut Plan) {
    plan.knobs.nodes = 3;
    plan.knobs.wire = false;
    plan.profile = NetProfile::CALM;
}

fn learner(world: &mut World) -> Result<(), Failure> {
    world.cluster.enable_joins();
    let (old, learner) = (leader(world)?, NodeId::new(4));
    let rest = world.cluster.others(old);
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
