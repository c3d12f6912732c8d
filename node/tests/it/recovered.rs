//! Recovery from one node after the permanent loss of the others.

use std::fs;
use std::path::Path;

use kelp_test_kit::Kelp;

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
    recover(&cluster.kelp(), &cluster.nodes[2].directory);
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

/// Previews the recovery of node 3, then makes it the only member.
fn recover(kelp: &Kelp, directory: &Path) {
    let line = format!("recover --dir {}", directory.display());
    let preview = || kelp.check(&line, 0, "").text();
    let records = || -> Vec<_> {
        let files = fs::read_dir(directory).unwrap();
        let paths = files.map(|file| file.unwrap().path());
        paths
            .filter(|path| path.to_string_lossy().contains("/RECOVERED-"))
            .map(|path| fs::read_to_string(path).unwrap())
            .collect()
    };
    let known = preview();
    for text in [
        "member 1: n1, voter",
        "member 2: n2, voter",
        "Nothing was changed",
        "What will be lost: every write that the others have acknowledged",
    ] {
        assert_has(&known, text);
    }
    assert_eq!(preview(), known, "the first preview changed it");
    assert_eq!(records(), [""; 0]);

    let forced = format!("{line} --unsafe");
    kelp.check(&forced, 0, "Node 3 is the only member now");
    let records = records();
    assert_eq!(records.len(), 1, "{records:?}");
    assert_has(&records[0], "member 2: n2, voter");
    kelp.check(&forced, 5, "is the only voter");
}
