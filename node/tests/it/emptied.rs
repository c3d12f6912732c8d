//! A node with an emptied data directory has lost its votes, so the cluster refuses it.

use crate::cluster::TestCluster;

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

/// Empties the directory of the node at `at`, and returns why it does not start again.
fn emptied(at: usize) -> String {
    let mut cluster = TestCluster::start(3);
    use_all(&cluster, &[0, 1, 2], "before");
    cluster.stop(at);
    cluster.empty_directory(at);
    let reason = cluster.start_refused(at);

    let others: Vec<_> = (0..3).filter(|other| *other != at).collect();
    cluster.wait_for_leader();
    use_all(&cluster, &others, "after");
    reason
}

#[test]
fn emptied_follower_or_leader_is_refused_and_the_others_serve() {
    let reason = emptied(2);
    assert!(
        reason.contains("node 3 was emptied or replaced"),
        "{reason}"
    );
}

#[test]
fn emptied_node_with_the_lowest_id_founds_no_second_cluster() {
    let reason = emptied(0);
    assert!(
        reason.contains("node 1 was emptied or replaced"),
        "{reason}"
    );
}

#[test]
fn emptied_node_that_starts_before_the_others_is_refused_when_they_are_back() {
    let mut cluster = TestCluster::start(3);
    use_all(&cluster, &[0, 1, 2], "before");
    cluster.stop_all();
    cluster.empty_directory(0);
    cluster.start_all();
    let reason = cluster.wait_for_failure(0);
    assert!(
        reason.contains("node 1 was emptied or replaced"),
        "{reason}"
    );
    cluster.wait_for_leader();
    use_all(&cluster, &[1, 2], "after");
}

#[test]
fn restarted_nodes_are_let_in() {
    let mut cluster = TestCluster::start(3);
    use_all(&cluster, &[0, 1, 2], "before");
    for at in 0..3 {
        cluster.stop(at);
        cluster.start_node(at);
        cluster.wait_for_leader();
    }
    use_all(&cluster, &[0, 1, 2], "after");
}
