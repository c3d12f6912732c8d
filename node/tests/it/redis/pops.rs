//! A popped element reaches its client or stays in the store.

use kelp_state::LogIndex;

use super::*;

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
    let held = cluster.nodes[0].disk.hold_syncs();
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
