//! Any node serves any key on the ordinary Redis port and on the client port.

use kelp_client::ScanOptions;

use super::*;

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
fn a_pipeline_keeps_its_order_its_database_and_its_protocol_across_shards() {
    let (cluster, _) = divided();
    for at in 0..2 {
        let mut wire = cluster.wire(at);
        wire.check(
            "SET a 1; INCR a; GET a; SET b 5; MGET a none b a; INCR a; EXISTS a b a; DBSIZE; KEYS *",
            "OK; :2; 2; OK; [2 nil 5 2]; :3; :3; :2; [a b]",
        );
        wire.check(
            "SELECT 1; SET a other; SELECT 0; GET a; SELECT 1; GET a; DBSIZE; SELECT 0",
            "OK; OK; OK; 3; OK; other; :1; OK",
        );
        wire.check(
            "DEL b none; RANDOMKEY; CLIENT REPLY SKIP; INCR a; GET a",
            ":1; a; 4",
        );
        wire.check_start("LPUSH a 1", "-WRONGTYPE");
        wire.check_start("MSET a 1 b 2", "-CROSSSLOT");
        wire.check_start("FLUSHDB now", "-ERR syntax");
        wire.check_part("SYNC", "kelp export");
        wire.check_start("kelp.relayed abc", "-ERR unknown command");
        wire.ask("HELLO 3");
        wire.check("HSET {a}h f 1; HSET {b}h f 1", ":1; :1");
        assert_eq!(wire.ask("HGETALL {a}h"), wire.ask("HGETALL {b}h"));
        wire.check(
            "UNLINK {a}h {b}h; FLUSHALL; RANDOMKEY; SELECT 1; DBSIZE",
            ":2; OK; nil; OK; :0",
        );
    }
}

#[test]
fn large_values_pass_and_a_client_that_does_not_read_delays_no_other() {
    let (cluster, mut plain) = divided();
    let (value, mut slow) = ("x".repeat(3 << 20), cluster.wire(0));
    plain.send_words(&[b"SET", b"a", value.as_bytes()]);
    plain.expect("OK");
    slow.start(&["GET a"; 8].join("; "));
    wait_until(|| slow.has_input());
    plain.check("INCR {a}n", ":1");
    assert!(cluster.has(0, "a"));
    for _ in 0..8 {
        slow.expect(&value);
    }
}

#[test]
fn transactions_and_their_watches_run_in_the_shard_of_their_keys() {
    let (cluster, mut plain) = divided();
    let mut other = cluster.wire(1);
    plain.check(
        "MULTI; INCR a; CLIENT SETNAME own; GET a; EXEC; CLIENT GETNAME",
        "OK; QUEUED; QUEUED; QUEUED; [:1 OK 1]; own",
    );
    plain.check(
        "WATCH a; GET b; WATCH {a}1; MULTI; INCR a; EXEC",
        "OK; nil; OK; OK; QUEUED; [:2]",
    );
    for key in ["a", "{a}1"] {
        plain.check("WATCH a; WATCH {a}1", "OK; OK");
        other.check(
            &format!("SET {key} 7; DEL {{a}}1; GET a"),
            &format!("OK; :{}; 7", u8::from(key != "a")),
        );
        plain.check("MULTI; INCR a; EXEC", "OK; QUEUED; nil");
    }
    plain.check(
        "WATCH a; INCR a; UNWATCH; MULTI; INCR a; EXEC",
        "OK; :8; OK; OK; QUEUED; [:9]",
    );
    plain.check("WATCH a; MULTI; INCR b", "OK; OK; QUEUED");
    plain.check_start("EXEC", "-CROSSSLOT");
    other.check(
        "MULTI; SELECT 2; INCR a; EXEC; GET a",
        "OK; QUEUED; QUEUED; [OK :1]; 1",
    );
}

#[test]
fn scripts_find_their_shard_and_their_source() {
    let (cluster, mut plain) = divided();
    let [first, second] = ["return(redis.call('incr',KEYS[1]))", "return(KEYS[1])"];
    let [sent, loaded] = [first, second].map(|source| kelp_redis::script_name(source.as_bytes()));
    plain.check(&format!("EVAL {first} 1 b; SCRIPT EXISTS {sent}; MULTI; EVALSHA {sent} 1 a; EXEC; EVALSHA {sent} 1 a"), ":1; [:0]; OK; QUEUED; [:1]; :2");
    plain.check(&format!("SCRIPT LOAD {second}"), &loaded);
    cluster
        .wire(1)
        .check(&format!("EVALSHA {loaded} 1 a; SCRIPT FLUSH"), "a; OK");
    plain.check_start(&format!("EVALSHA {loaded} 1 b"), "-NOSCRIPT");
    let hidden = "EVAL return(redis.call('incr','a')) 0";
    plain.check(
        &format!("{hidden}; MULTI; {hidden}; EXEC; GET a"),
        ":3; OK; QUEUED; [:4]; 4",
    );
    let kelp = cluster
        .kelp()
        .with_endpoints(&cluster.nodes[0].member.client);
    kelp.check(&format!("redis {hidden}"), 0, "5");
    kelp.check("redis EVAL_RO return(redis.call('get','a')) 0", 0, "5");
}

#[test]
fn waiting_clients_follow_their_key_through_a_split() {
    let (mut cluster, mut plain) = undivided();
    let [mut blocked, mut watching, mut reading] = [(); 3].map(|()| cluster.wire(0));
    blocked.start("BLPOP a 0; BLPOP a 0; LLEN a");
    reading.start("XREAD BLOCK 0 STREAMS {a}s $");
    plain.until("INFO clients", "blocked_clients:2");
    watching.check("WATCH {a}1; MULTI; SET {a}1 1", "OK; OK; QUEUED");
    suspend(&mut cluster);
    let (mut child, _) = commit(&mut cluster);
    reading.expect_start("-TRYAGAIN a split has just moved");
    child.check("RPUSH a 1 2 3", ":3");
    blocked.expect("[a 1]; [a 2]; :1");
    watching.check("EXEC; GET {a}1", "nil; nil");
    watching.ask("HELLO 3");
    watching.check("CLIENT TRACKING ON; GET {a}1", "OK; nil");
    assert_has(&watching.next().unwrap(), "invalidate");
}

#[test]
fn a_relayed_waiter_takes_nothing_once_it_is_unblocked_or_it_or_its_node_is_gone() {
    let (mut cluster, mut plain) = divided();
    let mut child = cluster.wire(1);
    plain.check("BLPOP a 0.01", "nil");
    for ending in 0..3 {
        let mut blocked = cluster.wire(0);
        let id = blocked.ask("CLIENT ID");
        blocked.start("BLPOP a 0");
        child.until("INFO clients", "blocked_clients:1");
        match ending {
            0 => {
                plain.check(&format!("CLIENT UNBLOCK {}", &id[1..]), ":1");
                blocked.expect("nil");
            }
            1 => drop(blocked),
            _ => cluster.kill(0),
        }
        child.until("INFO clients", "blocked_clients:0");
        child.check("RPUSH a 1; LPOP a", ":1; 1");
    }
}

#[test]
fn a_relayed_pop_is_put_back_if_its_client_leaves() {
    let (cluster, mut plain) = divided();
    let element = vec![b'x'; 1 << 19];
    for count in 1..=20 {
        plain.send_words(&[b"RPUSH", b"a", &element]);
        plain.expect(&format!(":{count}"));
    }
    let mut gone = cluster.wire(0);
    gone.start("LPOP a 19");
    wait_until(|| plain.ask("LLEN a") == ":1");
    drop(gone);
    plain.until("LLEN a", ":20");
}

#[test]
fn a_shard_that_is_down_fails_only_its_own_keys_and_says_what_was_executed() {
    let (mut cluster, mut plain) = divided();
    let mut watching = cluster.wire(0);
    plain.check("SET a 1; SET b 1", "OK; OK");
    watching.check("WATCH a; MULTI; INCR a", "OK; OK; QUEUED");
    let paused = cluster.nodes[1].pause_tasks();
    plain.check_start("SET {a}1 1", "-INDOUBT the relay to shard 1");
    assert_eq!(plain.next(), None, "no later write may pass it");
    drop(paused);
    let mut plain = cluster.wire(0);
    cluster.stop(1);
    plain.check_start("INCR a", "-CLUSTERDOWN the relay to shard 1");
    plain.check("INCR b", ":2");
    plain.check_start("DEL a b", "-INDOUBT it is executed for some slots only");
    cluster.start_node(1);
    cluster.wire(0).until("MGET a b", "[\"1\" nil]");
    watching.check("EXEC", "nil");
}

#[test]
fn the_relaying_node_counts_its_requests_and_failures() {
    let (mut cluster, mut plain) = divided();
    let [requests, failures] =
        ["requests", "failures"].map(|name| format!("kelp_shard_relay_{name}_total"));
    plain.check("SET a 1", "OK");
    let before = [&requests, &failures].map(|name| cluster.metric(0, name));
    plain.check("INCR a; INCR b; GET a; GET b", ":2; :1; 2; 1");
    assert_eq!(cluster.metric(0, &requests), before[0] + 2);
    assert_eq!(cluster.metric(0, &failures), before[1]);
    assert_eq!(cluster.metric(1, &requests), 0);
    cluster.stop(1);
    plain.check_start("GET a", "-CLUSTERDOWN");
    assert!(cluster.metric(0, &failures) > before[1]);
}

#[test]
fn the_serving_shard_keeps_to_the_rights_of_the_relayed_user() {
    let (cluster, mut plain) = divided();
    plain.check(
        "ACL SETUSER own on >password +@all ~{a}own* ~b; SET a 1; SET b 1; SET {a}own 1",
        "OK; OK; OK; OK",
    );
    let mut user = cluster.wire(0);
    user.check(
        "AUTH own password; GET {a}own; KEYS *; DBSIZE; SCAN 0",
        "OK; 1; [b {a}own]; :2; [0 [b {a}own]]",
    );
    user.check_part("EVAL return(redis.call('get','a')) 1 {a}own", "permissions");
    user.start("BLPOP {a}own1 0");
    cluster.wire(1).until("INFO clients", "blocked_clients:1");
    plain.check("ACL SETUSER own resetkeys", "OK");
    user.expect_start("-NOPERM");
}

#[test]
fn listings_are_ordered_and_complete_through_any_node() {
    let (mut cluster, mut plain) = undivided();
    let keys = fill(&mut plain, 40);
    suspend(&mut cluster);
    plain.check_start("KEYS *", "-TRYAGAIN a split");
    commit(&mut cluster);
    // SCAN begins again if the node of its cursor is not reached, and the link to the child was down.
    let kelp = cluster
        .kelp()
        .with_endpoints(&cluster.nodes[0].member.client);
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
        .with_endpoints(&cluster.nodes[1].member.client)
        .with_long_timeout();
    kelp.check("export all.rdb", 0, "exported 2 shards: 32 keys");
    kelp.succeeds("export all.jsonl");
    for file in ["all.jsonl", "all.rdb"] {
        kelp.succeeds("redis FUNCTION FLUSH");
        kelp.succeeds("redis FLUSHALL");
        plain.check("DBSIZE; FUNCTION LIST", ":0; []");
        kelp.succeeds(&format!("import {file}"));
        plain.check(
            "KEYS *; LRANGE a 0 -1",
            &format!("[a {}]; [1 2]", keys.join(" ")),
        );
    }
    kelp.succeeds("del --prefix key:");
    plain.check(
        "KEYS *; FCALL seven 1 a; SELECT 1; GET b",
        "[a]; :7; OK; other",
    );
}

#[test]
fn a_node_that_has_not_caught_up_starts_no_flush_because_it_may_lack_the_map() {
    let mut cluster = TestCluster::start(2);
    cluster.wait_for_leader();
    cluster.stop_all();
    cluster.start_node(0);
    let mut wire = cluster.wire(0);
    wire.check("MULTI; SET a 1", "OK; QUEUED");
    for line in ["FLUSHDB", "FUNCTION FLUSH"] {
        wire.check_start(line, "-TRYAGAIN no leader confirms");
    }
}
