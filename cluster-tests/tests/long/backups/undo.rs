//! `kelp undo` into a running cluster.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use kelp_client::{Client, RedisValue, RequestOptions};
use kelp_test_kit::{DevCluster, Kelp, Process, Signal, redis_line, wait_until};

use super::{json, put, start, until_archived};
use crate::driver::{client_of, program};

const BACKED_UP: &[(&str, &str)] = &[("KELP_BACKUP_TO", "STORE")];

/// Three parts of an undo.
const LARGE_COUNT: usize = 25_000;

/// Runs a command that must succeed.
async fn redis(client: &Client, database: u8, line: &str) -> RedisValue {
    let options = RequestOptions {
        database,
        ..RequestOptions::default()
    };
    let replies = client.commands([line.split(' ')], &options).await;
    match replies.expect("the cluster serves").remove(0) {
        RedisValue::Error(text) => panic!("{line:.60}: {text:?}"),
        reply => reply,
    }
}

async fn number(client: &Client, line: &str) -> usize {
    match redis(client, 0, line).await {
        RedisValue::Integer(number) => number.try_into().expect("it is a count"),
        other => panic!("{line}: {other:?}"),
    }
}

/// `pattern` once for each number, which replaces its `#`.
fn repeated(pattern: &str, numbers: std::ops::Range<usize>) -> String {
    let words = numbers.map(|number| pattern.replace('#', &number.to_string()));
    words.collect::<Vec<_>>().join(" ")
}

async fn fill(client: &Client, command: &str, pattern: &str, count: usize) {
    for first in (0..count).step_by(5_000) {
        let rest = repeated(pattern, first..count.min(first + 5_000));
        redis(client, 0, &format!("{command} {rest}")).await;
    }
}

/// Keys of all types, small and in parts.
async fn fill_all_types(client: &Client) {
    for (command, pattern) in [
        ("rpush list", "#"),
        ("sadd set", "m#"),
        ("zadd zset", "#.5 m#"),
        ("hset hash", "f# v#"),
    ] {
        fill(client, &format!("{command}:small"), pattern, 1).await;
        fill(client, &format!("{command}:large"), pattern, LARGE_COUNT).await;
    }
    let entry = |id| format!("xadd stream:large {id} f {}", "v".repeat(10_000));
    for line in (1..=250).map(entry) {
        redis(client, 0, &line).await;
    }
    for line in [
        "xgroup create stream:large g 0",
        "xreadgroup group g c count 3 streams stream:large >",
        "xdel stream:large 2",
        "xgroup create stream:empty g $ mkstream",
        "hexpire hash:large 5000 fields 2 f7 f20000",
        "hexpire hash:small 5000 fields 1 f0",
        "expire list:large 5000",
        "expire set:small 5000",
        "set text value ex 5000",
        "setrange bitmap 5000 first",
        "setbit bitmap 4000000000 1",
        "setbit bitmap 4000000100 0",
        "expire bitmap 5000",
    ] {
        redis(client, 0, line).await;
    }
    redis(client, 7, "sadd other a").await;
}

fn contents(kelp: &Kelp) -> Vec<String> {
    let export = kelp.succeeds("export --format jsonl");
    export.lines().map(str::to_owned).collect()
}

#[track_caller]
fn assert_contents(kelp: &Kelp, expected: &[String]) {
    let found = contents(kelp);
    for (found, expected) in found.iter().zip(expected) {
        assert!(found == expected, "{found:.300}\nis not\n{expected:.300}");
    }
    assert_eq!(found.len(), expected.len());
}

/// The command that `kelp undo` proposes for the last deletion, with the test's scratch folder.
fn proposed(kelp: &Kelp) -> String {
    fs::create_dir_all(kelp.path("scratch")).expect("the folder is writable");
    let text = kelp.check("undo store", 2, "nothing was changed").text();
    let mut lines = text.lines().map(str::trim);
    let line = lines.find_map(|line| line.strip_prefix("kelp undo "));
    format!("undo {} --scratch scratch", line.expect(&text))
}

fn scratch_count(kelp: &Kelp) -> usize {
    let entries = fs::read_dir(kelp.path("scratch"));
    entries.expect("it was created").count()
}

fn client_in(cluster: &DevCluster, id: u16) -> Client {
    client_of(&cluster.node(id).expect("it runs").client)
}

fn flush(cluster: &DevCluster, command: &str) {
    let node = cluster.node(1).expect("it runs");
    let reply = redis_line(&node.resp.expect("it has a Redis port"), command);
    assert_eq!(reply.expect("it answers"), "+OK");
}

#[tokio::test]
async fn a_flush_of_all_types_is_undone_exactly_and_later_writes_are_kept() {
    let (kelp, cluster) = start(1, BACKED_UP);
    let client = client_in(&cluster, 1);
    until_archived(&kelp, put(&kelp, "later")).await;
    fill_all_types(&client).await;
    kelp.succeeds("put far value --database 200 --ttl 1h");
    let before = contents(&kelp);
    for line in [
        "set brief value px 1500",
        "hsetex brief:hash px 1500 fields 1 f v",
    ] {
        redis(&client, 0, line).await;
    }
    flush(&cluster, "flushall");
    redis(&client, 0, "set timer value px 1500").await;
    redis(&client, 0, "rpush later new").await;
    kelp.succeeds("user add since --role read --certificate since");
    wait_until(async || number(&client, "exists timer").await == 0).await;

    let undo = proposed(&kelp);
    let planned = kelp.succeeds(&format!("{undo} --dry-run"));
    for part in [
        "would copy 13 keys",
        "would keep 1 key that the cluster has\n  database 0: later\n",
        "would leave out 2 keys",
    ] {
        assert!(planned.contains(part), "{planned}");
    }
    assert_eq!(number(&client, "dbsize").await, 1);
    let listed = kelp.succeeds(&format!("{undo} --prefix set: --list"));
    let mut listed: Vec<_> = listed.lines().collect();
    listed.sort_unstable();
    assert_eq!(listed, ["copied\t0\tset:large", "copied\t0\tset:small"]);
    let done = json(&kelp, &undo);
    assert_eq!([&done["copied"], &done["kept"]], [11, 3], "{done}");
    assert_eq!(number(&client, "llen later").await, 1);

    kelp.succeeds("del far --database 200");
    redis(&client, 0, "sadd set:large new").await;
    redis(&client, 0, "setrange bitmap 9000 new").await;
    redis(&client, 0, "set brief new").await;
    let all = undo.replace(" --database 0-15", "");
    kelp.check(&format!("{all} --overwrite"), 0, "replaced 14 keys");
    assert_eq!(number(&client, "del brief").await, 1);
    assert_contents(&kelp, &before);
    kelp.check("user list", 0, "since");
    kelp.check(&format!("{undo} --prefix absent"), 1, "no such key");
    assert_eq!(scratch_count(&kelp), 0);
}

#[tokio::test]
async fn a_concurrent_writer_gets_the_complete_old_key_or_keeps_its_own() {
    const LIST_COUNT: usize = 6;
    const TEXT_COUNT: usize = 2_000;
    let (kelp, cluster) = start(1, BACKED_UP);
    let client = client_in(&cluster, 1);
    until_archived(&kelp, put(&kelp, "first")).await;
    for list in 0..LIST_COUNT {
        fill(&client, &format!("rpush list:{list}"), "#", LARGE_COUNT).await;
    }
    fill(&client, "mset", "text:#:x old", TEXT_COUNT).await;
    flush(&cluster, "flushdb");

    let mut undo = Process::start_piped(&mut kelp.command(&proposed(&kelp))).expect("it starts");
    // The keys are copied in order, so each write aims at one whose turn has come.
    for list in (1..LIST_COUNT).step_by(2) {
        wait_until(async || {
            let length = number(&client, &format!("llen list:{}", list - 1)).await;
            assert!([0, LARGE_COUNT].contains(&length), "{length}");
            length > 0
        })
        .await;
        redis(&client, 0, &format!("rpush list:{list} new")).await;
    }
    wait_until(async || number(&client, "exists text:0:x").await > 0).await;
    let mut lengths = Vec::new();
    for text in (0..TEXT_COUNT).rev().step_by(5) {
        let key = format!("text:{text}:x");
        lengths.push((number(&client, &format!("append {key} +")).await, key));
    }
    assert!(undo.child().wait().expect("it is our child").success());

    for (length, key) in lengths {
        assert_eq!(number(&client, &format!("strlen {key}")).await, length);
    }
    for list in (1..LIST_COUNT).step_by(2) {
        let length = number(&client, &format!("llen list:{list}")).await;
        assert!([1, LARGE_COUNT + 1].contains(&length), "{length}");
        let position = number(&client, &format!("lpos list:{list} new")).await;
        assert_eq!(position, length - 1);
    }
    assert_eq!(number(&client, "dbsize").await, 1 + LIST_COUNT + TEXT_COUNT);
}

#[tokio::test]
async fn an_undo_is_run_again_after_a_signal_and_outlasts_the_leader() {
    let (kelp, cluster) = start(3, BACKED_UP);
    let client = client_in(&cluster, 1);
    until_archived(&kelp, put(&kelp, "first")).await;
    for name in ["a", "b", "c", "d"] {
        fill(&client, "mset", &format!("{name}:# old"), 1_000).await;
        fill(&client, &format!("rpush {name}:list"), "#", LARGE_COUNT).await;
    }
    let before = contents(&kelp);
    flush(&cluster, "flushall");
    let line = proposed(&kelp);
    let until_key = async |key: &str| {
        let undo = Process::start_piped(&mut kelp.command(&line)).expect("it starts");
        wait_until(async || number(&client, &format!("exists {key}")).await > 0).await;
        undo
    };

    let mut undo = until_key("a:999").await;
    undo.end(Signal::KILL).expect("it is our child");
    let left = fs::metadata(kelp.path("scratch/kelp-undo-0")).expect("it is left");
    assert_eq!(left.permissions().mode() & 0o077, 0);
    let mut undo = until_key("b:999").await;
    let status = undo.end(Signal::INT).expect("it is our child");
    assert_eq!((status.code(), scratch_count(&kelp)), (Some(130), 0));

    let leader = json(&kelp, "leader show")["leader"]
        .as_u64()
        .expect("it leads");
    let undo = until_key("c:999").await;
    let killed = cluster
        .kill(&[leader.try_into().expect("it is an id")])
        .await;
    killed.expect("it runs");
    let run = undo.finish().expect("it is our child");
    assert!(run.is_success(), "{run:?}");
    assert_contents(&kelp, &before);
}

#[tokio::test]
async fn a_flush_is_undone_in_all_shards() {
    let kelp = program().with_long_timeout();
    let store = kelp.path("store").display().to_string();
    let cluster = DevCluster::launch(
        &kelp_test_kit::kelp_program().expect("it was built before"),
        &kelp.path("c"),
        &["--nodes", "1", "--shards", "2"],
        &[("KELP_BACKUP_TO", &store)],
    );
    let cluster = cluster.expect("it starts");
    let kelp = kelp.with_endpoints(&cluster.node(1).expect("it runs").client);
    let client = client_in(&cluster, 1);
    for number in 0..40 {
        redis(&client, 0, &format!("set text:{number} old")).await;
    }
    // They are in different shards.
    for key in ["a", "b"] {
        fill(&client, &format!("sadd {key}"), "m#", LARGE_COUNT).await;
    }
    for key in ["a:bits", "b:bits"] {
        redis(&client, 0, &format!("setbit {key} 4000000000 1")).await;
    }
    redis(&client, 3, "set other old").await;
    let before = contents(&kelp);
    wait_until(async || kelp.run("backup verify store").is_success()).await;
    redis(&client, 0, "flushall").await;

    let undo = proposed(&kelp);
    let (_, rest) = undo.split_once("--until 0:").expect(&undo);
    let (revision, _) = rest.split_once(',').expect(&undo);
    let first = format!("undo store --scratch scratch --until {revision}");
    kelp.check(&first, 2, "several shards");
    assert_eq!(contents(&kelp), [""; 0]);
    kelp.check(&format!("{first} --database 3"), 0, "copied 1 key\n");
    kelp.check(&undo, 0, "copied 44 keys");
    assert_contents(&kelp, &before);
}

#[tokio::test]
async fn an_undo_needs_the_users_rights_and_the_backups_of_its_cluster() {
    let (kelp, cluster) = start(1, &[]);
    let client = client_in(&cluster, 1);
    fill(&client, "rpush app:list", "#", LARGE_COUNT).await;
    redis(&client, 0, "sadd app:small a").await;
    put(&kelp, "secret");
    kelp.succeeds("backup single");
    flush(&cluster, "flushall");
    let until = format!(
        "--until {}",
        json(&kelp, "backup verify single")["revision"]
    );
    let advice = kelp.check("undo single", 2, "nothing was changed").text();
    assert!(advice.contains("undo single --until revision:"), "{advice}");
    let undo: &str = &format!("undo single {until} --scratch .");

    let (other, _cluster) = start(1, &[]);
    let foreign = undo.replace("single", &kelp.path("single").display().to_string());
    other.check(&foreign, 5, "the backups are of cluster");
    other.check(&format!("{foreign} --other-cluster"), 0, "copied 3 keys");
    kelp.check(&format!("{undo}/absent"), 2, "--scratch");

    let password = "a-long-enough-password";
    let user = |name: &str, flags: &str| {
        let line = format!("user add {name} {flags} --new-password-file -");
        let added = kelp.run_with_input(&line, password.as_bytes());
        assert!(added.is_success(), "{added:?}");
        kelp.with_variables(&[("KELP_USER", name), ("KELP_PASSWORD", password)])
    };
    let reader = user("reader", "--role read");
    reader.check(&format!("{undo} --dry-run"), 0, "would copy 3 keys");
    reader.check(undo, 5, "the role write");
    let app = user("app", "--role write --prefix app:");
    app.check(undo, 5, "--prefix");
    // The steps of a large collection need the right to write all keys.
    let run = app.check(&format!("{undo} --prefix app:"), 1, "has refused 1 key");
    assert!(run.errors.contains("app:list: "), "{run:?}");
    assert_eq!(number(&client, "dbsize").await, 1);
    user("writer", "--role write").check(undo, 0, "copied 2 keys");
}
