//! Blocking commands, woken through other nodes.

use super::*;

/// Sends a command to node 0, and waits until `count` clients are blocked there.
async fn blocked(cluster: &TestCluster, line: &str, count: usize) -> Wire {
    let mut wire = Wire::open(&cluster.nodes[0].resp).await;
    wire.start(line).await;
    Wire::open(&cluster.nodes[0].resp)
        .await
        .until("INFO clients", &format!("blocked_clients:{count}"))
        .await;
    wire
}

#[test]
fn waiters_are_served_oldest_first_and_one_that_left_takes_nothing() {
    on_three(async |[mut here, mut there, _], cluster| {
        let gone = blocked(cluster, "BLPOP q 0", 1).await;
        let mut first = blocked(cluster, "BLPOP other q 0; PING", 2).await;
        let mut second = blocked(cluster, "BLMOVE q moved LEFT LEFT 0", 3).await;
        let mut third = blocked(cluster, "BRPOP q moved 0", 4).await;
        drop(gone);
        here.until("INFO clients", "blocked_clients:3").await;
        there
            .check("SET q text; DEL q; RPUSH q a b", "OK; :1; :2")
            .await;
        first.expect("[q a]; PONG").await;
        second.expect("b").await;
        third.expect("[moved b]").await;
        there.check("BLPOP q moved 0.01", "nil").await;
    });
}

#[test]
fn stream_readers_and_sorted_set_pops_wake_and_can_be_unblocked() {
    on_three(async |[_, mut there, _], cluster| {
        there
            .check("XADD s 1-1 old 1; XGROUP CREATE t g $ MKSTREAM", "1-1; OK")
            .await;
        let mut reader = blocked(cluster, "XREAD BLOCK 0 STREAMS s $", 1).await;
        let mut consumer = blocked(cluster, "XREADGROUP GROUP g c BLOCK 0 STREAMS t >", 2).await;
        let mut popper = blocked(cluster, "BZPOPMIN z 0", 3).await;
        let mut idle = blocked(cluster, "CLIENT ID; BLPOP never 0", 4).await;
        there
            .check("XADD s 2-1 new 2; DEL t; ZADD z 2 b 1 a", "2-1; :1; :2")
            .await;
        reader.expect("[[s [[2-1 [new 2]]]]]").await;
        consumer.expect_start("-NOGROUP").await;
        popper.expect("[z a 1]").await;
        let id = idle.next().await.unwrap();
        there
            .check(&format!("CLIENT UNBLOCK {} ERROR", &id[1..]), ":1")
            .await;
        idle.expect("-UNBLOCKED client unblocked via CLIENT UNBLOCK")
            .await;
    });
}

#[test]
fn a_stopping_node_closes_its_blocked_clients() {
    let (mut cluster, runtime) = (TestCluster::start(1), runtime());
    let mut wire = runtime.block_on(blocked(&cluster, "BLPOP q 0", 1));
    let closed = runtime.spawn(async move { wire.next().await });
    cluster.stop(0);
    assert_eq!(runtime.block_on(closed).unwrap(), None);
}
