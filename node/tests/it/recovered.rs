//! Recovery from one node after the permanent loss of the others.

use crate::cluster::{TestCluster, long_timeout, runtime};
use crate::membership::{add, wait_for_voters};

#[test]
fn a_survivor_goes_on_alone_and_the_lost_are_not_let_in_again() {
    let mut cluster = TestCluster::start(3);
    let runtime = runtime();
    runtime.block_on(async {
        for at in 0..3 {
            let key = format!("key{at}");
            let written = cluster
                .client(at)
                .put_with(key, "value", &long_timeout())
                .await;
            written.expect("executed");
        }
        // It has them all, too.
        let found = cluster.client(2).get_with("key1", &long_timeout()).await;
        assert!(found.expect("served").is_some());
    });
    for at in 0..3 {
        cluster.stop(at);
    }
    let survivor = cluster.recover(2);
    assert_eq!(survivor.members.len(), 3);
    assert_eq!(survivor.node.get(), 3);
    cluster.start_node(2);
    wait_for_voters(&cluster, 2, 1);
    runtime.block_on(async {
        let client = cluster.client(2);
        for at in 0..3 {
            let key = format!("key{at}");
            let found = client
                .get_with(&key, &long_timeout())
                .await
                .expect("served");
            assert!(found.is_some(), "{key}");
        }
        let written = client.put_with("new", "value", &long_timeout()).await;
        let revision = written.expect("executed").revision;
        assert!(
            revision.get() > 1 << 48,
            "the lost may have given away lower ones"
        );
    });
    // A lost node returns with its old data and contacts the survivor.
    let reason = cluster.start_refused(0);
    assert!(reason.contains("node 1 is not a member"), "{reason}");

    let newcomer = cluster.newcomer_at(4, 2);
    assert_eq!(add(&cluster, 2, newcomer).id, 4);
    cluster.start_node(newcomer);
    wait_for_voters(&cluster, newcomer, 2);
    let found = runtime.block_on(cluster.client(newcomer).get_with("new", &long_timeout()));
    assert!(found.expect("served").is_some());
}
