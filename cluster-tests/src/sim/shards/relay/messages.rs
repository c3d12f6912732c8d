//! Subscribers in one shard, while the shard of the publishing scripts changes its leader.

use std::sync::Arc;
use std::sync::mpsc::Receiver;

use kelp_state::NodeId;
use kelp_workloads::{RedisConnection, Target};
use tokio::time::{Instant, timeout};

use super::super::scripts::SECOND;
use super::super::sharded::Sharded;
use super::{REPLY_TIME_MAX, Route, call, cut, leader, send, shown};
use crate::sim::scenario::demand;
use crate::sim::setup::{RESP_PORT, address};
use crate::sim::{Cut, Death, Failure};

/// Publishes its count of calls, on the channel with the name of its key.
const SCRIPT: &str =
    "local\tcount=redis.call('INCR',KEYS[1]);redis.call('PUBLISH',KEYS[1],count);return(count)";

/// One in each tick, from before a transfer until after it.
const MESSAGE_COUNT: usize = 24;

#[derive(Debug, PartialEq, Eq)]
enum Ending {
    HasAll,
    Closed,
    /// In place of the message of this number.
    Got(String, usize),
}

/// Each subscriber gets each message, and none is closed.
pub(super) fn transfer_leadership(run: &mut Sharded, route: &Route) -> Result<(), Failure> {
    let (key, from) = (route.new_key(run), leader(run, &route.serving)?);
    let subscribers = subscribe(run, route, &key, MESSAGE_COUNT + 1)?;
    let to = *route
        .serving
        .iter()
        .find(|node| **node != from)
        .expect("a shard has three nodes");
    for number in 0..MESSAGE_COUNT {
        if number == MESSAGE_COUNT / 2 {
            run.world.cluster.node(from).transfer_leader(to);
        }
        send(
            run,
            *run.rng.pick(&route.serving),
            vec![format!("EVAL {SCRIPT} 1 {key}")],
        );
        run.pass(run.world.plan.knobs.tick)?;
    }
    // Longer than a node waits for a missing message.
    run.pass(3 * SECOND / 2)?;
    publish(run, to, &key, MESSAGE_COUNT + 1)?;
    expect(run, subscribers, &[Ending::HasAll])
}

/// The leader dies with a message that it could not send, and no later message reveals the gap.
pub(super) fn lose_publisher(run: &mut Sharded, route: &Route) -> Result<(), Failure> {
    let (key, node) = (route.new_key(run), leader(run, &route.serving)?);
    let subscribers = subscribe(run, route, &key, 2)?;
    publish(run, node, &key, 1)?;
    cut(run, &[node], &route.relaying, Cut::Silent);
    publish(run, node, &key, 2)?;
    // The followers apply it, so the next leader does not.
    run.pass(SECOND / 4)?;
    run.world.cluster.kill(node, Death::Power);
    expect(run, subscribers, &[Ending::HasAll, Ending::Closed])?;
    run.world.cluster.network().heal_all();
    run.world.cluster.start(node);
    Ok(())
}

fn publish(run: &mut Sharded, node: NodeId, key: &str, number: usize) -> Result<(), Failure> {
    let reply = shown(&call(run, node, format!("EVAL {SCRIPT} 1 {key}"))?);
    demand(reply == number.to_string(), || {
        format!("script {number} gets {reply}")
    })
}

/// Starts a subscriber on each relaying node, which waits for `count` messages.
fn subscribe(
    run: &mut Sharded,
    route: &Route,
    key: &str,
    count: usize,
) -> Result<Vec<Receiver<Ending>>, Failure> {
    // A gap from an earlier fault would close them.
    run.pass(3 * SECOND / 2)?;
    let mut subscribers = Vec::new();
    for node in &route.relaying {
        let (board, channel) = (Arc::clone(&run.board), key.to_owned());
        let endpoint = address(*node, RESP_PORT).to_string();
        let connection = run.complete("a subscription", async move {
            let (target, deadline) = (Target::default(), Instant::now() + SECOND);
            let mut connection =
                RedisConnection::dial(&*board.transport, &endpoint, &target, deadline)
                    .await
                    .ok()?;
            connection.send(&[["SUBSCRIBE", &channel]]).await.ok()?;
            shown(&Ok(connection.reply().await.ok()?))
                .starts_with("subscribe")
                .then_some(connection)
        })?;
        let connection = connection
            .ok_or_else(|| Failure::Demand(format!("node {node} refuses a subscriber")))?;
        subscribers.push(run.world.cluster.spawn_client(listen(connection, count)));
    }
    Ok(subscribers)
}

async fn listen(mut connection: RedisConnection, count: usize) -> Ending {
    for number in 1..=count {
        let message = match timeout(REPLY_TIME_MAX, connection.reply()).await {
            Ok(Ok(message)) => shown(&Ok(message)),
            Ok(Err(_)) => return Ending::Closed,
            Err(_) => "nothing".to_owned(),
        };
        if !message.ends_with(&format!(" {number}")) {
            return Ending::Got(message, number);
        }
    }
    Ending::HasAll
}

fn expect(
    run: &mut Sharded,
    subscribers: Vec<Receiver<Ending>>,
    allowed: &[Ending],
) -> Result<(), Failure> {
    for subscriber in subscribers {
        let ending = run.receive("a subscriber", &subscriber)?;
        demand(allowed.contains(&ending), || {
            format!("a subscriber ends with {ending:?}")
        })?;
    }
    Ok(())
}
