//! A node's behaviour after losing its majority, and recovery as a single node.
#![expect(
    clippy::disallowed_methods,
    reason = "this test starts programs and looks at files"
)]

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kelp_client::{Client, Executed};
use kelp_cluster_tests::{ClusterNode, DevCluster, kelp_program};

/// Longer than an election takes on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test]
async fn writes_resume_when_one_of_the_lost_returns_or_is_given_up() {
    let directory = tempfile::tempdir().unwrap();
    let program = kelp_program().unwrap();
    let cluster = DevCluster::start(&program, &directory.path().join("c")).unwrap();
    let survivor = cluster.node(1).unwrap();
    let client = Client::builder()
        .endpoints([&survivor.client])
        .timeout(Duration::from_secs(3))
        .build()
        .unwrap();
    client.put("key", "before").await.unwrap();

    cluster.kill(&[2, 3]).await.unwrap();
    // The first write may have been proposed before the loss was noticed: its outcome is unknown.
    let mut refusal = client.put("key", "lost").await.unwrap_err();
    if refusal.executed() == Executed::Unknown {
        refusal = client.put("other", "lost").await.unwrap_err();
    }
    assert_eq!(refusal.executed(), Executed::No, "{refusal}");
    let text = refusal.to_string();
    assert!(
        text.contains("n2") && text.contains("n3"),
        "the missing voters are named: {text}"
    );

    cluster.restart(2).unwrap();
    let resumed = tokio::time::timeout(TIMEOUT, async {
        while client.put("key", "after").await.is_err() {}
    });
    resumed
        .await
        .expect("writes resume when a majority is back");
    assert_eq!(client.get("key").await.unwrap().unwrap().value, "after");
    let certificates = cluster.directory().join("certs/n1");
    cluster.stop().unwrap();

    recover(&program, &survivor);
    serves_alone(&program, &survivor, &certificates).await;
}

/// Previews the recovery, then makes the survivor the only member.
fn recover(program: &Path, survivor: &ClusterNode) {
    let recover = |more: &[&str]| {
        let mut command = Command::new(program);
        command.args(["recover", "--dir"]).arg(&survivor.data_dir);
        let output = command.args(more).output().expect("the program starts");
        let said = [output.stdout, output.stderr].concat();
        let said = String::from_utf8(said).expect("it speaks in UTF-8");
        (output.status.code(), said)
    };
    let records = || {
        let files = fs::read_dir(&survivor.data_dir).expect("it is there");
        let paths = files.map(|file| file.expect("it can be read").path());
        let is_record = |path: &Path| path.to_string_lossy().contains("/RECOVERED-");
        paths.filter(|path| is_record(path)).collect::<Vec<_>>()
    };

    let (code, known) = recover(&[]);
    assert_eq!(code, Some(0), "{known}");
    for text in [
        "member 2: n2, voter",
        "member 3: n3, voter",
        "Nothing was changed",
        "What will be lost: every write that the others have acknowledged",
    ] {
        assert!(known.contains(text), "{text}: {known}");
    }
    assert_eq!(recover(&[]), (Some(0), known), "the first look changed it");
    assert!(records().is_empty(), "{:?}", records());

    let (code, done) = recover(&["--unsafe"]);
    assert_eq!(code, Some(0), "{done}");
    assert!(done.contains("Node 1 is the only member now"), "{done}");
    let [record] = &records()[..] else {
        panic!("one record is left, not {:?}", records());
    };
    let record = fs::read_to_string(record).expect("it is text");
    assert!(record.contains("member 3: n3, voter"), "{record}");
    let (code, again) = recover(&["--unsafe"]);
    assert_eq!(code, Some(5), "{again}");
    assert!(again.contains("is the only voter"), "{again}");
}

/// Asserts that the node alone has all acknowledged data and accepts writes.
async fn serves_alone(program: &Path, survivor: &ClusterNode, certificates: &Path) {
    // All ports are free at an address that no other test uses.
    let [.., high, low] = std::process::id().to_be_bytes();
    let host = format!("127.1.{high}.{low}");
    let mut command = tokio::process::Command::new(program);
    command.args(["start", "--log", "error,openraft=off", "--dir"]);
    command.arg(&survivor.data_dir);
    command.arg("--certs").arg(certificates);
    for (port, number) in [("--client", 4800), ("--peer", 4801), ("--http", 4802)] {
        command.args([port, &format!("{host}:{number}")]);
    }
    let node = command.kill_on_drop(true).spawn();
    let mut node = node.expect("the program starts");
    let client = Client::builder()
        .endpoints([format!("{host}:4800")])
        .timeout(TIMEOUT)
        .build()
        .expect("the address is one");
    let found = client.get("key").await.expect("it serves");
    assert_eq!(found.expect("nothing is lost").value, "after");
    client.put("key", "alone").await.expect("it needs nobody");
    node.kill().await.expect("it ran until now");
}
