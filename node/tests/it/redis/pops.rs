//! A popped element reaches its client or stays in the store.

use std::time::Duration;

use kelp_raft::LogIndex;

use super::*;
use crate::cluster::{eventually, wait_until};
use crate::held_syncs::HeldSyncs;

const FILL: &str = "RPUSH l a b c d e; RPUSH b x y; SADD s m; ZADD z 1.5 p 2 q 3 r; RPUSH w j";
const POPS: &str = "LPOP l; LMPOP 1 l LEFT COUNT 2; RPOP l; SPOP s; ZPOPMIN z; ZMPOP 1 z MAX";
const CONTENTS: &str = "LRANGE l 0 -1; LRANGE b 0 -1; SMEMBERS s; ZRANGE z 0 -1 WITHSCORES";
const ALL_THERE: &str = "[a b c d e]; [x y]; [m]; [p 1.5 q 2 r 3]";

/// Pops that are in the leader's log and past the deadline of other writes, and cannot commit.
struct Stall {
    leader: usize,
    wire: Wire,
    held: Vec<HeldSyncs>,
}

impl Stall {
    /// Writes `FILL`, holds the syncs that a commit needs, and sends `pops`.
    async fn of(cluster: &TestCluster, pops: &str) -> Self {
        let mut wire = Wire::open(&cluster.nodes[0].resp).await;
        wire.until("CONFIG SET maxmemory 0", "OK").await;
        wire.check(FILL, ":5; :2; :1; :3; :1").await;
        // A write of the node itself may get ahead, so that the pops are not sent.
        eventually(async || Self::try_to_send(cluster, pops).await).await
    }

    async fn try_to_send(cluster: &TestCluster, pops: &str) -> Option<Self> {
        let leader = cluster.report(0).await.ok()?.leader?;
        let leader = usize::from(leader) - 1;
        let address = &cluster.nodes[leader].resp;
        let mut wire = Wire::open(address).await;
        wire.check(CONTENTS, ALL_THERE).await;
        let nodes = cluster.nodes.iter().enumerate();
        let needed = nodes.filter(|(at, _)| *at != leader || cluster.nodes.len() == 1);
        let held = needed.map(|(_, node)| node.disk.syncs.hold()).collect();
        wire.start(pops).await;
        outlast_the_deadline(address).await;
        let Ok(reply) = tokio::time::timeout(Duration::from_millis(500), wire.next()).await else {
            return Some(Self { leader, wire, held });
        };
        let reply = reply.expect("it is too early to close");
        let is_refused = reply.starts_with("-TRYAGAIN") || reply.starts_with("-CLUSTERDOWN");
        assert!(is_refused, "{reply}");
        None
    }
}

/// Returns when an ordinary write has timed out. Reads keep the node confirmed as the leader.
async fn outlast_the_deadline(address: &str) {
    let (mut writer, mut reader) = (Wire::open(address).await, Wire::open(address).await);
    let reads = async {
        loop {
            reader.ask("GET other").await;
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        reply = writer.ask("SET other 1") => assert!(reply.starts_with('-'), "{reply}"),
        () = reads => {}
    }
}

/// Waits until the pops that were sent are executed and undone.
async fn assert_put_back(address: &str) {
    let mut wire = Wire::open(address).await;
    wire.until("SET after 1", "OK").await;
    for (line, contents) in CONTENTS.split("; ").zip(ALL_THERE.split("; ")) {
        wait_until(async || wire.ask(line).await.replace('"', "") == contents).await;
    }
}

fn check_waits(pops: &str, replies: &str, contents: &str) {
    let cluster = TestCluster::start(1);
    runtime().block_on(async {
        let Stall { mut wire, held, .. } = Stall::of(&cluster, pops).await;
        drop(held);
        wire.expect(replies).await;
        wire.start("QUIT").await;
        assert_eq!(wire.rest().await, ["OK"]);
        let mut other = Wire::open(&cluster.nodes[0].resp).await;
        other.check("SET after 1", "OK").await;
        other.check(CONTENTS, contents).await;
    });
}

fn check_client_leaves(pops: &str, kept: &str) {
    let cluster = TestCluster::start(1);
    runtime().block_on(async {
        let Stall { wire, held, .. } = Stall::of(&cluster, pops).await;
        let address = &cluster.nodes[0].resp;
        drop(wire);
        let mut other = Wire::open(address).await;
        other.until("INFO clients", "connected_clients:1\r").await;
        drop(held);
        assert_put_back(address).await;
        other.check("GET n; LRANGE taken 0 -1", kept).await;
    });
}

fn check_isolated(pops: &str) {
    let cluster = TestCluster::start(3);
    runtime().block_on(async {
        let mut stall = Stall::of(&cluster, pops).await;
        let leader = &cluster.nodes[stall.leader];
        let counted = async || metrics::failures(&leader.member.http, &["no_leader"]).await;
        let before = counted().await;
        for node in &cluster.nodes {
            leader.transport.hold_replies(&node.member.peer);
        }
        assert_eq!(stall.wire.next().await, None);
        wait_until(async || counted().await > before).await;
        for node in &cluster.nodes {
            leader.transport.break_connections(&node.member.peer);
        }
        drop(stall.held);
        assert_put_back(&leader.resp).await;
    });
}

#[test]
fn pops_that_were_sent_wait_for_their_outcome() {
    check_waits(
        &format!("{POPS}; RPOPLPUSH w taken"),
        "a; [l [b c]]; e; m; [p 1.5]; [z [[r 3]]]; j",
        "[d]; [x y]; []; [q 2]",
    );
}

#[test]
fn a_blocking_pop_that_was_sent_waits_beyond_its_timeout() {
    check_waits(
        "BRPOP b 1",
        "[b y]",
        "[a b c d e]; [x]; [m]; [p 1.5 q 2 r 3]",
    );
}

#[test]
fn elements_return_when_their_client_has_left_and_nothing_else_is_undone() {
    check_client_leaves(&format!("{POPS}; INCR n; RPOPLPUSH w taken"), "1; [j]");
}

#[test]
fn the_element_of_a_blocking_pop_returns_when_its_client_has_left() {
    check_client_leaves("BZPOPMAX z 0", "nil; []");
}

#[test]
fn without_a_leader_the_connection_is_closed_and_the_elements_return_later() {
    check_isolated(POPS);
}

#[test]
fn without_a_leader_a_blocking_pop_is_closed_and_its_element_returns_later() {
    check_isolated("BLPOP b 0");
}

#[test]
fn an_unsent_pop_is_dropped_with_its_connection() {
    let cluster = TestCluster::start(1);
    runtime().block_on(async {
        let address = &cluster.nodes[0].resp;
        let (mut other, mut gone) = (Wire::open(address).await, Wire::open(address).await);
        other.until("RPUSH l a", ":1").await;
        other.check("EXPIRE l 1000", ":1").await;
        let id = gone.ask("CLIENT ID").await;
        let held = cluster.nodes[0].disk.syncs.hold();
        // The only voter sends nothing while this write is in flight.
        outlast_the_deadline(address).await;
        gone.start("LPOP l").await;
        other.until("CLIENT LIST", "cmd=lpop").await;
        other
            .check(&format!("CLIENT KILL ID {}", &id[1..]), ":1")
            .await;
        assert_eq!(gone.next().await, None);
        outlast_the_deadline(address).await;
        drop(held);
        // A list that was emptied and filled again would have no TTL.
        other.check("SET after 1; PERSIST l", "OK; :1").await;
    });
}

#[test]
fn a_client_that_only_closes_its_side_gets_the_element_and_one_that_is_gone_does_not() {
    let cluster = TestCluster::start(1);
    runtime().block_on(async {
        let address = &cluster.nodes[0].resp;
        let mut other = Wire::open(address).await;
        other.until("RPUSH l a", ":1").await;
        // On a slow machine it counts as gone, and is closed without a reply.
        wait_until(async || {
            other.until("LLEN l", ":1").await;
            let mut reading = Wire::open(address).await;
            reading.start("LPOP l").await;
            reading.close_sending_side().await;
            reading.rest().await == ["\"a\""]
        })
        .await;
        other.check("RPUSH l b", ":1").await;
        let mut gone = Wire::open(address).await;
        let held = cluster.nodes[0].disk.syncs.hold();
        gone.start("CLIENT SETNAME gone; LPOP l").await;
        gone.expect("OK").await;
        drop(gone);
        other.check("PING", "PONG").await;
        drop(held);
        other.check("SET after 1", "OK").await;
        other.until("LRANGE l 0 -1", "[\"b\"]").await;
    });
}

#[test]
fn an_element_returns_if_its_client_has_closed_while_the_node_did_not_run() {
    let mut cluster = TestCluster::start(1);
    let executor = cluster.restart_holdable(0);
    runtime().block_on(async {
        let node = &cluster.nodes[0];
        let (mut other, mut gone) = (Wire::open(&node.resp).await, Wire::open(&node.resp).await);
        other.until("CONFIG SET maxmemory 0", "OK").await;
        other.check("RPUSH l a b", ":2").await;
        executor.hold_apply();
        gone.start("LPOP l").await;
        let committed = eventually(async || {
            let report = cluster.report(0).await.ok()?;
            (report.committed > report.applied).then_some(report.committed)
        })
        .await;
        // The outcome of the pop and the end of the input then both wait for the connection's task.
        let paused = node.pause_tasks();
        drop(gone);
        executor.release();
        let applied = || node.raft().state().view().applied().unwrap();
        wait_until(async || applied().map(LogIndex::get) >= committed).await;
        drop(paused);
        other.check("SET after 1", "OK").await;
        other.until("LRANGE l 0 -1", "[\"a\" \"b\"]").await;
    });
}
