//! Peers detect a node whose volume was rolled back, and which therefore lost acknowledged data.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use crate::cluster::{TestCluster, assert_has, wait_until};

/// The file that detects a copied directory; a volume rollback preserves it.
const ORIGIN: &str = "ORIGIN";

fn copy_files(from: &Path, to: &Path) {
    for file in fs::read_dir(from).expect("the directory can be read") {
        let file = file.expect("the directory can be read");
        if file.file_name() != ORIGIN {
            let copied = fs::copy(file.path(), to.join(file.file_name()));
            copied.expect("the file can be copied");
        }
    }
}

/// A snapshot of the directory of a node that is stopped.
fn snapshot(directory: &Path) -> TempDir {
    let snapshot = tempfile::tempdir().expect("a directory can be made");
    copy_files(directory, snapshot.path());
    snapshot
}

fn roll_back(directory: &Path, snapshot: &TempDir) {
    for file in fs::read_dir(directory).expect("the directory can be read") {
        let file = file.expect("the directory can be read");
        if file.file_name() != ORIGIN {
            fs::remove_file(file.path()).expect("the file can be removed");
        }
    }
    copy_files(snapshot.path(), directory);
}

/// The highest boot of node `of` that node `at` has recorded; see docs/formats/peers.md.
fn remembered_starts(cluster: &TestCluster, at: usize, of: usize) -> Option<u64> {
    let file = fs::read(cluster.nodes[at].directory.join("PEERS")).ok()?;
    let node = cluster.nodes[of].id.get().to_le_bytes();
    let slots = file.as_chunks::<4_096>().0.iter();
    let nodes = slots.flat_map(|slot| slot[32..4_092].as_chunks::<35>().0);
    nodes
        .filter(|known| known[..2] == node)
        .filter_map(|known| Some(u64::from_le_bytes(known[2..10].try_into().ok()?)))
        .max()
}

fn term(cluster: &TestCluster, at: usize) -> u64 {
    cluster.report(at).expect("served").term
}

#[test]
fn a_rolled_back_node_does_not_stand_for_what_it_acknowledged() {
    let mut cluster = TestCluster::start(3);
    cluster.put(0, "before");
    cluster.stop(2);
    let directory = cluster.nodes[2].directory.clone();
    let snapshot = snapshot(&directory);
    let starts = remembered_starts(&cluster, 1, 2);
    cluster.start_node(2);
    cluster.wait_for_leader();
    // A busy peer may record the new boot with some delay.
    wait_until(|| remembered_starts(&cluster, 1, 2) > starts);
    // Only the first and the last node have it.
    cluster.kill(1);
    cluster.put(0, "acknowledged");
    cluster.stop(2);
    roll_back(&directory, &snapshot);
    cluster.kill(0);

    cluster.start_node(1);
    assert_has(&cluster.start_refused(2), "went back to an earlier state");
    cluster.start_node(0);
    cluster.wait_for_leader();
    assert!(cluster.has(1, "acknowledged"));
}

#[test]
fn the_only_node_keeps_its_data_and_stops_when_its_boot_counter_went_back() {
    let mut cluster = TestCluster::start(1);
    cluster.stop(0);
    let directory = cluster.nodes[0].directory.clone();
    let counter = fs::read(directory.join("HARDSTATE")).expect("the file can be read");
    cluster.start_node(0);
    cluster.put(0, "second start");
    cluster.stop(0);
    fs::write(directory.join("HARDSTATE"), counter).expect("the file can be written");

    let refusal = cluster.start_refused(0);
    assert_has(&refusal, "its own data has a write of start 2");
    // The quarantine has corrected the counter.
    fs::remove_file(directory.join("QUARANTINE")).expect("the node is quarantined");
    cluster.start_node(0);
    cluster.put(0, "third start");
    assert!(cluster.has(0, "second start") && cluster.has(0, "third start"));
}

#[test]
fn nodes_all_rolled_back_to_one_point_continue_from_there() {
    let mut cluster = TestCluster::start(3);
    cluster.put(0, "before");
    cluster.stop_all();
    let directories = [0, 1, 2].map(|at| cluster.nodes[at].directory.clone());
    let snapshots = directories.each_ref().map(|one| snapshot(one));
    cluster.start_all();
    cluster.wait_for_leader();
    cluster.put(0, "after");
    cluster.stop_all();
    for (directory, snapshot) in directories.iter().zip(&snapshots) {
        roll_back(directory, snapshot);
    }
    cluster.start_all();
    cluster.wait_for_leader();
    assert!(cluster.has(1, "before"));
    assert!(!cluster.has(1, "after"));
}

#[test]
fn the_only_node_with_a_write_stops_and_keeps_it_when_the_others_were_rolled_back() {
    let mut cluster = TestCluster::start(3);
    cluster.put(0, "before");
    cluster.stop_all();
    let images = [0, 1].map(|at| (at, snapshot(&cluster.nodes[at].directory)));
    cluster.start_all();
    cluster.wait_for_leader();
    // More entries than the restarts below write.
    cluster.put_often(0, "lost", 100);
    assert!(cluster.has(2, "lost"));
    // A leadership transfer at the stop may add a term.
    let last_term = term(&cluster, 2) + 1;
    cluster.stop_together((0..3).rev());
    for (at, image) in &images {
        roll_back(&cluster.nodes[*at].directory, image);
    }
    // With a later vote than the leader's, the node that returns could be elected itself.
    loop {
        (0..2).for_each(|at| cluster.start_node(at));
        cluster.put(0, "after");
        if term(&cluster, 0) > last_term {
            break;
        }
        cluster.stop_together(0..2);
    }
    assert!(!cluster.has(0, "lost"));

    assert_has(&cluster.start_refused(2), "do not rebuild or remove it");
    assert!(!cluster.nodes[2].directory.join("QUARANTINE").exists());
    (0..2).for_each(|at| cluster.kill(at));
    cluster.nodes[2].recover();
    cluster.start_node(2);
    assert!(cluster.has(2, "lost"));
    assert!(!cluster.has(2, "after"));
}
