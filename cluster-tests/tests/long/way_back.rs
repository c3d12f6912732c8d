//! The way back to the previous release, and to Redis.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use kelp_server::replica::features::KNOWN_FEATURES;
use kelp_test_kit::{Metrics, Signal, free_ports, wait_until};

use crate::driver::program;

const VERSION: &str = "kelp_raft_feature_version{group=\"0\"}";

#[tokio::test]
async fn a_held_upgrade_keeps_the_feature_version_until_it_is_finished() {
    let (kelp, first) = (program().with_long_timeout(), free_ports(6));
    let address = |node: u16, at: u16| format!("127.0.0.1:{}", first + 3 * (node - 1) + at);
    let kelp = kelp.with_endpoints(&address(1, 0));
    let start = |node, flags: &str| {
        let [client, peer, http] = [0, 1, 2].map(|at| address(node, at));
        kelp.spawn(&format!(
            "start --dir data{node} --certs n{node} --log error,openraft=off --client {client} \
             --peer {peer} --http {http} --join {},{} {flags}",
            address(1, 1),
            address(2, 1)
        ))
    };
    let version = async || Metrics::scrape(&address(1, 2)).await.ok()?.count(VERSION);
    kelp.succeeds("certs init --ca-dir ca");
    let mut nodes = [1, 2].map(|node| {
        kelp.succeeds(&format!(
            "certs issue --ca-dir ca --node {node} --out n{node}"
        ));
        // A new cluster is not held.
        start(node, "--feature-version-max 21 --hold-upgrade")
    });
    wait_until(async || version().await == Some(21)).await;
    kelp.check("upgrade finish --timeout 1s", 3, "feature_version_max");

    nodes[0].end(Signal::TERM).unwrap();
    nodes[0] = start(1, "--hold-upgrade");
    wait_until(async || kelp.run("status").is_success()).await;
    kelp.check("upgrade finish --timeout 1s", 3, "node 2 (n2)");
    // One node that holds is enough, whichever leads.
    nodes[1].end(Signal::TERM).unwrap();
    nodes[1] = start(2, "");
    for leader in [1, 2] {
        wait_until(async || kelp.run(&format!("leader move {leader}")).is_success()).await;
        let user = "user add a --rules ~a?b --timeout 1s";
        kelp.check(user, 3, "holds the upgrade");
    }
    kelp.check("status", 0, "the upgrade is held at feature version 21");

    kelp.check("upgrade finish", 0, "the upgrade is finished");
    wait_until(async || version().await == Some(KNOWN_FEATURES.newest.into())).await;
    assert!(!kelp.succeeds("status").contains("held"));
}

/// Sends what `redis-cli --rdb` sends after `first`. Returns the connection and the reply to SYNC.
fn sync(address: &str, first: &str) -> (BufReader<TcpStream>, String) {
    let mut stream = BufReader::new(TcpStream::connect(address).expect("the node listens"));
    let commands = format!("{first}\r\nREPLCONF capa eof rdb-only 1\r\nSYNC\r\n");
    stream
        .get_mut()
        .write_all(commands.as_bytes())
        .expect("the node reads");
    let line = stream.by_ref().lines().nth(2).and_then(Result::ok);
    (stream, line.expect("each command has a reply"))
}

#[test]
fn both_rdb_files_have_one_moment_and_sync_needs_the_right_to_back_up() {
    let kelp = program().with_long_timeout();
    let cluster = kelp.start_cluster(1);
    let node = cluster.node(1).unwrap();
    let (kelp, resp) = (kelp.with_endpoints(&node.client), node.resp.unwrap());
    // More than the buffers of a socket hold.
    kelp.succeeds("redis setbit bits 120000000 1");
    kelp.succeeds("redis setbit bits2 120000000 1");
    kelp.succeeds("redis hset last field before");
    kelp.succeeds("export dump.rdb");

    let (mut slow, line) = sync(&resp, "PING");
    kelp.succeeds("redis hset last field after");
    let mut sent = Vec::new();
    slow.read_to_end(&mut sent).unwrap();
    let mark = line.strip_prefix("$EOF:").expect(&line);
    let file = sent.strip_suffix(mark.as_bytes()).unwrap();
    std::fs::write(kelp.path("sync.rdb"), file).unwrap();
    for name in ["dump.rdb", "sync.rdb"] {
        kelp.succeeds("redis flushall");
        kelp.succeeds(&format!("import {name}"));
        kelp.check("redis hget last field", 0, "before");
        kelp.check("redis bitpos bits 1", 0, "120000000");
    }

    // A node serves four copies at a time, and a client that leaves gives its place back.
    let waiting: Vec<_> = (0..5).map(|_| sync(&resp, "PING")).collect();
    assert!(
        waiting[4].1.starts_with("-LOADING 4 backups"),
        "{}",
        waiting[4].1
    );
    drop(waiting);
    let limit = std::time::Duration::from_secs(30);
    let is_served = || Ok(sync(&resp, "PING").1.starts_with("$EOF:"));
    kelp_test_kit::poll("a place is free", limit, is_served).unwrap();

    let password = kelp.succeeds("user add app --role write -o raw");
    let (_, refusal) = sync(&resp, &format!("AUTH app {}", password.trim()));
    assert!(refusal.starts_with("-NOPERM"), "{refusal}");
    kelp.check("export part.rdb --resume", 2, "is not resumed");
}

#[test]
fn sync_sends_the_oldest_version_that_holds_the_data_or_refuses() {
    let kelp = program().with_long_timeout();
    let cluster = kelp.start_cluster(1);
    let node = cluster.node(1).unwrap();
    let (kelp, resp) = (kelp.with_endpoints(&node.client), node.resp.unwrap());
    let long = format!("xadd events 1-1 body {}", "x".repeat(16_378));
    for (command, header) in [
        ("hset h f v", "REDIS0011"),
        ("hexpire h 900 fields 1 f", "REDIS0012"),
        (&long, "REDIS0014"),
    ] {
        kelp.succeeds(&format!("redis {command}"));
        let mut sent = Vec::new();
        sync(&resp, "PING").0.read_to_end(&mut sent).unwrap();
        assert!(sent.starts_with(header.as_bytes()), "{header}");
    }
    kelp.succeeds("put a b --database 16");
    let (_, refusal) = sync(&resp, "PING");
    assert!(refusal.starts_with("-ERR a database from 16"), "{refusal}");
}
