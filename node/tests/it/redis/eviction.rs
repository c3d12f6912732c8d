//! `maxmemory` with each policy, and the removal of orphaned rows.

use super::*;

const OOM: &str = "-OOM command not allowed when used memory > 'maxmemory'.";

/// Writes ten keys of about 1 KiB each.
fn fill(wire: &mut Wire, prefix: &str, option: &str) {
    let value = "v".repeat(1_000);
    let lines: Vec<_> = (0..10)
        .map(|at| format!("SET {prefix}{at} {value} {option}"))
        .collect();
    wire.check(&lines.join("; "), &["OK"; 10].join("; "));
}

/// Waits for a number in INFO.
fn until_info(wire: &mut Wire, name: &str, range: std::ops::Range<u64>) {
    eventually(|| {
        let info = wire.ask("INFO");
        let number = info
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
        range.contains(&number.parse().ok()?).then_some(())
    });
}

#[test]
fn without_evictable_keys_writes_are_refused_until_there_is_space() {
    let (_cluster, mut wire) = alone();
    for policy in ["noeviction", "volatile-lru"] {
        wire.check(
            &format!("FLUSHALL; CONFIG SET maxmemory 1 maxmemory-policy {policy}; SET k v"),
            &format!("OK; OK; {OOM}"),
        );
        wire.check(
            "CONFIG SET maxmemory 5000; SETRANGE large 5999 v",
            "OK; :6000",
        );
        wire.until("SET k v", OOM);
        wire.check("STRLEN large; DEL large", ":6000; :1");
        wire.until("SET k v", "OK");
    }
}

#[test]
fn new_keys_with_a_ttl_do_not_let_other_keys_exceed_the_limit() {
    let (_cluster, mut wire) = alone();
    wire.check(
        "CONFIG SET maxmemory 5000 maxmemory-policy volatile-lru; MULTI; SETRANGE large 5999 v; SET k v EX 9000; EXEC",
        "OK; OK; QUEUED; QUEUED; [:6000 OK]",
    );
    // The first measurement refuses writes before it evicts.
    wire.until("EXISTS k", ":0");
    wire.check("SET other v", OOM);
}

#[test]
fn an_eviction_with_an_unknown_outcome_is_not_made_twice() {
    let mut cluster = TestCluster::start(1);
    let executor = cluster.restart_holdable(0);
    let mut wire = cluster.wire(0);
    wire.until(
        "CONFIG SET maxmemory 25000 maxmemory-policy allkeys-random",
        "OK",
    );
    fill(&mut wire, "a", "NX");
    until_info(&mut wire, "used_memory_for_eviction", 10_000..25_000);

    // The walk waits until the disk has stalled.
    executor.hold_blocking_work();
    let value = "v".repeat(1_000);
    let pairs: Vec<_> = (10..30).map(|key| format!("{key} {value}")).collect();
    wire.check(&format!("MSET {}", pairs.join(" ")), "OK");
    let stall = cluster.nodes[0].disk.syncs.hold();
    executor.release();
    // Longer than the leader waits for its eviction.
    thread::sleep(Duration::from_secs(6));
    drop(stall);

    until_info(&mut wire, "evicted_keys", 1..u64::MAX);
    // This write follows all that the leader has queued.
    wire.check("DEL none; DBSIZE", ":0; :23");
}

#[test]
fn each_policy_evicts_its_keys_by_what_a_follower_has_seen() {
    let cluster = TestCluster::start(3);
    let [_, follower, _] = cluster.roles();
    let wire = &mut wires(&cluster)[follower];
    for (policy, kept, evicted) in [
        ("allkeys-lru", "a0 a1 b2 c9", "a2 a3"),
        ("allkeys-lfu", "a0 a1 b0 b1", "none"),
        ("allkeys-random", "", "none"),
        ("volatile-lru", "a2 b0 b1 c9", "b2"),
        ("volatile-lfu", "a2 a3 b0 b1", "none"),
        ("volatile-random", "a2 a3 a4 a5 a6 a7 a8 a9", "none"),
        ("volatile-ttl", "a2 b2 c9", "c0"),
    ] {
        wire.check(
            &format!(
                "FLUSHALL; CONFIG RESETSTAT; CONFIG SET maxmemory 1mb maxmemory-policy {policy}"
            ),
            "OK; OK; OK",
        );
        fill(wire, "a", "NX");
        fill(wire, "b", "EX 9000");
        fill(wire, "c", "EX 5000");
        for line in [
            "GET a0",
            "STRLEN b0",
            "EXISTS a3",
            "CLIENT NO-TOUCH on",
            "GET a2",
            "TOUCH a1 b1",
            "RESET",
        ] {
            wire.ask(line);
        }
        // The size of this write comes back in the answer to a report that follows the reads.
        wire.check(&format!("SET marker {}", "v".repeat(100_000)), "OK");
        until_info(wire, "used_memory_for_eviction", 130_000..1_000_000);
        wire.check("DEL marker; CONFIG SET maxmemory 25000", ":1; OK");
        until_info(wire, "used_memory", 22_000..23_751);
        until_info(wire, "evicted_keys", 7..8);
        wire.check(
            &format!("DBSIZE; EXISTS {kept}; EXISTS {evicted}"),
            &format!(":23; :{}; :0", kept.split_whitespace().count()),
        );
    }
}

#[test]
fn a_new_leader_evicts_whole_collections_and_notifies() {
    let mut cluster = TestCluster::start(3);
    let leader = cluster.wait_for_leader();
    let mut wires = wires(&cluster);
    wires.rotate_left(leader);
    let [first, writer, subscriber] = &mut wires;
    first.check(
        "CONFIG SET maxmemory 1000 maxmemory-policy allkeys-lru notify-keyspace-events Ee",
        "OK",
    );
    cluster.kill(leader);
    writer.until("DEL none", ":0");
    subscriber.check(
        "SUBSCRIBE __keyevent@3__:evicted",
        "[subscribe __keyevent@3__:evicted :1]",
    );
    writer.check(
        &format!("SELECT 3; RPUSH list{}", " v".repeat(200)),
        "OK; :200",
    );
    subscriber.expect("[message __keyevent@3__:evicted list]");
    assert_eq!(cluster.nodes[(leader + 2) % 3].element_count(), 0);
}

#[test]
fn rows_of_a_replaced_collection_are_reclaimed() {
    let (cluster, [mut wire, ..]) = three();
    let elements = " v".repeat(200);
    wire.check(
        &format!("RPUSH kept{elements}; RPUSH lost{elements}; SET lost v; GET lost"),
        ":200; :200; OK; v",
    );
    wait_until(|| (0..3).all(|at| cluster.nodes[at].element_count() == 200));
    wire.check("LINDEX kept 199; GET lost", "v; v");
}
