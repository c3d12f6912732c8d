//! Generations, the backups that a cluster takes itself, and restores to a moment.

mod histories;
mod undo;
mod virtual_hosts;

use std::collections::BTreeMap;
use std::fs;

use bytes::Bytes;
use kelp_client::{Client, ScanOptions};
use kelp_test_kit::{
    DevCluster, Kelp, Metrics, Signal, eventually, free_ports, redis_line, wait_until,
};
use serde_json::Value;

use crate::driver::{client_of, endpoints, listeners, program, report_when};

const LAST_BACKUP: &str = "kelp_node_last_backup_timestamp_seconds";

/// A cluster whose nodes have these variables, and the program with its endpoints.
fn start(node_count: u16, variables: &[(&str, &str)]) -> (Kelp, DevCluster) {
    let kelp = program().with_long_timeout();
    fs::create_dir(kelp.path("volume")).expect("the folder is writable");
    mount(&kelp, "volume");
    let target = kelp.path("store").display().to_string();
    let variables: Vec<_> = variables
        .iter()
        .map(|&(name, value)| match value {
            "STORE" => (name, target.as_str()),
            _ => (name, value),
        })
        .collect();
    let cluster = kelp.with_variables(&variables).start_cluster(node_count);
    (kelp.with_endpoints(&endpoints(&cluster)), cluster)
}

/// Makes `store` a link to `name`, in one step.
fn mount(kelp: &Kelp, name: &str) {
    std::os::unix::fs::symlink(name, kelp.path("link")).expect("the name is free");
    fs::rename(kelp.path("link"), kelp.path("store")).expect("the store is a link");
}

fn json(kelp: &Kelp, line: &str) -> Value {
    serde_json::from_str(&kelp.run(&format!("{line} -o json")).output).unwrap_or_default()
}

fn put(kelp: &Kelp, key: &str) -> u64 {
    json(kelp, &format!("put {key} value"))["revision"]
        .as_u64()
        .expect("the put succeeds")
}

async fn until_archived(kelp: &Kelp, revision: u64) {
    wait_until(async || {
        let backups = &json(kelp, "status")["backups"];
        backups["archived_revision"].as_u64() >= Some(revision) && backups["last_ms"].is_u64()
    })
    .await;
}

/// Waits until the leader has a generation, and neither takes nor prunes one. A kill within a
/// pruning leaves a marker, for which the next generation waits 50 s.
pub(crate) async fn until_pruned(kelp: &Kelp, status_line: &str) {
    wait_until(async || {
        let backups = &json(kelp, status_line)["backups"];
        backups["last_ms"].is_u64() && backups["is_running"] == false
    })
    .await;
}

async fn contents(client: &Client) -> BTreeMap<Bytes, Bytes> {
    let (mut scan, mut all) = (client.scan(ScanOptions::default()), BTreeMap::new());
    while let Some(page) = scan.next_page().await.expect("the node serves") {
        all.extend(
            page.records
                .into_iter()
                .map(|record| (record.key, record.value)),
        );
    }
    all
}

/// Restores with these flags, and returns what a node on the result holds.
async fn restored(kelp: &Kelp, flags: &str) -> BTreeMap<Bytes, Bytes> {
    if !kelp.path("new1").exists() {
        kelp.succeeds("certs init --ca-dir new");
        kelp.succeeds("certs issue --ca-dir new --node 1 --out new1");
    }
    kelp.succeeds(&format!(
        "restore store --dir restored --certs new1 {flags}"
    ));
    let port = free_ports(3);
    let start = "start --dir restored --certs new1 --log error";
    let mut node = kelp.spawn(&format!("{start} {}", listeners(port)));
    let found = contents(&client_of(&format!("127.0.0.1:{port}"))).await;
    node.end(Signal::TERM).expect("it is our child");
    fs::remove_dir_all(kelp.path("restored")).expect("it was restored");
    found
}

async fn restored_keys(kelp: &Kelp, flags: &str) -> Vec<Bytes> {
    restored(kelp, flags).await.into_keys().collect()
}

fn refuses_restore(kelp: &Kelp, flags: &str, cause: &str) {
    kelp.check(
        &format!("restore store --dir restored --certs new1 {flags}"),
        5,
        cause,
    );
}

fn files_in(kelp: &Kelp, folder: &str) -> Vec<std::path::PathBuf> {
    let files = fs::read_dir(kelp.path(folder)).expect("the folder exists");
    let mut files: Vec<_> = files
        .map(|file| file.expect("it is listed").path())
        .collect();
    files.sort();
    files
}

/// Puts and deletes 40 keys at a time, so that entries hold many commands.
async fn write_rounds(
    client: &Client,
    written: &mut BTreeMap<Bytes, Bytes>,
    rounds: std::ops::Range<u32>,
) {
    for round in rounds {
        let writes = (0..40).map(async |number: u32| {
            let key = Bytes::from(format!("key{}", (round * 7 % 5) * 40 + number));
            let value = Bytes::from(format!("{round}.{number}"));
            if (round + number).is_multiple_of(9) {
                client.delete(key.clone()).await.expect("it is served");
                return (key, None);
            }
            client
                .put(key.clone(), value.clone())
                .await
                .expect("it is served");
            (key, Some(value))
        });
        for (key, value) in futures_util::future::join_all(writes).await {
            match value {
                Some(value) => written.insert(key, value),
                None => written.remove(&key),
            };
        }
    }
}

#[tokio::test]
async fn the_moment_before_a_flushall_is_restored_across_a_change_of_leader() {
    let (kelp, cluster) = start(3, &[("KELP_BACKUP_TO", "STORE")]);
    until_archived(&kelp, put(&kelp, "key0")).await;
    let leader = json(&kelp, "status")["leader"].as_u64().unwrap();
    let (leader, mut written) = (u16::try_from(leader).unwrap(), BTreeMap::new());
    let survivor = cluster.node(leader % 3 + 1).unwrap();
    let client = client_of(&survivor.client);
    write_rounds(&client, &mut written, 0..20).await;
    cluster.kill(&[leader]).await.unwrap();
    report_when(&survivor.client, |report| {
        report.leader.is_some_and(|new| new != leader)
    })
    .await;
    write_rounds(&client, &mut written, 20..40).await;
    let before = contents(&client).await;
    assert_eq!(
        redis_line(survivor.resp.as_ref().unwrap(), "FLUSHALL").unwrap(),
        "+OK"
    );
    until_archived(&kelp, put(&kelp, "later")).await;

    let audit = kelp.succeeds("audit");
    let flush = audit
        .lines()
        .find(|line| line.contains("flushall"))
        .unwrap();
    let revision = flush.rsplit_once("after revision ").expect(flush).1.trim();
    let found = restored(&kelp, &format!("--until {revision}")).await;
    assert_eq!(found, written);
    assert_eq!(found, before);
    assert_eq!(restored_keys(&kelp, "").await, ["later"]);
    assert_eq!(files_in(&kelp, "store/generations").len(), 1);
    kelp.check("backup verify store", 0, "all whole");
}

#[tokio::test]
async fn a_restore_ends_within_an_entry_or_at_a_time_and_never_passes_a_gap() {
    let (kelp, cluster) = start(1, &[("KELP_BACKUP_TO", "STORE")]);
    until_archived(&kelp, 0).await;
    let client = client_of(&cluster.node(1).unwrap().client);
    let writes = (0..200).map(async |number| {
        let key = Bytes::from(format!("{number:03}"));
        (
            client
                .put(key.clone(), "value")
                .await
                .unwrap()
                .revision
                .get(),
            key,
        )
    });
    let written = BTreeMap::from_iter(futures_util::future::join_all(writes).await);
    let last = *written.keys().last().unwrap();
    until_archived(&kelp, last).await;
    let first_time = json(&kelp, "backup list store")[0]["until_ms"]
        .as_u64()
        .unwrap();
    // A segment's name begins with its last revision.
    let from_last = kelp.path(&format!("store/log/{last:020}"));
    let segments = || {
        files_in(&kelp, "store/log")
            .into_iter()
            .filter(|own| *own >= from_last)
    };
    let segment = segments().next().unwrap();
    until_archived(&kelp, put(&kelp, "later")).await;

    let within = written
        .keys()
        .find(|own| written.contains_key(&(*own + 1)))
        .unwrap();
    let mut expected: Vec<_> = written
        .range(..=within)
        .map(|(_, key)| key.clone())
        .collect();
    expected.sort();
    assert_eq!(
        restored_keys(&kelp, &format!("--until {within}")).await,
        expected
    );
    let time = kelp_backup::time_text(first_time);
    assert_eq!(restored(&kelp, &format!("--until {time}")).await.len(), 200);
    refuses_restore(
        &kelp,
        "--until 2001-01-01T00:00:00Z",
        "before the oldest generation",
    );
    refuses_restore(
        &kelp,
        "--until 2999-01-01T00:00:00+01:00",
        "the archive ends with",
    );
    kelp.check(
        "restore store --dir d --certs new1 --until 14:05",
        2,
        "with its zone",
    );

    // A running leader would close the gap at its next check of the target.
    cluster.kill(&[1]).await.unwrap();
    fs::remove_file(&segment).unwrap();
    refuses_restore(&kelp, "", "has a gap after revision");
    refuses_restore(
        &kelp,
        &format!("--until {last}"),
        "has a gap after revision",
    );
    assert_eq!(json(&kelp, "backup list store")[0]["gap"], true);

    // A damaged end of the archive counts as a break, after which all can be restored again.
    segments().for_each(|later| fs::remove_file(later).unwrap());
    fs::write(&segment, "damaged").unwrap();
    cluster.restart(1).unwrap();
    // The folder would also show the partial file of a generation, which no restore uses.
    let listed_count = || json(&kelp, "backup list store").as_array().map(Vec::len);
    wait_until(async || listed_count() == Some(2)).await;
    assert_eq!(restored(&kelp, "").await.len(), 201);
}

#[tokio::test]
async fn backups_resume_after_a_failed_target_and_their_time_survives_a_restart() {
    let (kelp, cluster) = start(3, &[("KELP_BACKUP_TO", "STORE"), ("KELP_BACKUP_KEEP", "2")]);
    until_archived(&kelp, put(&kelp, "first")).await;
    let leader = json(&kelp, "status")["leader"].as_u64().unwrap();
    let follower = cluster
        .node(u16::try_from(leader % 3 + 1).unwrap())
        .unwrap();
    let metric = async |name| Metrics::scrape(&follower.http).await.ok()?.count(name);
    until_pruned(&kelp, "status").await;
    mount(&kelp, "/dev/null");
    put(&kelp, "meanwhile");
    wait_until(async || metric("kelp_backup_failing").await == Some(1)).await;
    kelp.check("status", 0, "they FAIL");

    // The target returns without its contents.
    fs::create_dir(kelp.path("empty")).unwrap();
    mount(&kelp, "empty");
    wait_until(async || kelp.run("backup list store").is_success()).await;
    wait_until(async || metric("kelp_backup_failing").await == Some(0)).await;
    // The former one is mounted again, and gets what it has missed.
    let revision = put(&kelp, "hidden");
    until_archived(&kelp, revision).await;
    until_pruned(&kelp, "status").await;
    mount(&kelp, "volume");
    let reach = || json(&kelp, "backup list store")[0]["until_revision"].as_u64();
    wait_until(async || reach() >= Some(revision)).await;
    let redis = |command| redis_line(follower.resp.as_ref().unwrap(), command).unwrap();
    let newest = || {
        json(&kelp, "backup list store")
            .as_array()
            .unwrap()
            .last()
            .cloned()
            .unwrap()
    };
    for key in ["second", "third"] {
        let revision = put(&kelp, key);
        wait_until(async || redis("BGSAVE") == "+Background saving started").await;
        wait_until(async || newest()["revision"].as_u64() >= Some(revision)).await;
    }
    // The first generation holds the promised time.
    wait_until(async || files_in(&kelp, "store/generations").len() == 3).await;
    let taken = newest()["taken_ms"].as_u64().unwrap() / 1_000;

    cluster.kill(&[1, 2, 3]).await.unwrap();
    (1..=3).for_each(|id| cluster.restart(id).unwrap());
    assert_eq!(eventually(async || metric(LAST_BACKUP).await).await, taken);
    assert_eq!(redis("LASTSAVE"), format!(":{taken}"));
    let keys = restored_keys(&kelp, "").await;
    assert_eq!(keys, ["first", "hidden", "meanwhile", "second", "third"]);
}

#[tokio::test]
async fn each_generation_can_be_restored() {
    let (kelp, cluster) = start(1, &[]);
    let mut revisions = Vec::new();
    for key in ["a", "b", "c"] {
        put(&kelp, key);
        let taken = json(&kelp, "backup store --keep 2");
        revisions.push(taken["revision"].as_u64().unwrap());
    }
    let until = |at: usize| format!("--until {}", revisions[at]);
    assert_eq!(restored_keys(&kelp, &until(1)).await, ["a", "b"]);
    refuses_restore(&kelp, &until(0), "before the oldest generation");

    let concurrent = [(); 3].map(|()| kelp.spawn("backup store --keep 1"));
    for backup in concurrent {
        assert!(backup.finish().unwrap().is_success());
    }
    kelp.succeeds("backup store");
    assert_eq!(files_in(&kelp, "store/generations").len(), 2);
    assert_eq!(restored_keys(&kelp, "").await, ["a", "b", "c"]);

    kelp.succeeds("backup single");
    kelp.check("backup single --keep 2", 5, "holds a single backup");
    kelp.check(
        "restore single --dir d --certs new1 --until 1",
        5,
        "which has one state",
    );
    kelp.check("backup store --force", 2, "never replaced");
    kelp.check("backup store --keep 0", 2, "from 1 to");
    kelp.check("backup https://host/bucket", 2, "is not supported");
    let resp = cluster.node(1).unwrap().resp.unwrap();
    assert!(
        redis_line(&resp, "BGSAVE")
            .unwrap()
            .contains("needs the option backup_to")
    );
    assert!(redis_line(&resp, "SYNC").unwrap().contains("cannot follow"));

    let (other, _cluster) = start(1, &[]);
    let store = kelp.path("store");
    other.check(
        &format!("backup {} --keep 1", store.display()),
        5,
        "they are of cluster",
    );
    fs::write(&files_in(&kelp, "store/tables")[0], "damaged").unwrap();
    kelp.check("backup verify store", 5, "is damaged");
    kelp.succeeds("backup store --keep 1");
    kelp.check("backup verify store", 0, "all whole");
}
