//! Silent divergence of a replica.

use std::path::Path;
use std::time::Duration;

use kelp_raft::MemberChange;
use kelp_state::{Member, NodeId, Record, Revision, StateKey};
use kelp_storage::raft::Renewal;
use kelp_storage::{Keyspace, WriteBatch};

use super::{Scenario, demand, demand_detection, leader, offline_seams, staged};
use crate::sim::net::Death;
use crate::sim::setup::DIRECTORY;
use crate::sim::world::World;
use crate::sim::{Failure, NetProfile};

/// Adds a record on one node only, as a bug or a memory bit flip might, and rebuilds that node
/// after detection. In etcd 3.5.0 to 3.5.2 replicas diverged for months, as comparison was opt-in.
pub(super) const UNNOTICED: Scenario = Scenario {
    name: "replica-differs",
    about: "a replica that holds something else must leave, and comes back with what the others hold \
            (etcd 3.5.0)",
    prepare: |plan| {
        plan.knobs.nodes = 3;
        plan.profile = NetProfile::CALM;
        plan.knobs.database.scrub_interval = Some(Duration::from_secs(2));
        plan.knobs.database.scrub_bytes_per_second = 32 << 20;
    },
    script: unnoticed,
};

/// Time limit for detecting the divergence: several scrub passes.
const UNNOTICED_MAX: Duration = Duration::from_secs(20);

/// Time limit for a healthy majority to make progress.
const OUTAGE_MAX: Duration = Duration::from_secs(10);

/// Time for one change of the members.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(10);

/// No workload reads this database, so the node's replies stay correct.
const UNUSED_DATABASE: u8 = 200;

fn unnoticed(world: &mut World) -> Result<(), Failure> {
    let first = leader(world)?;
    let leads = world.plan.seed.is_multiple_of(2);
    let node = if leads {
        first
    } else {
        world.cluster.others(first)[0]
    };
    let rest = world.cluster.others(node);
    let running = world.cluster.node(node);
    let renewal = running.observe(|inside| {
        write_unlogged(&inside.database.unlogged_keyspace("state.0").ok()?);
        Some(MemberChange::Renew {
            node,
            directory: inside.database.id(),
            boot: inside.database.boot(),
            member: Member::default(),
        })
    });
    let Some(renewal) = renewal.flatten() else {
        return staged(false, "a record that one node alone holds");
    };
    world.cluster.lose(node);
    demand_detection(world, node, UNNOTICED_MAX)?;
    world.demand_progress(&rest, OUTAGE_MAX)?;
    world.renewed(node);
    take_back(world, node, &renewal)?;
    renew(world, node)?;
    world.cluster.start(node);
    world.settle()?;
    // Check that it votes again: with another node down, the quorum needs it.
    let gone = rest[0];
    world.cluster.kill(gone, Death::Power);
    let core = world.cluster.others(gone);
    world.demand_progress(&core, OUTAGE_MAX)?;
    let has_record = world.cluster.node(node).observe(|inside| {
        let view = inside.raft.state().view();
        view.get(UNUSED_DATABASE, b"ghost")
            .is_ok_and(|found| found.is_some())
    });
    world.cluster.start(gone);
    demand(has_record == Some(false), || {
        format!("node {node} still holds what nobody else does")
    })
}

/// Writes a record directly into the state, bypassing the log.
pub(in crate::sim) fn write_unlogged(state: &Keyspace) {
    let key = StateKey::Record {
        database: UNUSED_DATABASE,
        key: "ghost".into(),
    };
    let record = Record {
        revision: Revision::new(65_536),
        expire_at: None,
        value: "value".into(),
    };
    let mut batch = WriteBatch::new();
    batch.put(key.encode(), record.encode());
    drop(state.write(batch));
}

/// Removes the node and adds it again as a learner without data.
fn take_back(world: &mut World, node: NodeId, renewal: &MemberChange) -> Result<(), Failure> {
    let is_back = |world: &World| {
        let statuses = world.cluster.statuses();
        let mut members = statuses.values().map(|status| status.members.get(&node));
        members.all(|member| member.is_some_and(|member| !member.voter))
    };
    let back = world.pass_until(CHANGE_TIME_MAX * 3, |world| {
        let cluster = &world.cluster;
        if cluster.now().as_nanos() % 500_000_000 == 0
            && let Some(leading) = cluster.leader()
        {
            // A refused change is retried.
            cluster.change_members(leading, renewal.clone(), CHANGE_TIME_MAX);
        }
        is_back(world)
    })?;
    demand(back, || format!("node {node} is not taken back"))
}

/// Resets the directory of a stopped node, as `kelp rebuild` does.
fn renew(world: &World, node: NodeId) -> Result<(), Failure> {
    let renewal = Renewal::prepare(Path::new(DIRECTORY), offline_seams(world, node));
    let renewed = renewal.and_then(Renewal::finish);
    renewed.map_err(|error| Failure::Demand(format!("the directory cannot be reset: {error}")))
}
