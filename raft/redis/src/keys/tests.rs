use std::collections::BTreeSet;

use super::*;
use crate::layout::{Global, expiry_key};
use crate::testing::{Random, Server, assert_as_recorded, sort_items, split, transaction};
use crate::{Deadline, Event, stored_cursor};

pub(crate) fn hide_time(line: &str, reply: &mut Reply) {
    if let (true, Reply::Integer(seconds)) = (line.starts_with("ttl"), reply) {
        *seconds = 1.min(*seconds);
    }
}

fn server_with_keys(prefix: &str, count: usize) -> Server {
    Server::filled("mset", &format!("{prefix}# x"), count)
}

fn scan(server: &mut Server, cursor: u64, options: &str) -> (u64, Vec<String>) {
    let reply = server.run(&format!("scan {cursor} {options}"));
    let mut words = reply
        .split(' ')
        .filter(|word| !word.starts_with(['*', '$']));
    let cursor = words.next().unwrap().parse().unwrap();
    (cursor, words.map(String::from).collect())
}

#[test]
fn random_commands_match_redis() {
    let templates = [
        "set K 12345|text",
        "rpush|sadd|hset|zadd K 1 2 3 4 5 6 7 8",
        "rpush|sadd|hset|zadd K 9 10",
        "del|unlink|exists|touch K K|",
        "type|ttl|expiretime|pexpiretime|persist K",
        "lrange|zrange K 0 -1",
        "hget|sismember|zrank K 3|6|9",
        "expireat|pexpireat K 9000000000499|9000000000500|1|-1|x|9223372036854775000 IF IF|",
        "expire|pexpire K 0|-5|9223372036854775807|-9223372036854775808 IF",
        "rename|renamenx K K",
        "copy K K replace|db|",
        "copy K K db DB replace|",
        "move K DB",
        "swapdb DB DB",
        "keys *|a*|?|[ab]b|a",
        "dbsize",
        "object encoding|refcount|freq|bad K",
        "RARE",
    ];
    let words: [(&str, &[&str]); 4] = [
        ("K", &["a|ab|b|c|\"a\\x00\""]),
        ("DB", &["0|1", "0|1", "15|16|-1|x|4294967296"]),
        ("IF", &["nx|xx|GT|lt|bad|||"]),
        (
            "RARE",
            &[
                "flushdb|flushall async|sync|x| x|",
                "scan 0|x match a count 100|0|x| ",
                "scan 0 count 100 match b type LIST|set|x",
            ],
        ),
    ];
    let lines = Random::new(1).lines(4_000, &templates, &words);
    assert_as_recorded("keys", &lines, |line, reply| {
        hide_time(line, reply);
        if line.starts_with("keys") {
            sort_items(reply, 1);
        }
    });
}

#[test]
fn only_absolute_deadlines_follow_the_date() {
    let mut server = Server::new();
    server.run("set a x px 1500");
    server.run("set b x pxat 1800000001500");
    server.environment.unix_offset = 1_000;
    server.check_lines("pttl a => :1500 \n ttl a => :2 \n pttl b => :500 \n rename a c => +OK");
    server.pass_millis(1_499);
    server.check_lines("keys * => *1 $1 c \n randomkey => $1 c");
    server.pass_millis(1);
    server.check_lines("dbsize => :0 \n randomkey => $-1 \n scan 0 => *2 $1 0 *0 \n ttl c => :-2");
}

#[test]
fn commands_send_the_notifications_of_redis() {
    let mut server = Server::new();
    server.notify(b"KAn");
    for (line, expected) in [
        ("set a 1 ex 9", "new set expire"),
        ("getex a persist", "persist"),
        ("persist a", ""),
        ("decr a", "incrby"),
        ("rename a b", "new rename_from rename_to"),
        ("copy b a", "new copy_to"),
        ("move a 1", "new move_from move_to"),
        ("swapdb 0 1", ""),
        ("expire a 0", "del"),
    ] {
        let expected: Vec<_> = expected.split_whitespace().collect();
        assert_eq!(server.messages(line), expected, "{line}");
    }
}

#[test]
fn copies_within_one_transaction_do_not_share_rows() {
    let mut server = Server::with_inline_count_max(1);
    let lines = [
        "sadd a 1 2",
        "sadd b 3 4 5",
        "copy b b db 1",
        "rename a b",
        "swapdb 0 1",
    ];
    server.execute(&transaction(lines.map(split).into()));
    server.check("sort b", "*3 $1 3 $1 4 $1 5");
    server.database = 1;
    server.check("sort b", "*2 $1 1 $1 2");
    server.assert_no_orphans();
}

#[test]
fn scan_visits_each_key_once_while_keys_are_deleted() {
    for prefix in ["k".to_owned(), "k".repeat(300)] {
        let mut server = server_with_keys(&prefix, 95);
        let (mut cursor, mut seen) = scan(&mut server, 0, "");
        while cursor != 0 {
            assert!(cursor < 1 << 45 && (prefix.len() == 1 || cursor & 0xFF00 == 0));
            server.run(&format!("del {}", seen[seen.len() - 1]));
            let (next, page) = scan(&mut server, cursor, "match k* count 7");
            cursor = next;
            seen.extend(page);
        }
        assert!(seen.is_sorted_by(|left, right| left < right));
        assert_eq!(seen.len(), 95);
    }
}

#[test]
fn stored_cursor_continues_on_a_view_and_an_unknown_one_restarts() {
    let mut server = server_with_keys("k", 9);
    let (cursor, page) = scan(&mut server, 0, "count 2");
    assert_eq!(cursor, xxhash_rust::xxh3::xxh3_64(b"\0k1") >> 19);
    let bytes = cursor.to_be_bytes();
    let slot = &server.store.rows[&Global::Cursor.key(&bytes[6..])];
    assert_eq!(*slot, [&bytes[..], b"\0k1"].concat());
    let positions = [0, 1].map(|database| stored_cursor(&server.store, database, cursor));
    assert_eq!(positions, [Ok(Some("k1".into())), Ok(None)]);
    assert_eq!(scan(&mut server, cursor ^ (1 << 20), "count 2").1, page);
    server.environment.is_replicated = false;
    let (cursor, page) = scan(&mut server, cursor, "count 2");
    assert_eq!((cursor, page.len(), server.cost.1), (0, 7, 0));
}

#[test]
fn random_key_reaches_every_key_with_few_reads() {
    let mut server = server_with_keys("user:", 100);
    let mut seen = BTreeSet::new();
    for _ in 0..4_000 {
        seen.insert(server.run("randomkey"));
        assert!(server.cost.0 <= 25, "{:?}", server.cost);
    }
    assert_eq!(seen.len(), 100);
    server.run("keys user:7*");
    assert_eq!(server.cost, (11, 0));
}

#[test]
fn flush_lists_up_to_a_thousand_keys() {
    for (count, lists_keys, writes, events) in [(999, true, 1_001, 1_001), (1_000, false, 2, 1)] {
        let mut server = server_with_keys("k", count);
        server.run(&format!("rpush list {}", "x ".repeat(200)));
        server.run("copy k0 k0 db 1");
        let outcome = server.outcome("flushdb");
        assert_eq!(outcome.events[0], Event::Flushed { lists_keys });
        assert_eq!((server.cost.1, outcome.events.len()), (writes, events));
        assert_eq!(server.store.rows.len(), 1);
    }
}

#[test]
fn few_large_elements_are_deleted_within_the_budget() {
    let mut server = Server::new();
    server.call([split("rpush list"), vec![vec![0; 1 << 20].into(); 20]].concat());
    server.environment.work_max = 10 << 20;
    server.check("del list", ":1");
    assert!(server.store.rows.is_empty());
}

#[test]
fn memory_usage_is_the_size_of_the_rows() {
    let mut server = Server::filled("rpush list", "x", 200);
    let rows = server.store.rows.iter();
    let bytes: usize = rows.map(|(key, value)| key.len() + value.len()).sum();
    for (options, reads) in [("", 6), ("samples 0", 201)] {
        let arguments = split(&format!("memory usage list {options}"));
        let reply = server.work(|context| object::usage(context, &arguments));
        assert_eq!((reply, server.cost.0), (Reply::count(bytes), reads));
    }
}

#[test]
fn renamed_hash_schedules_the_sweep_of_its_fields() {
    let mut server = Server::new();
    server.run("hset a f 1 g 2");
    server.run("hpexpire a 50 fields 1 f");
    server.run("rename a b");
    let due = Deadline::Date(server.environment.clock + 50);
    assert!(server.store.rows.contains_key(&expiry_key(due, 0, b"b")));
}

/// The events are those of Redis 8.8.
#[test]
fn a_deadline_in_the_past_sends_the_events_of_redis() {
    for case in [
        "del k; set k w pxat 1; ",
        "set k v; set k w exat 1 get; del",
        "set k v; set k w pxat 1 nx; ",
        "set k v; getex k pxat 1; del",
        "set k v; expire k 0; del",
        "set k v; pexpire k -5; del",
        "set k v; expireat k 1; del",
        "del k; msetex 1 k w pxat 1; new set expire expired",
        "hset k f v g v; hexpire k 0 fields 1 f; hdel",
        "hset k f v; hgetex k pxat 1 fields 1 f; hdel del",
        "del k; hsetex k pxat 1 fields 1 f w; new hset hdel del",
        "hset k f v; hsetex k pxat 1 fields 1 z w; hset hdel",
        "hset k f v; hsetex k ex 0 fields 1 f w; hset hdel del",
    ] {
        let parts: Vec<_> = case.split("; ").collect();
        let mut server = Server::new();
        server.notify(b"KAn");
        server.run(parts[0]);
        let events = server.messages(parts[1]).join(&b' ');
        assert_eq!(String::from_utf8_lossy(&events), parts[2], "{case}");
        server.assert_no_orphans();
    }
}

#[test]
fn old_entries_keep_their_idle_times_and_events() {
    let mut server = Server::new();
    server.notify(b"KAn");
    server.run("set k v");
    server.check_start("object idletime k", "-ERR idle time is not tracked");
    server.check("object idletime none", "$-1");
    server.features = crate::EXACT_FEATURES - 1;
    server.check("object idletime k", ":0");
    assert_eq!(
        server.messages("set k w pxat 1"),
        ["set", "expire", "expired"]
    );
    assert_eq!(server.messages("hsetex k pxat 1 fields 1 f w"), [""; 0]);
}

#[test]
fn a_script_gets_no_access_frequency() {
    let mut server = Server::new();
    server.run("kelp.configure maxmemory-policy allkeys-lfu");
    server.run("set k v");
    let script = "eval \"return redis.pcall('object', 'freq', 'k')\" 0";
    server.check_start(script, "-ERR access frequency is known only");
    server.features = crate::EXACT_FEATURES - 1;
    server.check(script, ":0");
}
