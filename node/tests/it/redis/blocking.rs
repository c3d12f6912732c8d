//! Blocking commands, woken through other nodes.

use super::*;

/// Sends a command to node 0, and waits until `count` clients are blocked there.
fn blocked(cluster: &TestCluster, line: &str, count: usize) -> Wire {
    let mut wire = cluster.wire(0);
    wire.start(line);
    cluster
        .wire(0)
        .until("INFO clients", &format!("blocked_clients:{count}"));
    wire
}

#[test]
fn waiters_are_served_oldest_first_and_one_that_left_takes_nothing() {
    let (cluster, [mut here, mut there, _]) = three();
    let gone = blocked(&cluster, "BLPOP q 0", 1);
    let mut first = blocked(&cluster, "BLPOP other q 0; PING", 2);
    let mut second = blocked(&cluster, "BLMOVE q moved LEFT LEFT 0", 3);
    let mut third = blocked(&cluster, "BRPOP q moved 0", 4);
    drop(gone);
    here.until("INFO clients", "blocked_clients:3");
    there.check("SET q text; DEL q; RPUSH q a b", "OK; :1; :2");
    first.expect("[q a]; PONG");
    second.expect("b");
    third.expect("[moved b]");
    there.check("BLPOP q moved 0.01", "nil");
}

#[test]
fn stream_readers_and_sorted_set_pops_wake_and_can_be_unblocked() {
    let (cluster, [_, mut there, _]) = three();
    there.check("XADD s 1-1 old 1; XGROUP CREATE t g $ MKSTREAM", "1-1; OK");
    let mut reader = blocked(&cluster, "XREAD BLOCK 0 STREAMS s $", 1);
    let mut consumer = blocked(&cluster, "XREADGROUP GROUP g c BLOCK 0 STREAMS t >", 2);
    let mut popper = blocked(&cluster, "BZPOPMIN z 0", 3);
    let mut idle = blocked(&cluster, "CLIENT ID; BLPOP never 0", 4);
    there.check("XADD s 2-1 new 2; DEL t; ZADD z 2 b 1 a", "2-1; :1; :2");
    reader.expect("[[s [[2-1 [new 2]]]]]");
    consumer.expect_start("-NOGROUP");
    popper.expect("[z a 1]");
    let id = idle.next().unwrap();
    there.check(&format!("CLIENT UNBLOCK {} ERROR", &id[1..]), ":1");
    idle.expect("-UNBLOCKED client unblocked via CLIENT UNBLOCK");
}

#[test]
fn a_stopping_node_closes_its_blocked_clients() {
    let mut cluster = TestCluster::start(1);
    let mut wire = blocked(&cluster, "BLPOP q 0", 1);
    let closed = thread::spawn(move || wire.next());
    cluster.stop(0);
    assert_eq!(closed.join().unwrap(), None);
}
