//! Recovery from one node after the permanent loss of the others.

use crate::cluster::{TestCluster, assert_has};
use crate::membership::{add, wait_for_voters};

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_survivor_continues_alone_and_the_lost_are_not_let_in_again() {
    let mut cluster = TestCluster::start(3);
    for at in 0..3 {
        cluster.put(at, &format!("key{at}"));
    }
    // The read waits until the survivor has them all.
    assert!(cluster.has(2, "key1"));
    cluster.stop_all();
    let survivor = cluster.nodes[2].recover();
    assert_eq!(survivor.members.len(), 3);
    assert_eq!(survivor.node.get(), 3);
    cluster.start_node(2);
    wait_for_voters(&cluster, 2, 1);
    for at in 0..3 {
        assert!(cluster.has(2, &format!("key{at}")), "{at}");
    }
    let written = cluster.client(2).put("new", "value").await;
    let revision = written.expect("executed").revision.get();
    assert!(revision > 1 << 48, "the lost may have used lower ones");
    // A lost node returns with its old data and contacts the survivor.
    assert_has(&cluster.start_refused(0), "node 1 is not a member");

    let newcomer = cluster.newcomer_at(4, 2);
    assert_eq!(add(&cluster, 2, newcomer).id, 4);
    cluster.start_node(newcomer);
    wait_for_voters(&cluster, newcomer, 2);
    assert!(cluster.has(newcomer, "new"));
}
