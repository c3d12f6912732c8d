//! The scrub finds a corrupt file on one node, which exits and is not restarted. The other nodes
//! raise an alarm and continue, and one command rebuilds the node.

use std::fs;
use std::io::Write as _;

use kelp_test_kit::{Run, eventually, wait_until};

use crate::driver::{client_of, program};

/// The file that is damaged. It is there from the start, unlike tables, which take megabytes.
const CORRUPTED: &str = "CURRENT";

#[tokio::test]
async fn a_corrupt_file_quarantines_only_its_node() {
    let kelp = program();
    let often = [("KELP_SCRUB_INTERVAL", "1s"), ("KELP_SCRUB_RATE", "1GiB")];
    let cluster = kelp.with_variables(&often).start_cluster(3);
    let nodes = cluster.nodes().unwrap();
    let client = client_of(&nodes[0].client);
    client.put("key0", "value").await.unwrap();
    let path = nodes[1].data_dir.join(CORRUPTED);
    let damaged = [fs::read(&path).unwrap()[0] ^ 1];
    let file = fs::File::options().write(true).open(path);
    file.unwrap().write_all(&damaged).unwrap();

    wait_until(async || cluster.node(2).is_ok_and(|node| node.pid.is_none())).await;
    let log = fs::read_to_string(&nodes[1].log).unwrap();
    assert!(log.contains("its data cannot be trusted"), "{log}");
    client.put("more", "value").await.unwrap();
    let found = client.get("key0").await.unwrap();
    assert_eq!(found.map(|found| found.value), Some("value".into()));

    let kelp = kelp.with_endpoints(&nodes[0].client);
    let is_reported = |run: &Run| run.text().contains("node 2 is quarantined");
    let status = eventually(async || Some(kelp.run("status")).filter(is_reported)).await;
    assert_eq!(status.code, Some(1), "{status:?}");
    assert!(status.text().contains(CORRUPTED), "{status:?}");

    let said = kelp.check("dev node start 2 --dir c", 5, "").text();
    for word in [CORRUPTED, "QUARANTINE", "docs/operations/bad-data.md"] {
        assert!(said.contains(word), "{word}: {said}");
    }

    // The other nodes also survive a full restart. Rebuilding the node as instructed then makes it
    // a full member again.
    cluster.stop().unwrap();
    let cluster = kelp.with_variables(&often).start_cluster(3);
    let nodes = cluster.nodes().unwrap();
    assert_eq!(nodes[1].pid, None, "the damaged node was started");
    let kelp = kelp.with_endpoints(&nodes[0].client);
    kelp.check("rebuild --dir c/n2/data", 0, "start it as before");
    kelp.check("rebuild --dir c/n2/data", 5, "is not quarantined");
    kelp.succeeds("dev node start 2 --dir c");
    let rebuilt = kelp.with_endpoints(&nodes[1].client);
    wait_until(async || rebuilt.run("status").is_success()).await;
    assert_eq!(rebuilt.check("get key0", 0, "").text(), "value\n");
    cluster.stop().unwrap();
}
