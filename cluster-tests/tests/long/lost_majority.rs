//! A node's behaviour after losing its majority, and recovery as a single node.

use std::fs;
use std::path::Path;
use std::time::Duration;

use kelp_client::{Client, Executed};
use kelp_test_kit::{ClusterNode, Kelp, own_host};

use crate::driver::{client_of, program};

/// Longer than an election takes on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test]
async fn writes_resume_when_one_of_the_lost_returns_or_is_given_up() {
    let kelp = program();
    let cluster = kelp.start_cluster(3);
    let survivor = cluster.node(1).unwrap();
    let client = Client::builder()
        .endpoints([&survivor.client])
        .timeout(Duration::from_secs(3))
        .build()
        .unwrap();
    client_of(&survivor.client)
        .put("key", "before")
        .await
        .unwrap();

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
    cluster.stop().unwrap();

    recover(&kelp, &survivor);
    serves_alone(&kelp).await;
}

/// Previews the recovery, then makes the survivor the only member.
fn recover(kelp: &Kelp, survivor: &ClusterNode) {
    let preview = || kelp.check("recover --dir c/n1/data", 0, "").text();
    let records = || {
        let files = fs::read_dir(&survivor.data_dir).expect("it is there");
        let paths = files.map(|file| file.expect("it can be read").path());
        let is_record = |path: &Path| path.to_string_lossy().contains("/RECOVERED-");
        paths.filter(|path| is_record(path)).collect::<Vec<_>>()
    };

    let known = preview();
    for text in [
        "member 2: n2, voter",
        "member 3: n3, voter",
        "Nothing was changed",
        "What will be lost: every write that the others have acknowledged",
    ] {
        assert!(known.contains(text), "{text}: {known}");
    }
    assert_eq!(preview(), known, "the first preview changed it");
    assert!(records().is_empty(), "{:?}", records());

    let recover = "recover --dir c/n1/data --unsafe";
    kelp.check(recover, 0, "Node 1 is the only member now");
    let [record] = &records()[..] else {
        panic!("one record is left, not {:?}", records());
    };
    let record = fs::read_to_string(record).expect("it is text");
    assert!(record.contains("member 3: n3, voter"), "{record}");
    kelp.check(recover, 5, "is the only voter");
}

/// Asserts that the node alone has all acknowledged data and accepts writes.
async fn serves_alone(kelp: &Kelp) {
    let host = own_host(1);
    let _node = kelp.spawn(&format!(
        "start --log error,openraft=off --dir c/n1/data --certs c/certs/n1 \
         --client {host}:4800 --peer {host}:4801 --http {host}:4802"
    ));
    let client = client_of(&format!("{host}:4800"));
    let found = client.get("key").await.expect("it serves");
    assert_eq!(found.expect("nothing is lost").value, "after");
    client.put("key", "alone").await.expect("it needs nobody");
}
