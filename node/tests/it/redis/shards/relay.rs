//! Any node serves any key on the ordinary Redis port and on the client port.

use bytes::BytesMut;
use kelp_client::{Content, ScanOptions};
use kelp_wire::{
    FEATURE_LARGE_VALUES, FEATURE_REDIS, Hello, Request, RequestId, Scan, ScanBound, Watch,
    encode_request,
};

use super::*;
use crate::raw::{RawConnection, request};

/// Two shards of one node, and a connection to shard 0.
fn divided() -> (TestCluster, Wire) {
    let (mut cluster, plain) = undivided();
    suspend(&mut cluster);
    commit(&mut cluster);
    (cluster, plain)
}

fn fill(wire: &mut Wire, count: usize) -> Vec<String> {
    let keys: Vec<_> = (0..count)
        .map(|number| format!("key:{number:03}"))
        .collect();
    for key in &keys {
        wire.check(&format!("SET {key} v"), "OK");
    }
    keys
}

#[test]
fn scripts_are_loaded_and_flushed_in_all_shards_and_the_client_port_finds_their_shard() {
    let (cluster, mut plain) = divided();
    let loaded = kelp_redis::script_name(b"return(KEYS[1])");
    plain.check("SCRIPT LOAD return(KEYS[1])", &loaded);
    cluster
        .wire(1)
        .check(&format!("EVALSHA {loaded} 1 a; SCRIPT FLUSH"), "a; OK");
    plain.check_start(&format!("EVALSHA {loaded} 1 b"), "-NOSCRIPT");
    let kelp = cluster.kelp();
    kelp.check("redis EVAL return(redis.call('incr','a')) 0", 0, "1");
    kelp.check("redis EVAL_RO return(redis.call('get','a')) 0", 0, "1");
}

#[test]
fn the_relaying_node_counts_its_failures() {
    const FAILURES: &str = "kelp_shard_relay_failures_total";
    let (mut cluster, mut plain) = divided();
    plain.check("SET a 1", "OK");
    let before = cluster.metric(0, FAILURES);
    cluster.stop(1);
    plain.check_start("GET a", "-CLUSTERDOWN");
    assert!(cluster.metric(0, FAILURES) > before);
}

#[test]
fn listings_are_ordered_and_complete_through_any_node() {
    let (mut cluster, mut plain) = undivided();
    let keys = fill(&mut plain, 40);
    suspend(&mut cluster);
    plain.check_start("KEYS *", "-TRYAGAIN a split");
    commit(&mut cluster);
    // SCAN begins again if the node of its cursor is not reached, and the link to the child was down.
    let kelp = cluster.kelp();
    wait_until(|| {
        !kelp
            .succeeds("shard list -o json")
            .contains(r#""load":null"#)
    });
    kelp.check("redis SCAN 0", 2, "CROSSSLOT");
    let words = |reply: String| -> Vec<String> {
        reply
            .split(['[', ']', '"', ' '])
            .filter(|word| !word.is_empty())
            .map(String::from)
            .collect()
    };
    for (first, next, last) in [
        ("SCAN 0 COUNT 3", "SCAN # COUNT 3", "0"),
        (
            "KELP.RANGE a z LIMIT 7",
            "KELP.RANGE a z LIMIT 7 CURSOR #",
            "nil",
        ),
    ] {
        let (mut line, mut found) = (first.to_owned(), Vec::new());
        for page in 0..keys.len() {
            let reply = words(cluster.wire(page % 2).ask(&line));
            found.extend(
                reply
                    .iter()
                    .filter(|word| word.starts_with("key:"))
                    .cloned(),
            );
            if reply[0] == last {
                break;
            }
            line = next.replace('#', &reply[0]);
        }
        assert_eq!(found, keys, "{line}");
    }
    for reverse in [false, true] {
        let options = ScanOptions {
            reverse,
            page_records_max: Some(7),
            ..ScanOptions::prefix("key:")
        };
        let (client, mut found) = (cluster.client(reverse.into()), Vec::new());
        block_on(async {
            let mut scan = client.scan(options);
            while let Some(page) = scan.next_page().await.unwrap() {
                found.extend(page.records.into_iter().map(|entry| entry.key));
            }
        });
        if reverse {
            found.reverse();
        }
        assert_eq!(found, keys);
    }
    plain.check("SET {a}1 v", "OK");
    plain.check_part("KELP.RANGE {a} {a}z SNAPSHOT", "{a}1");
}

#[test]
fn the_client_port_relays_sessions_and_watches_and_ends_a_watch_whose_key_leaves() {
    let (mut cluster, mut plain) = undivided();
    let (runtime, client) = (crate::cluster::runtime(), cluster.client(0));
    let mut early = runtime.block_on(client.watch_key("a")).unwrap();
    plain.check("SET a 0", "OK");
    suspend(&mut cluster);
    commit(&mut cluster);
    runtime.block_on(async {
        assert_refused(early.next().await, Status::RevisionGone, "again");
        let mut watch = client.watch_key("a").await.unwrap();
        let all = ["a", "b"]
            .repeat(50)
            .into_iter()
            .map(|key| client.increment(key, 1));
        let (change, done) = tokio::join!(watch.next(), futures_util::future::try_join_all(all));
        assert_eq!((change.is_ok(), done.unwrap().len()), (true, 100));
    });
    plain.check("MGET a b", "[50 50]");
}

#[test]
fn a_very_long_string_of_another_shard_is_listed_and_watched_or_refused() {
    let (cluster, mut plain) = divided();
    let (runtime, client) = (crate::cluster::runtime(), cluster.client(0));
    let mut watch = runtime.block_on(client.watch_prefix("{a}")).unwrap();
    let after = watch.revision();
    plain.check("SETBIT {a}bits 200000000 1", ":0");
    for prefix in ["{", "{a}"] {
        let entries = runtime.block_on(client.scan(ScanOptions::prefix(prefix)).entries());
        assert_eq!(entries.unwrap()[0].content, Content::OmittedValue);
        plain.check_part(
            &format!("KELP.RANGE ! ~ PREFIX {prefix} WITHVALUES"),
            "{a}bits",
        );
    }
    let events = runtime.block_on(watch.next_events()).unwrap().events;
    assert_eq!(events[0].content, Some(Content::OmittedValue));

    let mut old = RawConnection::open(&cluster.nodes[0].member.client);
    let hello = Hello {
        features: FEATURE_REDIS | FEATURE_LARGE_VALUES,
        ..Hello::default()
    };
    old.ask(&request(1, &Request::Hello(hello)));
    let scan = |prefix| {
        Request::Scan(Scan {
            with_types: true,
            bound: ScanBound::Prefix(prefix),
            ..Scan::default()
        })
    };
    let watch = Request::Watch(Watch {
        with_types: true,
        key: b"{a}",
        is_prefix: true,
        after,
        ..Watch::default()
    });
    for (sent, status) in [
        (scan(b"{"), Status::TooLarge),
        (scan(b"{a}"), Status::TooLarge),
        (watch, Status::RevisionGone),
    ] {
        let mut frame = BytesMut::new();
        encode_request(&mut frame, RequestId::new(2), &sent).unwrap();
        let refused = old.ask(&frame);
        assert_eq!(refused.status, status, "{}", refused.text());
        assert!(refused.text().ends_with("upgrade the client"));
    }
}

#[test]
fn exports_have_all_shards_and_imports_reach_them() {
    let (cluster, mut plain) = divided();
    let keys = fill(&mut plain, 30);
    plain.send_words(&[b"FUNCTION", b"LOAD", LIBRARY]);
    plain.expect("own");
    plain.check(
        "RPUSH a 1 2; SELECT 1; SET b other; SELECT 0",
        ":2; OK; OK; OK",
    );
    let kelp = cluster
        .kelp()
        .with_endpoints(&cluster.nodes[1].member.client);
    kelp.check("export all.rdb", 0, "exported 2 shards: 32 keys");
    let lines = kelp.succeeds("export --format jsonl --database 0 --without functions");
    assert!(lines.lines().is_sorted() && lines.lines().count() == 31);
    kelp.succeeds("export all.jsonl");
    for file in ["all.jsonl", "all.rdb"] {
        kelp.succeeds("redis FUNCTION FLUSH");
        kelp.succeeds("redis FLUSHALL");
        plain.check("DBSIZE; FUNCTION LIST", ":0; []");
        kelp.succeeds(&format!("import {file}"));
        plain.check(
            "KEYS *; LRANGE a 0 -1; FCALL seven 1 a",
            &format!("[a {}]; [1 2]; :7", keys.join(" ")),
        );
    }
    kelp.succeeds("del --prefix key:");
    plain.check(
        "KEYS *; FCALL seven 1 a; SELECT 1; GET b",
        "[a]; :7; OK; other",
    );
}
