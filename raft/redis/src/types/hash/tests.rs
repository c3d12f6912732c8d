//! Hashes against recorded replies, field expiry against a model, and the costs of point commands.

use std::collections::BTreeMap;

use super::*;
use crate::layout::expiry_key;
use crate::testing::{Random, Server, assert_as_recorded, first_with, last_without, sort_items};
use crate::{Deadline, Rules};

fn compare(name: &str, templates: &[&str]) {
    let long = "n".repeat(5_000);
    let words: [(&str, &[&str]); 5] = [
        ("K", &["a|b|a|b|a|b|text"]),
        ("F", &["a|b|c", "a|b|d", "e|1|\"\"", &long]),
        ("V", &["1|-7|0.1|2e3|x|\"\"|inf|9223372036854775807"]),
        ("NAMES", &["fields 1 F", "FIELDS 3 F F F"]),
        (
            "TIME",
            &[
                "exat 1|9000000000|9000000005",
                "pxat 9000000000001|-1|x",
                "ex|px 0|99999999999999",
                "",
            ],
        ),
    ];
    let lines = Random::new(2).lines(2_500, templates, &words);
    assert_as_recorded(name, &lines, |line, reply| {
        match (line.split(' ').next().unwrap(), reply) {
            ("hscan", Reply::Array(parts)) => sort_items(
                &mut parts[1],
                if line.ends_with("novalues") { 1 } else { 2 },
            ),
            ("hgetall", reply) => sort_items(reply, 2),
            ("hkeys" | "hvals" | "hrandfield", reply) => sort_items(reply, 1),
            _ => {}
        }
    });
}

#[test]
fn replies_equal_those_of_redis() {
    compare(
        "hash",
        &[
            "hset|hmset K F V F V|V|",
            "hset|hsetnx K F V",
            "hdel|hmget K F F| F|",
            "hget|hexists|hstrlen K F",
            "hlen|hgetall|hkeys|hvals|del K",
            "hincrby|hincrbyfloat K F V",
            "set text 1",
            "hrandfield K 0|99|x|9223372036854775807 withvalues|x|",
            "hrandfield none -1|",
            "hscan K 0 count 99|0 match *|[ab]|",
        ],
    );
}

/// Recorded from Redis 8, because 7.2 lacks these commands.
#[test]
fn field_clauses_equal_those_of_redis_8() {
    compare(
        "hash_ttl",
        &[
            "hset K F V F V F V",
            "hincrby K F 1",
            "hlen|hgetall|del K",
            "set text 1",
            "hscan K 0 count 99 novalues",
            "hexpireat K 1|9000000000|9000000005|-1|x nx|xx|gt|lt| NAMES",
            "hpexpireat K 9000000000001|70368744177663|70368744177664 gt|lt| NAMES",
            "hexpire|hpexpire K 0 xx| NAMES",
            "hexpiretime|hpexpiretime K NAMES",
            "hpersist|hgetdel K NAMES",
            "httl|hpttl|hpersist|hgetdel K fields|x 0|2|x F",
            "hgetex K TIME|TIME|persist persist||| NAMES",
            "hsetex K fnx|fxx|| TIME|TIME|keepttl fields 2|2|2|0|3 F V F V fxx|x||||",
        ],
    );
}

/// Advances the clock by a millisecond, and sweeps the key `h` if the expiry index asks for it.
fn tick(server: &mut Server) {
    server.pass_millis(1);
    let now = server.environment.clock;
    for deadline in [Deadline::Clock(now), Deadline::Date(now)] {
        let entry = expiry_key(deadline, 0, b"h");
        if server.store.rows.remove(&entry).is_some() {
            server.prepare(|context| context.sweep(b"h"));
        }
    }
}

fn expiring(count: usize) -> Server {
    expiring_in(Server::new(), count)
}

fn expiring_in(server: Server, count: usize) -> Server {
    server.fill(&format!("hsetex h px 1 fields {count}"), "# v", count)
}

#[test]
fn fields_expire_as_in_a_model() {
    for (inline_count_max, sweeps) in [(128, true), (128, false), (3, true), (3, false)] {
        let (mut server, mut random, mut model) = (Server::new(), Random::new(3), BTreeMap::new());
        server.environment.inline_count_max = inline_count_max;
        for now in 0..2_000 {
            model.retain(|_, date: &mut Option<usize>| date.is_none_or(|date| date > now));
            server.check("hlen h", &format!(":{}", model.len()));
            assert!(
                !sweeps || server.cost == (1, 0),
                "a sweep was not scheduled"
            );
            let (name, millis) = (random.below(8), random.below(12));
            let ttl = match model.get(&name) {
                Some(Some(date)) => format!("*1 :{}", date - now),
                Some(None) => "*1 :-1".into(),
                None => "*1 :-2".into(),
            };
            assert_eq!(server.run(&format!("hpttl h fields 1 {name}")), ttl);
            let (line, date) = match random.below(12) {
                0 => (format!("hset h {name} v"), None),
                1..4 => (format!("hdel h {name}"), Some(0)),
                _ => (
                    format!("hsetex h px {millis} fields 1 {name} v"),
                    Some(now + millis),
                ),
            };
            server.run(&line);
            model.insert(name, date);
            if sweeps {
                tick(&mut server);
            } else {
                server.pass_millis(1);
            }
        }
        server.assert_no_orphans();
    }
}

#[test]
fn a_sweep_is_bounded_and_continues() {
    for (server, steps, row_count) in [
        (Server::without_pages(), [2_002, 2_002, 1_001], 2),
        (Server::new(), [1_032, 1_035, 516], 1),
    ] {
        let mut server = expiring_in(server, 2_500);
        server.run("hset h kept v");
        let writes = steps.map(|_| {
            tick(&mut server);
            server.cost.1
        });
        assert_eq!((writes, server.store.rows.len()), (steps, row_count));
    }
}

#[test]
fn a_hash_whose_fields_have_all_expired_is_removed_at_once() {
    let mut server = expiring(2_500);
    tick(&mut server);
    assert_eq!(server.cost, (1, 2));
    assert!(server.store.rows.is_empty());
}

#[test]
fn a_read_view_hides_expired_fields_and_keeps_the_revision() {
    let mut server = expiring(200);
    server.run("hset h kept v");
    let written = server.environment.revision;
    server.environment.is_replicated = false;
    server.environment.asked_at += 1;
    assert!(server.outcome("hlen h").saw_overdue);
    server.environment.clock += 1;
    let outcome = server.outcome("hlen h");
    assert_eq!(outcome.reply, Reply::Integer(1));
    assert!(!outcome.needs_log);
    let revision = server.work(|context| Ok(Reply::count(context.lookup(b"h")?.unwrap().revision)));
    assert_eq!(revision, Reply::count(written));
}

/// A hash with the field `kept`, and with more expired ones than a request can remove.
fn with_backlog(server: Server) -> Server {
    let mut server = expiring_in(server, 2_500);
    server.run("hsetex h px 1000 fields 1 kept v");
    server.pass_millis(1);
    server.environment.work_max = 2 << 20;
    server
}

#[test]
fn many_expired_fields_are_hidden_and_do_not_block_the_others() {
    let script = "eval \"for n = 1, 500 do redis.call('hget', 'h', n) end return 1\" 0";
    let scan = "eval \"local at, n = 0, 0 repeat local page = redis.call('hscan', 'h', at, 'count', 900) \
        at, n = page[1], n + #page[2] until at == '0' return n\" 0";
    let backlog = with_backlog(Server::new());
    for (lines, expected) in [
        ("hmget h kept 7", "*2 $1 v $-1"),
        ("hlen h", ":1"),
        ("hgetall h", "*2 $4 kept $1 v"),
        ("hrandfield h 2", "*1 $4 kept"),
        ("hrandfield h -2", "*2 $4 kept $4 kept"),
        ("httl h fields 1 7", "*1 :-2"),
        ("hdel h 7", ":0"),
        ("hsetnx h 7 new", ":1"),
        ("hset h 7 new 8 new; hincrby h 9 1; hlen h", ":4"),
        ("hset h 7 new; hdel h kept; hkeys h", "*1 $1 7"),
        ("hdel h kept; exists h", ":0"),
        (script, ":1"),
        (scan, ":2"),
    ] {
        for is_replicated in [true, false] {
            let mut server = backlog.clone();
            server.environment.is_replicated = is_replicated;
            let last = lines
                .split("; ")
                .fold(String::new(), |_, line| server.run(line));
            assert_eq!(last, expected, "{lines}");
            server.assert_no_orphans();
        }
    }
}

#[test]
fn a_field_that_replaces_an_expired_one_outlives_the_sweep() {
    let mut server = with_backlog(Server::new());
    server.run("hset h 7 new");
    server.environment.work_max = crate::WORK_MAX;
    for _ in 0..3 {
        tick(&mut server);
    }
    server.check("hget h 7", "$3 new");
    assert_eq!((server.run("hlen h").as_str(), server.cost), (":2", (1, 0)));
}

#[test]
fn below_version_9_a_lookup_removes_all_expired_fields() {
    let mut server = with_backlog(Server::without_pages());
    server.features = last_without(Rules::purges_fields_in_steps);
    assert!(server.outcome("hget h kept").is_over_budget);
    server.environment.work_max = crate::WORK_MAX;
    server.run("hget h kept");
    assert!(server.cost.1 > 5_000);
}

/// The large collections have 200 of their rows, which include all that the commands read.
#[test]
fn point_commands_of_hashes_and_sets_have_constant_costs() {
    for (rows, count, cost) in [(100, 100, 1), (200, 10_000_000, 2)] {
        let mut server = Server::without_pages();
        server.run_each("hset h # 1", 0..rows);
        server.run_each("sadd s #", 0..rows);
        server.features = first_with(Rules::has_pages);
        server.prepare(|context| {
            for (key, kind) in [("h", Kind::Hash), ("s", Kind::Set)] {
                let mut collection = Collection::open_or_new(context, &key.into(), kind)?;
                collection.count = count;
                collection.save(context, None)?;
            }
            Ok(())
        });
        for (lines, expected) in [
            (
                "hset h x 1,hincrby h 1 1,hdel h 2,sadd s x,srem s 2",
                (cost, cost),
            ),
            (
                "hget h 1,hdel h 2,hsetnx h 1 1,sismember s 1,sadd s 1",
                (cost, 0),
            ),
            ("hexpire h 9 fields 1 1", (cost, 2 * cost)),
            ("hlen h,scard s", (1, 0)),
            ("del h,del s", (1, cost)),
        ] {
            for line in lines.split(',') {
                server.run(line);
                assert_eq!(server.cost, expected, "{line} with {count}");
            }
        }
    }
}
