//! A node that reads corrupt data stops immediately, notifies its peers and refuses to restart.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use kelp_server::ports::services::members::{RequestedChange, RequestedMember};

use crate::cluster::{TestCluster, assert_has, eventually, eventually_async, flip_bit};
use crate::membership::{change, wait_for_voters};

/// Every record goes to a table soon, and no block stays in memory.
fn cluster() -> TestCluster {
    TestCluster::configured(3, |options| options.small_tables = true)
}

/// Usually longer than a lookup on a busy machine.
const LOOKUP_TIME: Duration = Duration::from_millis(500);

/// Corrupts and reads all tables of a node. Returns their paths and the first one detected.
async fn damage(cluster: &TestCluster, at: usize) -> (BTreeSet<PathBuf>, String) {
    let client = cluster.client(at);
    let keys: Vec<String> = (0..20).map(|number| format!("key{number}")).collect();
    for key in &keys {
        let written = client.put(key, "v".repeat(500)).await;
        written.expect("executed");
    }
    let mut damaged = BTreeSet::new();
    let found = eventually_async(async || {
        // New tables appear as the writes are flushed.
        for table in cluster.nodes[at].tables() {
            if !damaged.contains(&table) && flip_bit(&table) {
                damaged.insert(table);
            }
        }
        for key in &keys {
            // Once the node stops, the client would keep retrying.
            drop(tokio::time::timeout(LOOKUP_TIME, client.get(key)).await);
            if let Some(found) = cluster.nodes[at].damaged_file() {
                return Some(found);
            }
        }
        None
    })
    .await;
    (damaged, found)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_leader_with_a_damaged_table_is_quarantined_and_the_others_continue_and_know() {
    let mut cluster = cluster();
    let leader = cluster.wait_for_leader();
    let id = cluster.nodes[leader].id.get();
    let (_, damaged) = damage(&cluster, leader).await;
    let reason = cluster.wait_for_failure(leader);
    assert!(reason.contains("its data cannot be trusted"), "{reason}");
    assert!(reason.contains(&damaged), "{reason}");

    let others: Vec<usize> = (0..3).filter(|at| *at != leader).collect();
    cluster.wait_for_leader();
    for at in &others {
        assert!(cluster.has(*at, "key0"), "nothing is lost");
        cluster.put(*at, "more");
        eventually(|| {
            let report = cluster.report(*at).ok()?;
            let reported = report.quarantined.first()?;
            assert_eq!((reported.node, &*reported.file), (id, &*damaged));
            assert_eq!(reported.reason, "corrupt");
            Some(())
        });
    }
    let refused = cluster.start_refused(leader);
    assert!(refused.contains("is quarantined"), "{refused}");
    assert!(refused.contains(&damaged), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_member_that_is_back_on_an_intact_directory_clears_the_alarm() {
    let mut cluster = cluster();
    let (damaged, _) = damage(&cluster, 2).await;
    cluster.wait_for_failure(2);
    let knows = |cluster: &TestCluster, at: usize, knows: bool| {
        let count = usize::from(knows);
        cluster.report_when(at, |report| report.quarantined.len() == count);
    };
    knows(&cluster, 0, true);
    knows(&cluster, 1, true);
    // A restarted node learns of the quarantine from its peers.
    cluster.restart(1);
    knows(&cluster, 1, true);

    for table in &damaged {
        flip_bit(table);
    }
    // As an operator does after repairing a disk.
    std::fs::remove_file(cluster.nodes[2].directory.join("QUARANTINE")).unwrap();
    cluster.start_node(2);
    knows(&cluster, 0, false);
    knows(&cluster, 1, false);
}

#[test]
fn a_diverged_replica_is_detected_and_rebuilt() {
    let mut cluster = TestCluster::configured(3, |options| {
        options.compared_every = Some(Duration::from_millis(200));
    });
    let [leader, wrong, _] = cluster.roles();
    for key in ["a", "b", "c"] {
        cluster.put(leader, key);
    }
    // The read waits until the node has applied them.
    assert!(cluster.has(wrong, "b"));
    cluster.nodes[wrong].falsify("b");
    assert_has(
        &cluster.wait_for_failure(wrong),
        "holds other keys or values",
    );
    assert_has(&cluster.start_refused(wrong), "is quarantined");

    let renewal = cluster.nodes[wrong].renewal();
    let renewed = |directory: [u8; 16], boot| RequestedChange::Renew {
        id: cluster.nodes[wrong].id.get(),
        directory,
        boot,
        member: RequestedMember::from(&cluster.nodes[wrong].member),
    };
    let foreign = change(&cluster, leader, renewed([7; 16], 9)).unwrap_err();
    assert_has(&foreign, "never announced this directory");
    let directory = *renewal.id().as_bytes();
    let copy = eventually(|| {
        let refused = change(&cluster, leader, renewed(directory, 0)).unwrap_err();
        // Retry while the leader still considers the node recently active.
        (!refused.contains("a moment ago")).then_some(refused)
    });
    assert!(copy.contains("has run since this copy"), "{copy}");
    let boot = renewal.boot().get();
    change(&cluster, leader, renewed(directory, boot)).expect("it may come back");
    renewal.finish().expect("its data is gone");
    cluster.start_node(wrong);
    wait_for_voters(&cluster, wrong, 3);
    assert!(cluster.has(wrong, "b"), "it has what the others have");
}
