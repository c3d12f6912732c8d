//! Pipelines that mix writes with other commands: they share log entries, and keep their order.

use super::*;

const ROUNDS: usize = 100;

/// `lines` for each round, with its number in the place of `#`.
fn rounds(lines: &str) -> String {
    let rounds = (0..ROUNDS).map(|round| lines.replace('#', &round.to_string()));
    rounds.collect::<Vec<_>>().join("; ")
}

/// Asserts the replies, and that the commands need far fewer entries than there are rounds.
fn check_shared(cluster: &TestCluster, wire: &mut Wire, lines: &str, replies: &str) {
    let leader = cluster.wait_for_leader();
    let entries = || cluster.metric(leader, "kelp_proposer_packed_entries_total");
    let before = entries();
    wire.check(&rounds(lines), &rounds(replies));
    let used = entries() - before;
    assert!(used <= ROUNDS as u64 / 5, "{used} entries for {lines}");
}

/// Each reply is the same in every round, but for the number.
const MIXES: [(&str, &str); 13] = [
    ("RPUSH q #; BLPOP q 1", ":1; [q #]"),
    (
        "LPUSH q a #; SET k #; BRPOP no q 0; BRPOP q 0",
        ":2; OK; [q a]; [q #]",
    ),
    ("RPUSH q #; BLMPOP 0 1 q LEFT COUNT 5", ":1; [q [#]]"),
    ("ZADD z # m; BZPOPMIN z 0", ":1; [z m #]"),
    ("SET k #; PUBLISH c #; SPUBLISH c #", "OK; :0; :0"),
    ("MULTI; SET k #; EXEC; PUBLISH c #", "OK; QUEUED; [OK]; :0"),
    ("SET k #; CLIENT SETNAME n#; CLIENT GETNAME", "OK; OK; n#"),
    ("SADD a #; SINTERSTORE both a b#; DEL a", ":1; :0; :1"),
    (
        "SADD a #; SUNIONSTORE all a b; SPOP all; DEL a",
        ":1; :1; #; :1",
    ),
    (
        "ZADD z 1 #; ZUNIONSTORE y 1 z; ZRANGESTORE x y 0 -1; DEL z",
        ":1; :1; :1; :1",
    ),
    (
        "SET k #; RENAME k l; COPY l m REPLACE; GETDEL m",
        "OK; OK; :1; #",
    ),
    (
        "SET k# #; GET k#; HSET h# f #; HGET h# f; EXISTS none",
        "OK; #; :1; #; :0",
    ),
    ("RPUSH q #; BLMOVE q r LEFT LEFT 0; LPOP r", ":1; #; #"),
];

#[test]
fn writes_share_entries_with_pops_messages_stores_and_reads() {
    let (cluster, mut wire) = alone();
    wire.until("CONFIG SET maxmemory 0", "OK");
    for (lines, replies) in MIXES {
        check_shared(&cluster, &mut wire, lines, replies);
    }
    check_shared(&cluster, &mut wire, "SET k #; WAIT 0 0", "OK; :0");
    wire.check(&format!("RPUSH q {}", rounds("#").replace(';', "")), ":100");
    check_shared(&cluster, &mut wire, "BLPOP q 0", "[q #]");
}

#[test]
fn the_replies_are_the_same_on_a_follower() {
    let (cluster, mut wires) = three();
    let [_, follower, _] = cluster.roles();
    for (lines, replies) in MIXES {
        wires[follower].check(&rounds(lines), &rounds(replies));
    }
}

#[test]
fn a_consumer_that_reads_its_own_entries_shares_log_entries() {
    let (cluster, mut wire) = alone();
    wire.until("XGROUP CREATE s g $ MKSTREAM", "OK");
    let entries = || cluster.metric(0, "kelp_proposer_packed_entries_total");
    let before = entries();
    wire.start(&rounds(
        "XADD s * n #; XREADGROUP GROUP g c BLOCK 0 STREAMS s >",
    ));
    for round in 0..ROUNDS {
        let id = wire.next().unwrap().replace('"', "");
        wire.expect(&format!("[[s [[{id} [n {round}]]]]]"));
    }
    assert!(entries() - before <= ROUNDS as u64 / 5);
}

#[test]
fn nothing_behind_a_command_that_blocks_runs_before_it_ends() {
    let (cluster, mut other) = alone();
    other.until("XGROUP CREATE s g 99999999999999-0 MKSTREAM", "OK");
    let mut wire = cluster.wire(0);
    // The first of these has the connection keep account of its pushes.
    wire.check("RPUSH q a; BLPOP q 0", ":1; [q a]");
    for (before, replies, blocking) in [
        ("SET k 1", "OK", "BLPOP q 0"),
        ("RPUSH q a; LPOP q", ":1; a", "BLPOP q 0"),
        ("RPUSH q a; DEL q", ":1; :1", "BLMOVE q r LEFT LEFT 0"),
        ("RPUSH q a; RENAME q r", ":1; OK", "BRPOP q 0"),
        (
            "RPUSH q a b; BLMPOP 0 1 q LEFT COUNT 2",
            ":2; [q [a b]]",
            "BLPOP q 0",
        ),
        ("SELECT 1; RPUSH q a; SELECT 0", "OK; :1; OK", "BLPOP q 0"),
        ("ZADD z XX 1 a", ":0", "BZPOPMIN z 0"),
    ] {
        wire.check(&format!("{before}; {blocking}; INCR later"), replies);
        end_wait(&mut other);
        wire.expect("-UNBLOCKED client unblocked via CLIENT UNBLOCK; :1");
        wire.check("DEL later", ":1");
    }
    // The group is ahead of its stream.
    wire.start("XADD s * f v; XREADGROUP GROUP g c BLOCK 0 STREAMS s >; INCR later");
    wire.next();
    end_wait(&mut other);
    wire.expect("-UNBLOCKED client unblocked via CLIENT UNBLOCK; :1");
}

/// Waits for a blocked client, asserts that its later write has not run, and unblocks it.
fn end_wait(other: &mut Wire) {
    other.until("INFO clients", "blocked_clients:1");
    other.check("EXISTS later", ":0");
    let list = other.ask("CLIENT LIST").replace('"', "");
    let line = list.lines().find(|line| line.contains("flags=b")).unwrap();
    let id = line.split(['=', ' ']).nth(1).unwrap();
    other.check(&format!("CLIENT UNBLOCK {id} ERROR"), ":1");
}

#[test]
fn equal_pops_that_find_too_little_block_one_after_the_other() {
    let (cluster, mut other) = alone();
    other.until("RPUSH q a b", ":");
    let mut wire = cluster.wire(0);
    wire.check(
        &format!("{}SET later 1", "BLPOP q 0; ".repeat(5)),
        "[q a]; [q b]",
    );
    for element in ["c", "d", "e"] {
        other.until("INFO clients", "blocked_clients:1");
        other.check(&format!("EXISTS later; RPUSH q {element}"), ":0; :1");
        wire.expect(&format!("[q {element}]"));
    }
    wire.check("SET k 1; BLPOP q 0.01; BLPOP q 0.01", "OK; OK; nil; nil");
}

#[test]
fn an_invalidation_does_not_wait_behind_a_pop_that_was_tried_and_blocks() {
    let (_cluster, mut wire) = alone();
    wire.until("HSET h f v", ":");
    wire.ask("HELLO 3");
    wire.check("CLIENT TRACKING ON; GET x", "OK; nil");
    wire.check("SET x 1; BLPOP empty 0", "OK; >[invalidate [x]]");
}

#[test]
fn a_small_part_of_a_collection_with_rows_is_stored_within_the_pipeline() {
    let (cluster, mut wire) = alone();
    let members = rounds("# a# # b#").replace(';', "");
    wire.until(&format!("ZADD big {members}"), ":");
    let lines = "SET k #; ZRANGESTORE top big 0 1";
    check_shared(&cluster, &mut wire, lines, "OK; :2");
}

#[test]
fn a_client_that_waits_already_gets_the_element_of_a_pipeline() {
    let (cluster, mut wire) = alone();
    wire.until("RPUSH q a", ":");
    wire.check("RPUSH q b; BLPOP q 0; BLPOP q 0", ":2; [q a]; [q b]");
    let mut waiter = cluster.wire(0);
    waiter.start("BLPOP q 0");
    wire.until("INFO clients", "blocked_clients:1");
    wire.check("RPUSH q c; BLPOP q 0.05; PING", ":1; nil; PONG");
    waiter.expect("[q c]");
}

#[test]
fn a_competitor_on_another_node_never_takes_the_element_between_a_push_and_its_pop() {
    let (_cluster, [mut wire, mut thief, _]) = three();
    wire.check("RPUSH q a; BLPOP q 0", ":1; [q a]");
    let thief = thread::spawn(move || {
        while thief.ask("GET done") == "nil" {
            thief.ask("DEL q");
        }
    });
    for _ in 0..20 {
        // A pop can still block where the input arrives in two parts.
        wire.start(&rounds("RPUSH q #; BLPOP q 0.01"));
        for _ in 0..2 * ROUNDS {
            assert!(!wire.next().unwrap().starts_with('-'));
        }
    }
    wire.check("SET done 1", "OK");
    thief.join().unwrap();
}

#[test]
fn a_message_follows_the_earlier_writes_and_precedes_later_messages() {
    let (cluster, mut subscriber) = alone();
    subscriber.until("CONFIG SET maxmemory 0", "OK");
    subscriber.check("SUBSCRIBE c", "[subscribe c :1]");
    let (mut wire, mut reader) = (cluster.wire(0), cluster.wire(0));
    wire.start(&rounds("SET k# 1; PUBLISH c #; MULTI; PUBLISH c t#; EXEC"));
    for round in 0..ROUNDS {
        subscriber.expect(&format!("[message c {round}]"));
        reader.check(&format!("GET k{round}"), "1");
        subscriber.expect(&format!("[message c t{round}]"));
    }
    reader.check("CONFIG SET notify-keyspace-events K$", "OK");
    subscriber.check(
        "SUBSCRIBE __keyspace@0__:n",
        "[subscribe __keyspace@0__:n :2]",
    );
    reader.start(&rounds("SET n #; PUBLISH c #"));
    subscriber.expect(&rounds("[message __keyspace@0__:n set]; [message c #]"));
}

#[test]
fn a_read_that_later_writes_have_passed_keeps_its_value_when_apply_defers_them() {
    const LONG: usize = 1 << 20;
    let (cluster, mut wires) = three();
    for at in &cluster.roles()[..2] {
        let wire = &mut wires[*at];
        wire.send_words(&[b"SET", b"long", &vec![b'v'; LONG]]);
        wire.expect("OK");
        // An entry has the budget for 64 of these appends.
        wire.start(&rounds("SET k# #; GET k#; APPEND long x"));
        for round in 0..ROUNDS {
            wire.expect(&format!("OK; {round}; :{}", LONG + round + 1));
        }
    }
}
