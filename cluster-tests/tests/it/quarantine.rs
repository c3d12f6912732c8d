//! The scrub finds a corrupt file on one node, which exits and is not restarted. The other nodes
//! raise an alarm and continue, and one command rebuilds the node.
#![expect(
    clippy::disallowed_methods,
    reason = "this test starts programs and damages files"
)]

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kelp_client::Client;
use kelp_cluster_tests::{DevCluster, kelp_program, until};

/// Long enough that only a hang reaches it.
const TIMEOUT: Duration = Duration::from_mins(1);

/// The file that is damaged. It is there from the start, unlike tables, which take megabytes.
const CORRUPTED: &str = "CURRENT";

#[tokio::test]
async fn a_corrupt_file_quarantines_only_its_node() {
    let directory = tempfile::tempdir().unwrap();
    let program = kelp_program().unwrap();
    let often = [("KELP_SCRUB_INTERVAL", "1s"), ("KELP_SCRUB_RATE", "1GiB")];
    let folder = directory.path().join("c");
    let cluster = DevCluster::start_with(&program, &folder, &often).unwrap();
    let nodes = cluster.nodes().unwrap();
    let client = Client::builder()
        .endpoints(nodes.iter().map(|node| node.client.clone()))
        .timeout(TIMEOUT)
        .build()
        .unwrap();
    client.put("key0", "value").await.unwrap();
    let rotten = &nodes[1];
    flip_bit(&rotten.data_dir.join(CORRUPTED), 0);

    until(async || cluster.node(2).ok()?.pid.is_none().then_some(())).await;
    let log = fs::read_to_string(&rotten.log).unwrap();
    assert!(log.contains("its data cannot be trusted"), "{log}");
    client.put("more", "value").await.unwrap();
    let found = client.get("key0").await.unwrap();
    assert_eq!(found.map(|found| found.value), Some("value".into()));

    let kelp = |arguments: &[&str]| {
        let output = Command::new(&program).args(arguments).output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        (
            output.status.code(),
            String::from_utf8_lossy(&text).into_owned(),
        )
    };
    let status = ["status", "--endpoints", &nodes[0].client];
    let (code, said) = until(async || {
        let (code, said) = kelp(&status);
        said.contains("node 2 is quarantined")
            .then_some((code, said))
    })
    .await;
    assert_eq!(code, Some(1), "{said}");
    assert!(said.contains(CORRUPTED), "{said}");

    let root = folder.to_string_lossy();
    let (code, said) = kelp(&["dev", "node", "start", "2", "--dir", &*root]);
    assert_eq!(code, Some(5), "{said}");
    for word in [CORRUPTED, "QUARANTINE", "docs/operations/bad-data.md"] {
        assert!(said.contains(word), "{word}: {said}");
    }

    // The other nodes also survive a full restart. Rebuilding the node as instructed then makes it
    // a full member again.
    cluster.stop().unwrap();
    let cluster = DevCluster::start_with(&program, &folder, &often).unwrap();
    let nodes = cluster.nodes().unwrap();
    assert_eq!(nodes[1].pid, None, "the damaged node was started");
    let data = nodes[1].data_dir.to_string_lossy().into_owned();
    let rebuild = ["rebuild", "--dir", &*data, "--endpoints", &nodes[0].client];
    let (code, said) = kelp(&rebuild);
    assert_eq!(code, Some(0), "{said}");
    assert!(said.contains("start it as before"), "{said}");
    let (code, said) = kelp(&rebuild);
    assert_eq!(code, Some(5), "{said}");
    assert!(said.contains("is not quarantined"), "{said}");
    let (code, said) = kelp(&["dev", "node", "start", "2", "--dir", &*root]);
    assert_eq!(code, Some(0), "{said}");
    let status = ["status", "--endpoints", &nodes[1].client];
    until(async || (kelp(&status).0 == Some(0)).then_some(())).await;
    let (code, said) = kelp(&["get", "key0", "--endpoints", &nodes[1].client]);
    assert_eq!((code, &*said), (Some(0), "value\n"));
    cluster.stop().unwrap();
}

fn flip_bit(path: &Path, position: u64) {
    let file = File::options().read(true).write(true).open(path);
    let file = file.expect("it is there");
    let mut byte = [0];
    file.read_exact_at(&mut byte, position)
        .expect("it is longer");
    byte[0] ^= 1;
    file.write_all_at(&byte, position)
        .expect("it can be written");
}
