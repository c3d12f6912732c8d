//! A node with an emptied data directory has lost its votes, so the cluster refuses it.

use crate::cluster::{TestCluster, assert_has};

/// A write and a read through each node; with them its announcement is applied everywhere.
fn use_all(cluster: &TestCluster, nodes: &[usize], round: &str) {
    for at in nodes {
        let key = format!("{round}-{at}");
        cluster.put(*at, &key);
        for reader in nodes {
            assert!(cluster.has(*reader, &key), "{key} through {reader}");
        }
    }
}

#[test]
fn emptied_node_with_the_lowest_id_founds_no_second_cluster() {
    let mut cluster = TestCluster::start(3);
    use_all(&cluster, &[0, 1, 2], "before");
    cluster.stop(0);
    cluster.nodes[0].empty_directory();
    assert_has(&cluster.start_refused(0), "node 1 was emptied or replaced");
    cluster.wait_for_leader();
    use_all(&cluster, &[1, 2], "after");
}

#[test]
fn emptied_node_that_starts_before_the_others_is_refused_when_they_are_back() {
    let mut cluster = TestCluster::start(3);
    use_all(&cluster, &[0, 1, 2], "before");
    cluster.stop_all();
    cluster.nodes[0].empty_directory();
    cluster.start_all();
    assert_has(
        &cluster.wait_for_failure(0),
        "node 1 was emptied or replaced",
    );
    cluster.wait_for_leader();
    use_all(&cluster, &[1, 2], "after");
}
