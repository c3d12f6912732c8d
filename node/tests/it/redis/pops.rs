//! A popped element reaches its client or stays in the store.

use kelp_raft::LogIndex;

use super::*;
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
    fn of(cluster: &TestCluster, pops: &str) -> Self {
        let mut wire = cluster.wire(0);
        wire.until("CONFIG SET maxmemory 0", "OK");
        wire.check(FILL, ":5; :2; :1; :3; :1");
        // A write of the node itself may get ahead, so that the pops are not sent.
        eventually(|| Self::try_to_send(cluster, pops))
    }

    fn try_to_send(cluster: &TestCluster, pops: &str) -> Option<Self> {
        let leader = cluster.report(0).ok()?.leader?;
        let leader = usize::from(leader) - 1;
        let address = &cluster.nodes[leader].resp;
        let mut wire = Wire::open(address);
        // Nothing of an earlier try is then in flight.
        wire.until("SET other 1", "OK");
        wire.check(CONTENTS, ALL_THERE);
        let nodes = cluster.nodes.iter().enumerate();
        let needed = nodes.filter(|(at, _)| *at != leader || cluster.nodes.len() == 1);
        let held = needed.map(|(_, node)| node.disk.syncs.hold()).collect();
        wire.start(pops);
        // A blocking pop reads first, so the next write would overtake it. After a stall, a node
        // refuses what is behind a write in flight.
        wait_until(|| {
            let report = cluster.report(leader);
            wire.has_input() || report.is_ok_and(|report| report.last_log > report.committed)
        });
        outlast_the_deadline(address);
        thread::sleep(Duration::from_millis(500));
        if !wire.has_input() {
            return Some(Self { leader, wire, held });
        }
        let reply = wire.next().expect("it is too early to close");
        let is_refused = reply.starts_with("-TRYAGAIN") || reply.starts_with("-CLUSTERDOWN");
        assert!(is_refused, "{reply}");
        None
    }
}

/// Returns when an ordinary write has timed out. Reads keep the node confirmed as the leader.
fn outlast_the_deadline(address: &str) {
    let (mut writer, mut reader) = (Wire::open(address), Wire::open(address));
    writer.start("SET other 1");
    reader.start("GET other");
    while !writer.has_input() {
        thread::sleep(Duration::from_millis(50));
        if reader.has_input() {
            reader.next();
            reader.start("GET other");
        }
    }
    writer.expect_start("-");
}

/// Waits until the pops that were sent are executed and undone.
fn assert_put_back(address: &str) {
    let mut wire = Wire::open(address);
    wire.until("SET after 1", "OK");
    for (line, contents) in CONTENTS.split("; ").zip(ALL_THERE.split("; ")) {
        wait_until(|| wire.ask(line).replace('"', "") == contents);
    }
}

fn check_waits(pops: &str, replies: &str, contents: &str) {
    let cluster = TestCluster::start(1);
    let Stall { mut wire, held, .. } = Stall::of(&cluster, pops);
    drop(held);
    wire.expect(replies);
    wire.start("QUIT");
    assert_eq!(wire.rest(), ["OK"]);
    let mut other = cluster.wire(0);
    other.check("SET after 1", "OK");
    other.check(CONTENTS, contents);
}

fn check_client_leaves(pops: &str, kept: &str) {
    let cluster = TestCluster::start(1);
    let Stall { wire, held, .. } = Stall::of(&cluster, pops);
    let address = &cluster.nodes[0].resp;
    drop(wire);
    let mut other = Wire::open(address);
    other.until("INFO clients", "connected_clients:1\r");
    drop(held);
    assert_put_back(address);
    other.check("GET n; LRANGE taken 0 -1", kept);
}

fn check_isolated(pops: &str) {
    let cluster = TestCluster::start(3);
    let mut stall = Stall::of(&cluster, pops);
    let leader = &cluster.nodes[stall.leader];
    let counted = || metrics::failures(&leader.member.http, &["no_leader"]);
    let before = counted();
    for node in &cluster.nodes {
        leader.transport.hold_replies(&node.member.peer);
    }
    assert_eq!(stall.wire.next(), None);
    wait_until(|| counted() > before);
    for node in &cluster.nodes {
        leader.transport.break_connections(&node.member.peer);
    }
    drop(stall.held);
    assert_put_back(&leader.resp);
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
    let address = &cluster.nodes[0].resp;
    let (mut other, mut gone) = (Wire::open(address), Wire::open(address));
    other.until("RPUSH l a", ":1");
    other.check("EXPIRE l 1000", ":1");
    let id = gone.ask("CLIENT ID");
    let held = cluster.nodes[0].disk.syncs.hold();
    // The only voter sends nothing while this write is in flight.
    outlast_the_deadline(address);
    gone.start("LPOP l");
    other.until("CLIENT LIST", "cmd=lpop");
    other.check(&format!("CLIENT KILL ID {}", &id[1..]), ":1");
    assert_eq!(gone.next(), None);
    outlast_the_deadline(address);
    drop(held);
    // A list that was emptied and filled again would have no TTL.
    other.check("SET after 1; PERSIST l", "OK; :1");
}

#[test]
fn a_client_that_only_closes_its_side_gets_the_element_and_one_that_is_gone_does_not() {
    let cluster = TestCluster::start(1);
    let address = &cluster.nodes[0].resp;
    let mut other = Wire::open(address);
    other.until("RPUSH l a", ":1");
    // On a slow machine it counts as gone, and is closed without a reply.
    wait_until(|| {
        other.until("LLEN l", ":1");
        let mut reading = Wire::open(address);
        reading.start("LPOP l");
        reading.close_sending_side();
        reading.rest() == ["\"a\""]
    });
    other.check("RPUSH l b", ":1");
    let mut gone = Wire::open(address);
    let held = cluster.nodes[0].disk.syncs.hold();
    gone.start("CLIENT SETNAME gone; LPOP l");
    gone.expect("OK");
    drop(gone);
    other.check("PING", "PONG");
    drop(held);
    other.check("SET after 1", "OK");
    other.until("LRANGE l 0 -1", "[\"b\"]");
}

#[test]
fn an_element_returns_if_its_client_has_closed_while_the_node_did_not_run() {
    let mut cluster = TestCluster::start(1);
    let executor = cluster.restart_holdable(0);
    let node = &cluster.nodes[0];
    let (mut other, mut gone) = (Wire::open(&node.resp), Wire::open(&node.resp));
    other.until("CONFIG SET maxmemory 0", "OK");
    other.check("RPUSH l a b", ":2");
    executor.hold_apply();
    gone.start("LPOP l");
    let committed = eventually(|| {
        let report = cluster.report(0).ok()?;
        (report.committed > report.applied).then_some(report.committed)
    });
    // The outcome of the pop and the end of the input then both wait for the connection's task.
    let paused = node.pause_tasks();
    drop(gone);
    executor.release();
    let applied = || node.view().applied().unwrap();
    wait_until(|| applied().map(LogIndex::get) >= committed);
    drop(paused);
    other.check("SET after 1", "OK");
    other.until("LRANGE l 0 -1", "[\"a\" \"b\"]");
}
