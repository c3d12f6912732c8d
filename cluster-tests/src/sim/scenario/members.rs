//! Membership changes.

use std::time::Duration;

use kelp_raft::{MemberChange, Role};
use kelp_state::NodeId;

use super::{Scenario, demand, leader, not_staged, staged};
use crate::sim::net::Death;
use crate::sim::world::World;
use crate::sim::{Failure, NetProfile};

/// The leader loses power during joint consensus, where both the old and the new voters need a
/// majority. etcd, TiKV and openraft leave such a change to the operator.
pub(super) const HALF_CHANGED: Scenario = Scenario {
    name: "half-changed",
    about: "a change of the voters whose leader is lost half way is finished by the next one",
    prepare: |plan| plan.knobs.nodes = 3,
    script: half_changed,
};

/// New nodes take the places of old ones, one after the other, while clients write
/// (etcd#15107).
pub(super) const REPLACED: Scenario = Scenario {
    name: "replaced",
    about: "nodes are replaced one by one under load; those that were removed end by themselves",
    prepare: |plan| plan.knobs.nodes = 3,
    script: replaced,
};

/// All nodes restart with new addresses. Each knows only the new address of the first node.
pub(super) const MOVED: Scenario = Scenario {
    name: "moved-cluster",
    about: "nodes that all come back with new addresses find each other by one that is right (etcd's runbooks)",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.knobs.wire = true;
        plan.profile = NetProfile::CALM;
    },
    script: moved,
};

/// Time for one change.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(10);

/// How often the leader is lost.
const ROUNDS: usize = 2;

fn half_changed(world: &mut World) -> Result<(), Failure> {
    world.cluster.enable_joins();
    for _ in 0..ROUNDS {
        let first = leader(world)?;
        add(world, first);
        // The automatic promotion of the new learner is the voter change.
        let leading = world.pass_until_some(CHANGE_TIME_MAX * 3, half_way)?;
        let situation = "a follower that has the first half of a change";
        let lost = leading.ok_or_else(|| not_staged(situation, Duration::ZERO))?;
        world.cluster.kill(lost, Death::Power);
        let rest = world.cluster.others(lost);
        world.demand_progress(&rest, CHANGE_TIME_MAX)?;
        world.cluster.start(lost);
        world.settle()?;
    }
    Ok(())
}

/// The leader, if it and a follower are in joint consensus.
fn half_way(world: &World) -> Option<NodeId> {
    let statuses = world.cluster.statuses();
    let changing = statuses
        .values()
        .filter(|status| status.members_are_changing);
    let is_known = changing.clone().any(|status| status.role == Role::Follower);
    let mut leaders = changing.filter(|status| status.role == Role::Leader);
    leaders
        .next()
        .filter(|_| is_known)
        .map(|status| status.node)
}

fn replaced(world: &mut World) -> Result<(), Failure> {
    world.cluster.enable_joins();
    // Clients know the first nodes only, so two of them stay.
    for gone in [3, 4].map(NodeId::new) {
        let new = grow(world)?;
        staged(new.is_some(), "a new node")?;
        world.settle()?;
        staged(
            remove_node(world, gone)?,
            "an old node that was removed and has ended",
        )?;
        world.settle()?;
    }
    let all = world.cluster.ids();
    world.demand_progress(&all, CHANGE_TIME_MAX)
}

/// Adds a node and waits until it runs; `None` on timeout.
pub(super) fn grow(world: &mut World) -> Result<Option<NodeId>, Failure> {
    let leading = leader(world)?;
    add(world, leading);
    let count = world.cluster.ids().len();
    let is_here = |world: &World| world.cluster.ids().len() > count;
    let here = world.pass_until(CHANGE_TIME_MAX, is_here)?;
    Ok(world.cluster.ids().into_iter().max().filter(|_| here))
}

/// Removes a node. Returns whether it exited in time.
pub(super) fn remove_node(world: &mut World, gone: NodeId) -> Result<bool, Failure> {
    world.pass_until(CHANGE_TIME_MAX * 3, |world| {
        let cluster = &world.cluster;
        // A leader first transfers leadership, and its successor removes it.
        if cluster.now().as_nanos() % 500_000_000 == 0
            && cluster.has(gone)
            && let Some(leading) = cluster.leader()
        {
            let change = MemberChange::Remove {
                node: gone,
                force: false,
            };
            cluster.change_members(leading, change, CHANGE_TIME_MAX);
        }
        !cluster.has(gone)
    })
}

pub(super) fn add(world: &World, leader: NodeId) {
    let cluster = &world.cluster;
    let next = cluster.newest_id().map_or(1, |newest| newest.get() + 1);
    let change = MemberChange::Add {
        node: None,
        member: cluster.setup().learner(NodeId::new(next)),
    };
    cluster.change_members(leader, change, CHANGE_TIME_MAX);
}

fn moved(world: &mut World) -> Result<(), Failure> {
    leader(world)?;
    let all = world.cluster.ids();
    world.cluster.kill_all(&all, Death::Process);
    world.cluster.setup().move_peers();
    world.cluster.start_all();
    world.demand_progress(&all, CHANGE_TIME_MAX * 3)?;
    // The membership must have the new addresses, for nodes that join later.
    let are_known = |world: &World| {
        let cluster = &world.cluster;
        let statuses = cluster.statuses();
        let known = statuses.values().flat_map(|status| &status.members);
        let mut peers =
            known.map(|(node, member)| (cluster.setup().peer_address(*node), &member.peer));
        !statuses.is_empty() && peers.all(|(now, known)| now.to_string() == *known)
    };
    let updated = world.pass_until(CHANGE_TIME_MAX * 3, are_known)?;
    demand(updated, || {
        "the log does not say where the nodes are now".to_owned()
    })
}
