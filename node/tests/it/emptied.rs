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

/// Empties the directory of the node at `at`, which then does not start again.
fn check_emptied(at: usize) {
    let mut cluster = TestCluster::start(3);
    use_all(&cluster, &[0, 1, 2], "before");
    cluster.stop(at);
    cluster.nodes[at].empty_directory();
    let reason = format!("node {} was emptied or replaced", at + 1);
    assert_has(&cluster.start_refused(at), &reason);

    let others: Vec<_> = (0..3).filter(|other| *other != at).collect();
    cluster.wait_for_leader();
    use_all(&cluster, &others, "after");
}

#[test]
fn emptied_follower_or_leader_is_refused_and_the_others_serve() {
    check_emptied(2);
}

#[test]
fn emptied_node_with_the_lowest_id_founds_no_second_cluster() {
    check_emptied(0);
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

#[test]
fn restarted_nodes_are_let_in() {
    let mut cluster = TestCluster::start(3);
    use_all(&cluster, &[0, 1, 2], "before");
    for at in 0..3 {
        cluster.restart(at);
        cluster.wait_for_leader();
    }
    use_all(&cluster, &[0, 1, 2], "after");
}
