//! A target keeps its history when the cluster loses its disks, or they go back in time.

use std::process::Command;

use kelp_backup::{Generation, History, Repository, Target};
use kelp_raft::{ArchivedEntries, ENTRY_REVISIONS};
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{ClusterId, EntryBuilder, Position, Relation, Revision, StampMillis};
use kelp_storage::Seams;
use kelp_storage::raft::{EntryTerm, LogEntry, LogIndex};
use kelp_test_kit::{Process, output};

use super::*;

/// The only node of a cluster, with its data in `data`.
struct Single {
    kelp: Kelp,
    port: u16,
    process: Option<Process>,
}

impl Single {
    fn new() -> Self {
        let (kelp, port) = (program().with_long_timeout(), free_ports(4));
        kelp.succeeds("certs init --ca-dir ca");
        Self {
            kelp: kelp.with_endpoints(&format!("127.0.0.1:{port}")),
            port,
            process: None,
        }
    }

    fn start(&mut self, id: u16, flags: &str) {
        if !self.kelp.path(&format!("n{id}")).exists() {
            let issue = format!("certs issue --ca-dir ca --node {id} --out n{id}");
            self.kelp.succeeds(&issue);
        }
        let [client, peer, http, resp] =
            [0, 1, 2, 3].map(|at| format!("127.0.0.1:{}", self.port + at));
        self.process = Some(self.kelp.spawn(&format!(
            "start --dir data --certs n{id} --log off --client {client} --peer {peer} --http {http} \
             --resp {resp} --member id={id},peer={peer} {flags}"
        )));
        self.kelp.check("get absent", 1, "");
    }

    fn stop(&mut self) {
        let mut process = self.process.take().expect("it was started");
        process.end(Signal::TERM).expect("it is our child");
    }

    /// Sets `key` until the cluster is beyond `revision`. Returns the last revision.
    async fn pass(&self, key: &'static str, revision: u64) -> u64 {
        let client = client_of(&format!("127.0.0.1:{}", self.port));
        let put = async || {
            let written = client.put(key, "value").await.expect("it is served");
            (written.revision.get() > revision).then_some(written.revision.get())
        };
        eventually(put).await
    }

    /// Has the cluster take a generation that includes `revision`, and returns its revision.
    async fn save(&self, revision: u64) -> u64 {
        let resp = format!("127.0.0.1:{}", self.port + 3);
        wait_until(async || redis_line(&resp, "BGSAVE").is_ok_and(|line| line.starts_with('+')))
            .await;
        until_pruned(&self.kelp, "status").await;
        eventually(async || Some(newest_revision(&self.kelp)).filter(|own| *own >= revision)).await
    }

    fn copy(&self, from: &str, to: &str) {
        let paths = [from, to].map(|name| self.kelp.path(name));
        output(Command::new("cp").arg("-a").args(paths)).expect("the folder is ours");
    }

    fn wipe(&self) {
        fs::remove_dir_all(self.kelp.path("data")).expect("the node has made it");
    }

    fn roll_back(&self) {
        self.wipe();
        self.copy("snapshot", "data");
        fs::remove_file(self.kelp.path("data/ORIGIN")).expect("the node has made it");
    }

    async fn fails_with(&self, cause: &str) {
        wait_until(async || {
            let status = json(&self.kelp, "status");
            let failure = status["backups"]["failure"].as_str();
            failure.is_some_and(|failure| failure.contains(cause))
        })
        .await;
    }
}

fn newest_revision(kelp: &Kelp) -> u64 {
    let listed = json(kelp, "backup list store");
    let newest = listed.as_array().and_then(|all| all.last());
    newest.and_then(|own| own["revision"].as_u64()).unwrap_or(0)
}

fn objects(kelp: &Kelp) -> Vec<std::path::PathBuf> {
    let folders = files_in(kelp, "store")
        .into_iter()
        .filter(|own| own.is_dir());
    let names = folders.map(|folder| folder.display().to_string());
    names.flat_map(|name| files_in(kelp, &name)).collect()
}

/// The file of the newest generation, and its contents.
fn newest_generation(kelp: &Kelp) -> (std::path::PathBuf, Generation) {
    let files = files_in(kelp, "store/generations");
    let path = files.into_iter().max().expect("a backup was taken");
    let generation = Generation::decode(&fs::read(&path).expect("it was listed"));
    (path, generation.expect("it is whole"))
}

/// Makes the newest generation as release 0.3.0 has written it for node ids above 9.
fn drop_directories(kelp: &Kelp) {
    let (path, mut newest) = newest_generation(kelp);
    newest.history = History::default();
    fs::write(path, newest.encode()).expect("it is writable");
}

const EMPTY_DISKS: &str = "started again on empty disks";

#[tokio::test]
async fn a_wiped_cluster_displaces_no_generation_whatever_its_node_ids() {
    let mut node = Single::new();
    node.start(101, "--backup-to store");
    let reached = node.save(node.pass("old", 0).await).await;
    node.stop();
    drop_directories(&node.kelp);
    let before = objects(&node.kelp);

    for (id, cause) in [(101, EMPTY_DISKS), (1, "does not continue their history")] {
        node.wipe();
        node.start(id, "");
        node.pass("new", 2 * reached).await;
        node.kelp.check("backup store --keep 1", 5, cause);
        node.stop();
        node.start(id, "--backup-to store --backup-keep 1");
        node.fails_with(cause).await;
        node.stop();
    }
    assert_eq!(objects(&node.kelp), before);
    assert_eq!(restored_keys(&node.kelp, "").await, ["old"]);
}

#[tokio::test]
async fn a_rolled_back_cluster_neither_continues_nor_displaces_its_target() {
    // A scheduled generation leaves no audit record.
    for (every, cause) in [
        ("1s", "continue their history"),
        ("1h", "archive has other changes"),
    ] {
        let mut node = Single::new();
        node.start(1, "--backup-to store");
        node.save(node.pass("kept", 0).await).await;
        node.stop();
        node.copy("data", "snapshot");
        node.start(1, &format!("--backup-to store --backup-every {every}"));
        let written = node
            .pass("undone", newest_revision(&node.kelp) + (20 << 16))
            .await;
        until_archived(&node.kelp, written).await;
        if every == "1s" {
            wait_until(async || newest_revision(&node.kelp) >= written).await;
        }
        node.stop();
        let before = objects(&node.kelp);

        // After another start only the log shows the fork.
        node.roll_back();
        node.start(1, "");
        node.kelp.check("backup store --keep 1", 5, "has lost data");
        node.pass("new", 4 * written).await;
        node.stop();
        node.start(1, "--backup-to store --backup-keep 1");
        node.fails_with(cause).await;
        node.stop();
        assert_eq!(objects(&node.kelp), before);
        assert_eq!(restored_keys(&node.kelp, "").await, ["kept", "undone"]);
    }
}

#[tokio::test]
async fn a_restore_notices_segments_of_another_history_also_if_it_ends_within_one() {
    let mut node = Single::new();
    node.start(1, "");
    node.pass("kept", 0).await;
    node.kelp.succeeds("backup other --keep 1");
    node.stop();
    node.copy("data", "snapshot");
    node.start(1, "");
    node.pass("undone", 0).await;
    node.kelp.succeeds("backup store --keep 1");
    node.stop();

    node.roll_back();
    node.start(1, "--backup-to other");
    let within = node.pass("new", newest_revision(&node.kelp)).await;
    node.kelp
        .check("backup store --keep 1", 5, "went back in time");
    until_archived(&node.kelp, put(&node.kelp, "later")).await;
    node.stop();
    assert_eq!(restored_keys(&node.kelp, "").await, ["kept", "undone"]);
    // Release 0.3.0 has continued such a target.
    node.copy("other/log", "store/log");
    for flags in [String::new(), format!("--until {within}")] {
        refuses_restore(&node.kelp, &flags, "after a rollback");
        fs::remove_dir_all(node.kelp.path("restored")).unwrap();
    }
    let own = format!("restore other --dir restored --certs new1 --until {within}");
    let run = node.kelp.check(&own, 0, "restored up to revision");
    assert!(!run.text().contains("could not be checked"), "{run:?}");
}

#[tokio::test]
async fn a_restore_says_which_changes_no_hash_confirms() {
    let mut node = Single::new();
    node.start(1, "");
    node.pass("kept", 0).await;
    node.kelp.succeeds("backup store --keep 1");
    node.stop();

    // A segment of release 0.3.0, whose leader no longer had the hash of its last entry.
    let backup = newest_generation(&node.kelp).1.backup;
    let (after, time_ms) = (backup.revision, backup.taken.get());
    let entry = LogEntry {
        index: LogIndex::new(after.div_ceil(ENTRY_REVISIONS)),
        term: EntryTerm { term: 9, leader: 1 },
        payload: EntryBuilder::new().finish(StampMillis::new(0)),
    };
    let segment = ArchivedEntries {
        after: Revision::new(after),
        entries: vec![entry],
        time_ms,
        chain: None,
    };
    let (target, cluster) = (
        Target::Directory(node.kelp.path("store")),
        ClusterId::new(backup.owner),
    );
    let store = Repository::open(target, &|_| None, &Seams::system().unwrap()).unwrap();
    let own = Position::new(cluster, FIRST_SHARD, segment.after);
    let end = store.end(None).await.unwrap();
    let admission = end.admit(own, false, |_| Ok(Relation::Past)).unwrap();
    let mut writer = admission.open().await.unwrap();
    writer.archive(cluster, segment, None).await.unwrap();
    node.kelp.succeeds("certs init --ca-dir other");
    node.kelp
        .succeeds("certs issue --ca-dir other --node 1 --out other1");
    let notice = format!("the changes after revision {after} could not be checked");
    node.kelp
        .check("restore store --dir restored --certs other1", 0, &notice);
}

#[tokio::test]
async fn a_generation_stays_while_the_later_ones_share_a_damaged_table() {
    let mut node = Single::new();
    node.start(1, "");
    let mut tables = Vec::new();
    for key in ["first", "second"] {
        node.pass(key, 0).await;
        node.kelp.succeeds("backup store --keep 2");
        tables.push(files_in(&node.kelp, "store/tables"));
    }
    let later = tables[1]
        .iter()
        .find(|own| !tables[0].contains(own))
        .unwrap();
    let mut bytes = fs::read(later).unwrap();
    bytes[0] ^= 1;
    fs::write(later, bytes).unwrap();

    let name = later.file_name().unwrap().to_str().unwrap();
    node.kelp.check("backup store --keep 2", 5, name);
    node.kelp.check("backup verify store", 5, "remove them");
    let first = &json(&node.kelp, "backup list store")[0]["revision"];
    assert_eq!(
        restored_keys(&node.kelp, &format!("--until {first}")).await,
        ["first"]
    );

    fs::remove_file(later).unwrap();
    node.kelp.succeeds("backup store --keep 2");
    assert_eq!(restored_keys(&node.kelp, "").await, ["first", "second"]);
    // After a compaction, the node no longer has the removed table. A generation that lacks it
    // then stays until it is pruned.
    if !later.exists() {
        node.kelp.succeeds("backup store --keep 2");
    }
    node.kelp.succeeds("backup verify store");
}

#[tokio::test]
async fn the_restored_node_that_has_served_stays_across_restarts() {
    let mut old = Single::new();
    old.start(1, "");
    old.kelp.succeeds("backup store");
    old.stop();
    let (kelp, port) = (&old.kelp, free_ports(6));
    kelp.succeeds("certs init --ca-dir new");
    for id in [1, 2] {
        kelp.succeeds(&format!(
            "certs issue --ca-dir new --node {id} --out new{id}"
        ));
        kelp.succeeds(&format!("restore store --dir d{id} --certs new{id}"));
    }
    let address = |id: u16, at: u16| format!("127.0.0.1:{}", port + 3 * (id - 1) + at);
    let start = |id: u16, join: &str| {
        let ports = listeners(port + 3 * (id - 1));
        format!("start --dir d{id} --certs new{id} {ports} {join}")
    };
    let second = kelp.with_endpoints(&address(2, 0));
    let mut served = kelp.spawn(&start(2, ""));
    second.succeeds("put acknowledged value");
    served.end(Signal::TERM).unwrap();

    // Each waits for the other, so the lower id would win among equals.
    let join = format!("--join {},{}", address(1, 1), address(2, 1));
    let mut served = kelp.spawn(&start(2, &join));
    let refusal = "node 2 of this cluster has data of its own";
    kelp.check(&start(1, &join), 5, refusal);
    second.succeeds("get acknowledged");
    served.end(Signal::TERM).unwrap();
    kelp.check(&start(1, &join), 5, refusal);
}

#[test]
fn a_mistyped_bucket_is_refused_also_if_such_a_directory_exists() {
    let mut node = Single::new();
    node.start(1, "");
    let kelp = node.kelp.with_long_timeout();
    let start = "start --dir other --certs n1 --backup-to s3:/bucket/shop";
    kelp.check(start, 2, "write s3://BUCKET/PREFIX");
    for command in ["backup", "backup --keep 2", "backup verify", "backup list"] {
        kelp.check(
            &format!("{command} s3:/bucket/shop"),
            2,
            "s3://BUCKET/PREFIX",
        );
        kelp.check(&format!("{command} \"s3://bucket/shop\""), 2, "a quote");
    }
    assert!(!kelp.path("s3:").exists() && !kelp.path("\"s3:").exists());

    kelp.succeeds("backup ./s3:single");
    kelp.check("backup s3:single", 2, "./ before a directory");
    kelp.check("backup verify ./s3:single", 0, "all whole");
}

#[tokio::test]
async fn verify_says_what_a_restore_does_after_a_clean_stop_and_after_each_loss() {
    let mut node = Single::new();
    node.start(1, "--backup-to store");
    let older = node.save(node.pass("old", 0).await).await;
    node.save(node.pass("saved", older).await).await;
    let last = put(&node.kelp, "last");
    node.stop();
    let (kelp, all) = (&node.kelp, ["last", "old", "saved"]);
    let verified = json(kelp, "backup verify store --replay scratch");
    assert!(
        verified["replayed_revision"].as_u64() >= Some(last),
        "{verified}"
    );
    assert_eq!(
        verified["restorable"][0]["until_revision"],
        verified["replayed_revision"]
    );
    assert_eq!(files_in(kelp, "scratch").len(), 0);
    kelp.check("backup verify store --replay ca", 5, "is not empty");

    fs::remove_file(kelp.path("store/KELP-BACKUPS")).unwrap();
    kelp.check("backup verify store", 0, "restorable: from revision");
    fs::write(
        files_in(kelp, "store/generations").pop().unwrap(),
        "damaged",
    )
    .unwrap();
    kelp.check("backup verify store", 5, "the newest state can be restored");
    kelp.check("backup list store", 0, "is damaged");
    assert_eq!(restored_keys(kelp, "").await, all);
    let now = verified["taken_ms"].as_u64().unwrap() / 1_000;
    refuses_restore(kelp, &format!("--until {now}"), "is a Unix time, write");

    fs::remove_dir_all(kelp.path("store/log")).unwrap();
    kelp.check("backup verify store", 5, "a restore needs --until");
    refuses_restore(kelp, "", &format!("--until revision:{older}"));
    assert_eq!(
        restored_keys(kelp, &format!("--until revision:{older}")).await,
        ["old"]
    );
}

#[tokio::test]
async fn a_target_without_a_generation_has_an_owner_too() {
    let (mut first, mut second) = (Single::new(), Single::new());
    first.start(1, "");
    first.kelp.succeeds("backup store --keep 1");
    let store = first.kelp.path("store");
    fs::remove_dir_all(store.join("generations")).unwrap();
    let before = objects(&first.kelp);
    second.start(1, &format!("--backup-to {}", store.display()));
    second.fails_with("they are of cluster").await;
    second.stop();
    assert_eq!(objects(&first.kelp), before);
}
