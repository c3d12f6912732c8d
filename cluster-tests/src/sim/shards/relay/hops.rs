//! Numbered writes that a split sends on to a third shard.

use kelp_state::NodeId;

use super::super::router::{Answer, Unserved};
use super::super::scripts::{SECOND, await_suspension};
use super::super::sharded::Sharded;
use super::{Route, call, cut, leader, send, shown};
use crate::sim::scenario::demand;
use crate::sim::{Cut, Failure};

/// A write waits for its suspended slot on a node that the relay then leaves. The cancel must follow
/// the slot, because that node sends the write to the child.
pub(super) fn cancel_in_suspension(run: &mut Sharded) -> Result<(), Failure> {
    let route = Route::to_child(run);
    route.await_service(run)?;
    let followers = followers(run, &route)?;
    run.split(route.shard, None)?;
    await_suspension(run, route.shard)?;
    let paused = run.world.cluster.newest_id().expect("there are nodes");
    run.world.cluster.freeze(paused, true);
    let mut sent = Vec::new();
    for node in followers.repeat(3) {
        let key = route.new_key(run);
        sent.push((send(run, node, vec![format!("INCR {key}")]), key));
    }
    run.pass(SECOND / 10)?;
    let mut lost = route.serving.clone();
    lost.remove(run.rng.index(lost.len()));
    cut(run, &followers, &lost, Cut::Silent);
    cut(run, &lost, &followers, Cut::Silent);
    run.pass(run.rng.duration(SECOND, 3 * SECOND / 2))?;
    run.world.cluster.freeze(paused, false);
    run.await_decisions()?;
    run.pass(SECOND)?;
    run.world.cluster.network().heal_all();
    run.settle()?;
    for (answers, key) in sent {
        let answer = run.receive("an increment", &answers)?.remove(0);
        check_once(run, paused, &key, &answer)?;
    }
    Ok(())
}

/// The relaying nodes that the split does not need.
fn followers(run: &mut Sharded, route: &Route) -> Result<Vec<NodeId>, Failure> {
    let leader = leader(run, &route.relaying)?;
    Ok(route
        .relaying
        .iter()
        .copied()
        .filter(|node| *node != leader)
        .collect())
}

fn check_once(run: &mut Sharded, node: NodeId, key: &str, answer: &Answer) -> Result<(), Failure> {
    let allowed: &[&str] = match answer {
        Ok(_) => &["1"],
        Err(Unserved::Refused(_)) => &["null"],
        Err(Unserved::Unknown(_)) => &["1", "null"],
    };
    let value = shown(&call(run, node, format!("GET {key}"))?);
    demand(allowed.contains(&&*value), || {
        format!("an increment that follows its slot gets {answer:?}, and leaves {value}")
    })
}
