//! What waits for a slow or dead shard, a frozen relaying node or a worker that has left.

use std::time::Duration;

use kelp_server::node::RespOrder;

use super::super::router::Unserved;
use super::super::scripts::SECOND;
use super::super::sharded::Sharded;
use super::{Route, call, cut, send, shown};
use crate::sim::scenario::demand;
use crate::sim::{Cut, Death, Failure};

/// Several commits, and a fraction of any timeout.
const SOON: Duration = Duration::from_millis(250);

/// While a relayed write is late, a local push behind it waits. A local SET waits unless the order is `slot`.
pub(super) fn delay_lane(run: &mut Sharded, route: &Route) -> Result<(), Failure> {
    let node = *run.rng.pick(&route.relaying);
    let is_free = run.world.plan.knobs.resp_order == RespOrder::Slot;
    cut(run, &[node], &route.serving, Cut::Late);
    let sent = [("SET", is_free), ("RPUSH", false)].map(|(name, passes)| {
        let key = run.board.new_key("relay", &route.local_tag);
        let lines = vec![
            format!("SET {} v", route.new_key(run)),
            format!("{name} {key} v"),
        ];
        (name, passes, key, send(run, node, lines))
    });
    run.pass(SOON)?;
    for (name, passes, key, _) in &sent {
        let found = shown(&call(run, node, format!("EXISTS {key}"))?);
        demand(found == u8::from(*passes).to_string(), || {
            format!("EXISTS gets {found} for a {name} behind a write that has not arrived")
        })?;
    }
    run.world.cluster.network().heal_all();
    for (.., answers) in &sent {
        let answers = run.receive("a pipeline", answers)?;
        demand(answers.iter().all(Result::is_ok), || {
            format!("a pipeline gets {answers:?}")
        })?;
    }
    Ok(())
}

/// The waiters of a frozen node take no job, and do not hold up the worker of another node.
pub(super) fn freeze_relaying_node(run: &mut Sharded, route: &Route) -> Result<(), Failure> {
    let (key, frozen) = (route.new_key(run), *run.rng.pick(&route.relaying));
    let wait = |run: &Sharded, node| send(run, node, vec![format!("BLPOP {key} 0")]);
    let waiters = [wait(run, frozen), wait(run, frozen)];
    run.pass(SOON)?;
    run.world.cluster.freeze(frozen, true);
    let (other, pusher) = (wait(run, *run.rng.pick(&route.serving)), route.serving[0]);
    let count = shown(&call(run, pusher, format!("RPUSH {key} a b c"))?);
    run.pass(SECOND)?;
    let taken = other.try_recv().map(|answers| shown(&answers[0]));
    let left = shown(&call(run, pusher, format!("LRANGE {key} 0 -1"))?);
    demand(taken == Ok(format!("{key} a")) && left == "b c", || {
        format!("of {count} jobs, the only running worker has {taken:?}, and '{left}' are left")
    })?;
    run.world.cluster.freeze(frozen, false);
    let mut jobs = Vec::new();
    for waiter in &waiters {
        jobs.push(shown(&run.receive("a pop", waiter)?[0]));
    }
    jobs.sort();
    demand(jobs == [format!("{key} b"), format!("{key} c")], || {
        format!("after the freeze, its workers get {jobs:?}")
    })
}

/// Workers leave while their pops wait for the disks. Exactly one node puts each job back.
pub(super) fn leave_during_pops(run: &mut Sharded, route: &Route) -> Result<(), Failure> {
    let (key, node) = (route.new_key(run), *run.rng.pick(&route.relaying));
    // Several at once, so that the node has a session for each worker.
    let pushes =
        ["a", "b", "c", "d"].map(|job| send(run, node, vec![format!("RPUSH {key} {job}")]));
    for push in &pushes {
        run.receive("a push", push)?;
    }
    let stall = |run: &Sharded, is_stalled| {
        for node in &route.serving {
            run.world.cluster.disk(*node).set_stalled(is_stalled);
        }
    };
    stall(run, true);
    for lines in [
        vec![format!("BLPOP {key} 0")],
        vec![format!("LPOP {key}"); 2],
    ] {
        let mut worker = run.router("leaving", SOON / 2);
        run.world
            .cluster
            .spawn_client(async move { worker.pipeline(node, &lines).await });
    }
    // For a second, the node still replies to a client that may have closed only its sending side.
    run.pass(3 * SECOND / 2)?;
    if run.rng.chance(500) {
        // The serving sessions end too, with pops in their log.
        cut(run, &route.serving, &[node], Cut::Reset);
        run.pass(SECOND / 4)?;
        run.world.cluster.network().heal_all();
    }
    stall(run, false);
    run.pass(3 * SECOND)?;
    let left = shown(&call(run, node, format!("SORT {key} ALPHA"))?);
    demand(left == "a b c d", || {
        format!("of four jobs, '{left}' are left")
    })
}

/// Once a command has found the shard down, its keys fail at once, also on other connections.
pub(super) fn kill_shard(run: &mut Sharded, route: &Route) -> Result<(), Failure> {
    let node = *run.rng.pick(&route.relaying);
    let (dead, local) = (
        route.new_key(run),
        run.board.new_key("relay", &route.local_tag),
    );
    run.world.cluster.kill_all(
        &route.serving,
        *run.rng.pick(&[Death::Process, Death::Power]),
    );
    // The first can time out before the node has given up on a silent shard.
    for _ in 0..2 {
        let answer = call(run, node, format!("GET {dead}"))?;
        demand(matches!(answer, Err(Unserved::Refused(_))), || {
            format!("a read gets {answer:?}")
        })?;
    }
    let lines = ["INCR", "GET"].map(|name| [format!("{name} {dead}"), format!("{name} {local}")]);
    let sent = send(run, node, lines.concat());
    run.pass(SOON)?;
    let answers = sent.try_recv();
    let is_spared =
        |pair: &[_]| matches!(pair[0], Err(Unserved::Refused(_))) && shown(&pair[1]) == "1";
    demand(
        answers
            .as_ref()
            .is_ok_and(|all| all.chunks(2).all(is_spared)),
        || format!("after {SOON:?}, {lines:?} has {answers:?}"),
    )?;
    run.world.cluster.start_all();
    route.await_service(run)?;
    let value = shown(&call(run, node, format!("GET {dead}"))?);
    demand(value == "null", || {
        format!("a refused increment leaves {value}")
    })
}
