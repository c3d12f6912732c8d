//! Collections in pages against the same ones in rows, and the conversion between them.

use std::assert_matches;

use bytes::Bytes;

use crate::layout::{owner_of, record_key};
use crate::testing::{
    Random, Server, assert_golden, first_with, last_without, numbered, sort_items, split,
};
use crate::{Reply, Rules, Value, inspect_collections};

const WORDS: &[(&str, &[&str])] = &[
    ("N", &["0|1|2|3|4|5|6|7|8|9"]),
    (
        "NAME",
        &["a|b|c|d|e|f|g|h|i|j|k|l|m|n|o|p|q|r|s|t|u|v|w|x|y|z|10|11|12|13|LONG|\"\""],
    ),
    ("TEXT", &["N|N|N|NAME|LARGE|\"\\xff\""]),
    ("PAIR", &["N NAME"]),
    ("FIELD", &["NAME TEXT"]),
    ("RANK", &["N|N|-1|-3|20|-20"]),
];

const TEMPLATES: &[&str] = &[
    "zadd z|y PAIR PAIR PAIR PAIR PAIR PAIR PAIR PAIR",
    "zadd|zincrby z PAIR",
    "zrem|zmscore z NAME NAME",
    "zrank|zrevrank z NAME",
    "zrange|zrevrange|zrangebyscore|zrevrangebyscore z RANK RANK withscores",
    "zrangebyscore z N +inf limit N 3",
    "zcount|zcount|zcount|zremrangebyrank|zremrangebyscore z N N",
    "zpopmin|zpopmax z |2",
    "zunion|zinter|zdiff 2 z y|s withscores",
    "hset h FIELD FIELD FIELD FIELD",
    "hdel|hmget h NAME NAME",
    "hincrby h NAME N",
    "hpexpire h 5|50|500 fields 2 NAME NAME",
    "hgetall|hlen h",
    "sadd s NAME NAME NAME NAME NAME",
    "srem|smismember s NAME NAME",
    "smembers|scard s",
    "hscan h 0 count 1000",
    "sscan s 0 count 1000",
    "zscan z 0 count 1000",
    "copy z|h|s copy replace",
    "dump copy",
];

fn old_server(inline_count_max: usize) -> Server {
    let mut server = Server::without_pages();
    server.environment.inline_count_max = inline_count_max;
    server
}

fn due(server: &Server) -> Vec<Bytes> {
    let found = inspect_collections(&server.store, Bytes::new(), 0, 100).unwrap();
    [found.detached, found.unconverted].concat()
}

/// Does what the leader does, and returns the number of steps.
fn maintain_all(server: &mut Server) -> usize {
    let (mut prefixes, mut step_count) = (due(server), 0);
    while !prefixes.is_empty() {
        let outcome = server.call([split("kelp.maintain"), prefixes.clone()].concat());
        assert!(outcome.events.is_empty() && !outcome.has_changed_data);
        let Reply::Integer(finished) = outcome.reply else {
            panic!("{:?}", outcome.reply);
        };
        prefixes.drain(..usize::try_from(finished).unwrap());
        step_count += 1;
    }
    assert_eq!(due(server), [""; 0]);
    step_count
}

/// The rows of `key` in each of the tables 1 (members), 2 to 4 (an index) and 10 (pages).
fn row_counts(server: &Server, key: &str) -> [usize; 3] {
    let rows = server.store.rows.keys();
    let own = rows.filter(|row| owner_of(row).is_some_and(|owner| owner.1 == key));
    let tables: Vec<_> = own.filter_map(|row| row.get(key.len() + 12)).collect();
    [1..=1, 2..=4, 10..=10].map(|range| {
        tables
            .iter()
            .filter(|table| range.contains(**table))
            .count()
    })
}

fn add_numbers(server: &mut Server, command: &str, words: &str, numbers: std::ops::Range<usize>) {
    server.check_start(
        &format!("{command} {}", numbered(words, numbers).join(" ")),
        ":",
    );
}

#[test]
fn replies_are_the_same_in_rows_in_pages_and_during_the_conversion() {
    let (long, large) = ("n".repeat(5_000), "v".repeat(300));
    let mut mixed_count = 0;
    for seed in 0..20 {
        let (mut rows, mut pages) = (old_server(3), old_server(3));
        for (at, line) in Random::new(seed)
            .lines(400, TEMPLATES, WORDS)
            .iter()
            .enumerate()
        {
            let line = line.replace("LONG", &long).replace("LARGE", &large);
            if at == 10 * usize::try_from(seed).unwrap() {
                // Enough for the conversion to take several writes.
                for server in [&mut rows, &mut pages] {
                    add_numbers(server, "zadd z", "9 m#", 0..60);
                    add_numbers(server, "hset h", "m# #", 0..60);
                    add_numbers(server, "sadd s", "m#", 0..60);
                }
                pages.features = first_with(Rules::has_pages);
            }
            if at == 300 {
                maintain_all(&mut pages);
            }
            rows.pass_millis(1);
            pages.pass_millis(1);
            assert_eq!(
                pages.outcome(&line).reply,
                rows.outcome(&line).reply,
                "{seed}, {at}: {line:.200}"
            );
            mixed_count += usize::from(matches!(row_counts(&pages, "z"), [_, (1..), (1..)]));
        }
        pages.assert_no_orphans();
        for line in [
            "zpopmin z 200",
            "zremrangebyrank y 0 -1",
            "spop s 200",
            "del h copy",
        ] {
            pages.outcome(line);
        }
        assert!(pages.store.rows.keys().all(|row| owner_of(row).is_none()));
    }
    assert!(mixed_count > 20, "{mixed_count}");
}

#[test]
fn the_leader_converts_in_steps_that_no_client_notices() {
    let mut server = old_server(128);
    add_numbers(&mut server, "zadd z", "# m#", 0..5_000);
    add_numbers(&mut server, "hset h", "f# #", 0..3_000);
    add_numbers(&mut server, "sadd s", "m#", 0..200);
    let reads = [
        "zrange z 0 -1 withscores",
        "zrank z m4000",
        "hgetall h",
        "smembers s",
    ];
    let revision = |server: &Server| {
        Value::decode(server.store.rows[&record_key(0, b"z")].clone())
            .unwrap()
            .revision
    };
    let before = (reads.map(|line| server.run(line)), revision(&server));
    let command = [split("kelp.maintain"), due(&server)].concat();
    assert_matches!(server.call(command.clone()).reply, Reply::Error(_));
    server.features = first_with(Rules::has_pages);
    // The walk also passes the segments of a string.
    server.run("setbit bits 10000000 1");
    for finished in [0, 2, 2, 2, 3] {
        assert_eq!(server.call(command.clone()).reply, Reply::Integer(finished));
        assert!(server.cost.1 <= 2_200, "{:?}", server.cost);
        assert_eq!(
            (reads.map(|line| server.run(line)), revision(&server)),
            before
        );
    }
    assert_matches!(row_counts(&server, "z"), [5_000, 0, 80..100]);
    assert_matches!(row_counts(&server, "h"), [0, 0, 50..70]);
    assert_eq!(maintain_all(&mut server), 0);
}

#[test]
fn writes_alone_convert_a_collection() {
    let mut server = old_server(128);
    add_numbers(&mut server, "zadd z", "# m#", 0..320);
    add_numbers(&mut server, "hset h", "f# #", 0..320);
    server.features = first_with(Rules::has_pages);
    server.run_each("zincrby z 1 m#", 0..20);
    server.run_each("hincrby h f# 1", 0..20);
    assert_eq!(due(&server), [""; 0]);
}

#[test]
fn a_set_moves_to_rows_when_it_outgrows_pages_and_back_when_it_shrinks() {
    // Pages hold up to 512 members here.
    let mut server = Server::with_inline_count_max(1);
    server.features = last_without(Rules::has_large_set_trees);
    let mut reference = old_server(1);
    let mut change = |server: &mut Server, command, numbers: std::ops::Range<usize>| {
        add_numbers(server, command, "m#", numbers.clone());
        add_numbers(&mut reference, command, "m#", numbers);
        assert_eq!(server.run("smembers s"), reference.run("smembers s"));
        assert_eq!(
            server.run("sscan s 2000000000"),
            reference.run("sscan s 2000000000")
        );
        row_counts(server, "s")
    };
    assert_matches!(change(&mut server, "sadd s", 0..512), [0, 0, (1..)]);
    assert_matches!(change(&mut server, "sadd s", 512..540), [(1..), 0, (1..)]);
    assert_eq!(change(&mut server, "sadd s", 540..700), [700, 0, 0]);
    assert_eq!(change(&mut server, "srem s", 449..700), [449, 0, 0]);
    assert_matches!(change(&mut server, "srem s", 448..449), [432, 0, (1..)]);
    maintain_all(&mut server);
    assert_matches!(change(&mut server, "srem s", 447..448), [0, 0, (1..)]);
}

#[test]
fn one_command_creates_a_collection_beyond_the_limit_of_pages_as_cheaply_as_rows() {
    for (command, words) in [("sadd k", "m#"), ("hset k", "f# v")] {
        // Pages hold up to 512 members here.
        let line = format!("{command} {}", numbered(words, 0..1_000).join(" "));
        let (mut rows, mut pages) = (old_server(1), old_server(1));
        pages.features = first_with(Rules::has_pages);
        assert_eq!(pages.outcome(&line).work, rows.outcome(&line).work);
        assert_eq!(pages.store, rows.store);
    }
}

#[test]
fn a_large_removal_costs_little_and_its_rows_go_later() {
    let mut server = Server::new();
    add_numbers(&mut server, "zadd z", "# m#", 0..15_000);
    server.check("zremrangebyscore z 2500 (12500", ":10000");
    assert!(
        server.cost.0 < 250 && server.cost.1 < 130,
        "{:?}",
        server.cost
    );
    server.check_lines(
        "zadd z 6000 m6000 1 m6001 => :2
         zrem z m6002 => :0
         zmscore z m6000 m6001 m6002 => *3 $4 6000 $1 1 $-1
         zcard z => :5002
         zrank z m12500 => :2502
         zintercard 2 z z => :5002",
    );
    let contents = |server: &mut Server| {
        let mut sample = server.outcome("zrandmember z 6000").reply;
        sort_items(&mut sample, 1);
        server.check_start("kelp.stage \"\" zunionstore u 1 z", "*1");
        let Reply::Array(page) = server.outcome("zscan z 0 count 20000").reply else {
            panic!("not a page");
        };
        (sample, page, server.run("zrange z 0 -1 withscores"))
    };
    let (mut emptied, before) = (server.clone(), contents(&mut server));
    assert_eq!(maintain_all(&mut server), 5);
    assert_eq!(contents(&mut server), before);
    assert_eq!(row_counts(&server, "z")[0], 5_002);
    emptied.outcome("zpopmin z 5001");
    emptied.outcome("zpopmin z");
    assert!(emptied.store.rows.is_empty());
}

#[test]
fn a_staged_copy_converts_first_and_notices_a_conversion_between_its_steps() {
    let finish = |server: &mut Server, mut state: Bytes| loop {
        if let Some(last) = server.stage(&mut state, "copy z c") {
            break last;
        }
    };
    let mut server = old_server(128);
    add_numbers(&mut server, "zadd z", "# m#", 0..6_000);
    let mut state = Bytes::new();
    assert_eq!(server.stage(&mut state, "copy z c"), None);
    server.features = first_with(Rules::has_pages);
    let mut undisturbed = server.clone();
    maintain_all(&mut server);
    assert_matches!(
        finish(&mut server, state),
        Reply::Error(text) if text.starts_with(b"TRYAGAIN")
    );
    assert_eq!(finish(&mut undisturbed, Bytes::new()), Reply::Integer(1));
    assert_eq!(due(&undisturbed), [""; 0]);
    assert_eq!(
        undisturbed.run("zrange c 0 -1"),
        server.run("zrange z 0 -1")
    );
}

#[test]
fn commands_on_pages_read_and_write_few_rows() {
    let mut server = Server::new();
    add_numbers(&mut server, "zadd z", "# m#", 0..20_000);
    add_numbers(&mut server, "hset h", "f# #", 0..200);
    for (line, reply, cost) in [
        ("zrank z m10000", ":10000", (4, 0)),
        ("zcount z 5000 (15000", ":10000", (5, 0)),
        ("zrange z 10000 10001", "*2 $6 m10000 $6 m10001", (3, 0)),
        ("zadd z 10000 m10001", ":0", (4, 4)),
        ("zpopmin z", "*2 $2 m0 $1 0", (5, 4)),
        ("hget h f7", "$1 7", (2, 0)),
        ("hset h f7 8", ":0", (3, 2)),
    ] {
        server.check(line, reply);
        assert_eq!(server.cost, cost, "{line}");
    }
    server.run_each("hset h g# 1", 0..2_000);
    server.run_each("hdel h g#", 0..2_000);
    server.outcome("hgetall h");
    assert!(server.cost.0 <= 20, "{:?}", server.cost);
}

#[test]
fn stored_rows_match_the_golden_file() {
    let mut server = old_server(2);
    add_numbers(&mut server, "zadd converting", "# #", 0..20);
    server.features = first_with(Rules::has_pages);
    server.run("zadd converting 0 a");
    server.run("zadd sorted -inf a 1 b 2 c 3 d 1e9 e");
    server.run(&format!("hset hash a 1 b 2 c {}", "v".repeat(256)));
    server.run("sadd set a b c d e f");
    let rows = server.store.rows.iter();
    let rows: Vec<_> = rows
        .map(|(key, value)| format!("{key:x}={value:x}\n"))
        .collect();
    assert_golden("testdata/paged_rows.txt", &rows.concat());
}
