//! The run `backups`: splits, and then what an operator and a pod learn of each shard.

use kelp_raft::{RestoreAs, Until};
use kelp_seams::Clock;
use kelp_server::ports::services::administration::{AccessRequest, NodeStanding};
use kelp_state::{GroupId, NodeId, Revision, StateView};

use super::scripts;
use super::sharded::Sharded;
use crate::sim::backups::offline::{self, Restore};
use crate::sim::scenario::demand;
use crate::sim::states::{Held, difference, records};
use crate::sim::{Failure, lock};

pub(super) fn split(run: &mut Sharded) -> Result<(), Failure> {
    scripts::prepare(run)?;
    scripts::split(run, |_| Ok(()))?;
    for shard in run.shards() {
        check_restore(run, shard)?;
        for node in run.members(shard) {
            check_pod(run, shard, node)?;
        }
    }
    Ok(())
}

/// The backups of a shard become healthy, and a restore gives the keys that it has.
fn check_restore(run: &mut Sharded, shard: GroupId) -> Result<(), Failure> {
    let members = run.members(shard);
    let view = run.wait(|run| {
        let raft = run.world.cluster.node(members[0]).replica();
        Ok(raft
            .map(|raft| raft.state().view())
            .ok_or(format!("shard {shard} does not run")))
    })?;
    let revision = view
        .revision()
        .map_err(|error| Failure::Demand(error.to_string()))?;
    run.wait(|run| {
        let report_of = |node: &NodeId| {
            run.world
                .cluster
                .node(*node)
                .observe(|inside| (inside.backups)())?
        };
        let reports: Vec<_> = members.iter().filter_map(report_of).collect();
        let is_healthy = reports.iter().all(|own| {
            own.problem().is_none()
                && own.restorable_ms.is_some()
                && own.archived_revision.map(Revision::new) >= Some(revision)
        });
        Ok((is_healthy && !reports.is_empty())
            .then_some(())
            .ok_or(format!("the backups of shard {shard}: {reports:?}")))
    })?;
    let bucket = lock(&run.world.cluster.setup().backups)
        .clone()
        .expect("this run has a schedule")
        .bucket;
    let failed = |error| Failure::Demand(format!("the healthy backups of shard {shard}: {error}"));
    let obstacle = offline::verify(bucket.frozen(), shard)
        .map_err(failed)?
        .obstacle;
    demand(obstacle.is_none(), || {
        format!("verify of shard {shard} says {obstacle:?}")
    })?;
    let restore = Restore {
        role: RestoreAs::NewShard(shard),
        until: Some(Until::Revision(revision)),
        node: NodeId::new(1),
        now: run.world.cluster.clock().wall(),
    };
    let (_, restored, _) = restore.run(bucket.frozen(), keys_of).map_err(failed)?;
    let difference = difference(&keys_of(&view), &restored);
    demand(difference.is_none(), || {
        format!("the restore of shard {shard} differs: {difference:?}")
    })?;
    run.board.count("shards restored");
    Ok(())
}

fn keys_of(view: &StateView) -> Vec<Held> {
    let mut all = records(view).expect("the faults have ended");
    all.retain(|held| matches!(held, Held::Record(..)));
    all
}

/// The name of a pod may lead to any shard. None of them makes a member give up its data.
fn check_pod(run: &mut Sharded, own: GroupId, node: NodeId) -> Result<(), Failure> {
    let request = AccessRequest::Standing { id: node.get() }.encode();
    let directory = run.wait(|run| {
        Ok(run
            .world
            .cluster
            .node(node)
            .observe(|inside| inside.database.id())
            .ok_or(format!("node {node} does not run")))
    })?;
    for shard in run.shards() {
        let answer = run.wait(|run| run.ask(shard, request.clone()))?;
        let standing: NodeStanding =
            serde_json::from_str(&answer).map_err(|error| Failure::Demand(error.to_string()))?;
        demand(!standing.has_removed(own.get(), directory), || {
            format!("node {node} of shard {own} counts as removed, by the word of shard {shard}")
        })?;
    }
    Ok(())
}
