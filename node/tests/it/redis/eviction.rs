//! Eviction of collections, and the removal of orphaned rows.

use super::*;

#[test]
fn a_new_leader_evicts_whole_collections_and_notifies() {
    let mut cluster = TestCluster::start(3);
    let leader = cluster.wait_for_leader();
    let mut wires = wires(&cluster);
    wires.rotate_left(leader);
    let [first, writer, subscriber] = &mut wires;
    first.check(
        "CONFIG SET maxmemory 1000 maxmemory-policy allkeys-lru notify-keyspace-events Ee",
        "OK",
    );
    cluster.kill(leader);
    writer.until("DEL none", ":0");
    subscriber.check(
        "SUBSCRIBE __keyevent@3__:evicted",
        "[subscribe __keyevent@3__:evicted :1]",
    );
    writer.check(
        &format!("SELECT 3; RPUSH list{}", " v".repeat(200)),
        "OK; :200",
    );
    subscriber.expect("[message __keyevent@3__:evicted list]");
    assert_eq!(cluster.nodes[(leader + 2) % 3].element_count(), 0);
}

#[test]
fn rows_of_a_replaced_collection_are_reclaimed() {
    let (cluster, [mut wire, ..]) = three();
    let elements = " v".repeat(200);
    wire.check(
        &format!("RPUSH kept{elements}; RPUSH lost{elements}; SET lost v; GET lost"),
        ":200; :200; OK; v",
    );
    wait_until(|| (0..3).all(|at| cluster.nodes[at].element_count() == 200));
    wire.check("LINDEX kept 199; GET lost", "v; v");
}
