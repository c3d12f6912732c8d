//! Lists against recorded replies, a vector, and their documented costs and format.

use std::time::Duration;

use super::sequence::FIRST_POSITION;
use super::*;
use crate::testing::{Random, Server, assert_as_recorded, last_without, split};
use crate::{Deadline, Event, Kind, Rules};

static KEY: Bytes = Bytes::from_static(b"k");

/// The list of the numbers below `count`. Only the rows near the ends and the middle are stored.
fn numbers(count: u64) -> Server {
    let mut server = Server::new();
    server.prepare(|context| {
        let mut list = List::open(context, &KEY)?;
        let items = (0..count.min(200)).map(|index| index.to_string().into());
        list.push(context, End::Tail, items)?;
        if count > 200 {
            (list.collection.count, list.positions.end) = (count, FIRST_POSITION + count);
            for index in (count - 200..count).chain(count / 2..count / 2 + 9) {
                list.set(context, index, index.to_string().into())?;
            }
        }
        list.save(context, "rpush")
    });
    server
}

#[test]
fn replies_equal_those_of_redis() {
    let templates = [
        "lpush|RPUSH|LPUSHX|rpushx K V V| V| V|",
        "LPUSH|rpush K V V V V V V",
        "lpop|RPOP K N|| ||||||||1",
        "llen K",
        "lindex K N",
        "lset K N V",
        "lrange K 0 -1",
        "lrange|lrange|lrange|ltrim K N N",
        "ltrim K 0|1|2 -1|-2|-3",
        "lrem K N V",
        "linsert K before|AFTER|before|after|x V V",
        "lpos K V O| O| O|",
        "lmove K K E E",
        "rpoplpush K K",
        "lmpop 2|2|2|N K K E C",
    ];
    let extremes = "x|1.5|9223372036854775807|-9223372036854775807|100|-100";
    let words: &[(&str, &[&str])] = &[
        ("K", &["a|b|c"]),
        ("V", &["p|q|r|s|1|01|\"\""]),
        ("N", &["0|1|2|3|7", "0|1|2|5", "-1|-2|-3|-9", extremes]),
        ("E", &["left|RIGHT", "LEFT|right|left|right|up"]),
        (
            "O",
            &[
                "rank|COUNT|maxlen N",
                "rank|count 1|2|-1|0|-9223372036854775808|",
            ],
        ),
        ("C", &["", "", "count N", "count|x 0|1| |count"]),
        ("T", &["0|0.5|1|1|-1|x|1e300"]),
    ];
    let mut random = Random::new(1);
    let mut lines = random.lines(3_000, &templates, words);
    // Redis overflows on the largest number of keys, and cuts the index of LSET to 32 bits.
    lines.retain(|line| !line.starts_with("lmpop 9"));
    lines.retain(|line| !(line.starts_with("lset") && line.contains("922")));
    let blocking = [
        "blpop|BRPOP none| K| a T",
        "blmove a K E E T",
        "brpoplpush a K T",
        "blmpop T 2|2|0|3 none|K a E C",
    ];
    for line in random.lines(200, &blocking, words) {
        lines.extend(random.lines(1, &["rpush a V"], words));
        lines.push(line);
    }
    assert_as_recorded("list", &lines, |_, _| {});
}

#[test]
fn long_list_with_holes_agrees_with_a_vector() {
    agrees_with_a_vector(Server::at(last_without(Rules::has_list_pages)), 300);
}

#[test]
fn list_that_enters_and_leaves_pages_agrees_with_a_vector() {
    // Its pages hold 3,071 elements.
    let changes = agrees_with_a_vector(Server::with_inline_count_max(3), 80);
    assert!(
        changes >= 3,
        "it enters pages, leaves them and enters again"
    );
}

fn is_paged(server: &mut Server) -> bool {
    server.work(|context| Ok(Reply::count(List::open(context, &KEY)?.is_paged())))
        == Reply::Integer(1)
}

/// Returns how often the layout has changed.
fn agrees_with_a_vector(mut server: Server, step_count: usize) -> usize {
    let (mut random, mut model, mut changes) = (Random::new(2), Vec::<Bytes>::new(), 0);
    for step in 0..step_count {
        while model.len() < 2_500 {
            let (end, value) = (random.pick(&[End::Head, End::Tail]), random.below(400));
            let spread = random.pick(&[1, 30, 400]);
            let items: Vec<Bytes> = (0..random.below(1_300) + 9)
                .map(|_| (value + random.below(spread)).to_string().into())
                .collect();
            server.call([vec![end.push_event().into(), KEY.clone()], items.clone()].concat());
            match end {
                End::Head => drop(model.splice(..0, items.into_iter().rev())),
                End::Tail => model.extend(items),
            }
        }
        let (value, count) = (random.pick(&model), random.pick(&[1, 2, 40, 1_100]));
        let text = value.escape_ascii();
        let line = match random.below(8) {
            0 => {
                model = model[count..model.len() - count].to_vec();
                format!("ltrim k {count} -{}", count + 1)
            }
            1 => {
                model.truncate(model.len() - count);
                format!("rpop k {count}")
            }
            2..5 => {
                model.retain(|item| *item != value);
                format!("lrem k 0 {text}")
            }
            _ => {
                let pivot = model.iter().position(|item| *item == value).unwrap();
                model.insert(pivot + 1, format!("n{step}").into());
                format!("linsert k after {text} n{step}")
            }
        };
        server.run(&line);
        changes += usize::from(is_paged(&mut server) == (changes % 2 == 0));
        for length in [1, 2, 5, if step % 10 == 0 { 9_000 } else { 50 }] {
            let start = random.below(model.len() + 1).saturating_sub(length);
            let found = server.outcome(&format!("lrange k {start} {}", start + length - 1));
            assert!(
                found.reply == Reply::bulks(model[start..].iter().take(length).cloned()),
                "step {step}: {line}"
            );
        }
    }
    server.run("ltrim k 1 0");
    assert!(server.store.rows.is_empty());
    changes
}

#[test]
fn writes_in_the_middle_read_pages_and_move_no_element() {
    let mut server = Server::filled("rpush k", "#", 10_000);
    server.check("linsert k before 127 x", ":10001");
    assert!(!is_paged(&mut server));
    server.check("linsert k before 5000 x", ":10002");
    server.check_lines("rename k other => +OK\nrename other k => +OK");
    for (line, reply) in [
        ("linsert k after 6000 y", ":10003"),
        ("lpos k y rank -1", ":6003"),
        ("lrem k 0 x", ":2"),
    ] {
        server.check(line, reply);
        assert!(
            server.cost.0 < 100 && server.cost.1 < 8,
            "{line}: {:?}",
            server.cost
        );
    }
}

#[test]
fn a_long_element_moves_a_list_back_to_rows() {
    for (command, index, count) in [
        ("lset k 7", 7, 300),
        ("lpush k", 0, 301),
        ("linsert k after 200", 201, 301),
    ] {
        for bytes in [4_096, 4_097] {
            let (mut server, long) = (Server::filled("rpush k", "#", 301), "x".repeat(bytes));
            server.check("lrem k 1 300", ":1");
            server.call_with(command, long.clone());
            assert_eq!(is_paged(&mut server), bytes == 4_096);
            assert_eq!(server.bulk(&format!("lindex k {index}")), long);
            assert_eq!(server.bulk("lindex k -1"), "299");
            server.check_start("lpop k 999", &format!("*{count} "));
            assert!(server.store.rows.is_empty());
        }
    }
}

#[test]
fn pages_have_the_documented_format() {
    let mut server = Server::with_inline_count_max(1);
    server.run("rpush k a bb c");
    server.run("lrem k 1 c");
    let header = b"\x02\x02\0\x18\x80\0\0\0\0\0\0\0\x80\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x02";
    let pages = b"\0\0\x02\0\0\0\0\x02\0\x03\0\x07\0\0a\0\0bb";
    let rows: Vec<_> = server.store.rows.values().map(|row| &row[18..]).collect();
    assert_eq!(rows, [[&header[..], pages].concat()]);
}

#[test]
fn costs_do_not_grow_with_the_length() {
    let (mut small, mut large) = (numbers(100), numbers(10_000_000));
    for (line, cost) in [
        ("lpush k x", (1, 2)),
        ("lpop k", (2, 2)),
        ("rpop k 3", (4, 4)),
        ("llen k", (1, 0)),
        ("lindex k 5000000", (2, 0)),
        ("lset k -2 x", (1, 2)),
        ("lrange k 0 9", (11, 0)),
        ("linsert k before 2 x", (6, 4)),
        ("lrem k 1 9", (12, 3)),
        ("lindex k 20", (4, 0)),
        ("rpop k", (3, 2)),
        ("linsert k after 8 x", (16, 3)),
        ("ltrim k 0 -1", (1, 0)),
        ("lpop k 0", (1, 0)),
        ("ltrim k 0 9", (1, 2)),
    ] {
        small.run(line);
        large.run(line);
        assert_eq!(small.cost, (1, cost.1.min(1)), "{line}");
        assert_eq!(large.cost, cost, "{line}");
    }
}

#[test]
fn reading_too_many_elements_fails_before_the_first() {
    let mut server = numbers(10_000_000);
    for line in ["lrange k 0 -1", "rpop k 9999999"] {
        assert!(server.outcome(line).is_over_budget);
        assert_eq!(server.cost, (1, 0));
    }
}

#[test]
fn element_that_stays_does_not_accumulate_holes() {
    let mut server = Server::with_inline_count_max(0);
    server.run("lpush k stays 0");
    for job in 1..=3_000 {
        server.run(&format!("lpush k {job}"));
        server.run(&format!("lrem k -1 {}", job - 1));
    }
    server.prepare(|context| {
        let list = List::open(context, &KEY)?;
        assert!(list.hole_count() < 1_024);
        assert_eq!(read_all(context, &list.collection)?, ["3000", "stays"]);
        Ok(())
    });
}

#[test]
fn blocking_commands_wait_for_their_sources() {
    for (line, keys) in [
        ("brpop a b 2", "a b"),
        ("blmpop 2 2 a b left", "a b"),
        ("blmove a b left left 2", "a"),
        ("brpoplpush a b 2", "a"),
    ] {
        let outcome = Server::new().outcome(line);
        assert_eq!(outcome.reply, Reply::NullArray);
        assert!(!outcome.needs_log);
        let blocked = outcome.blocked.unwrap();
        assert_eq!(blocked.keys, split(keys));
        assert_eq!(blocked.timeout, Some(Duration::from_secs(2)));
    }
}

#[test]
fn move_checks_the_type_first_keeps_the_deadline_and_notifies_in_order() {
    let mut server = Server::with_inline_count_max(0);
    let deadline = Some(Deadline::Date(1 << 50));
    server.notify(b"KA");
    server.prepare(|context| {
        context.set_string(b"text", None, b"x", None)?;
        let mut collection = Collection::replacing(context, &KEY, Kind::List)?;
        fill(context, &mut collection, vec![vec![0; 8_192].into()])?;
        assert_eq!(encoding(&collection), "quicklist");
        collection.deadline = deadline;
        collection.save(context, None)
    });
    server.check_start("rpoplpush k text", "-WRONGTYPE");
    for (line, expected) in [
        ("rpoplpush k k", "lpush rpop"),
        ("lmove k b left right", "rpush lpop del"),
    ] {
        let mut names = Vec::new();
        for event in server.outcome(line).events {
            match event {
                Event::Message { payload, .. } => names.push(payload),
                Event::Changed {
                    key,
                    value: Some(value),
                    ..
                } if key == KEY => assert_eq!(value.deadline, deadline),
                _ => {}
            }
        }
        assert_eq!(names, split(expected));
    }
}

#[test]
fn rows_have_the_documented_format() {
    let mut server = Server::with_inline_count_max(0);
    server.run("rpush k a bb c");
    server.run("lrem k 1 bb");
    let rows: Vec<_> = server.store.rows.iter().collect();
    assert_eq!(
        &rows[0].1[18..],
        b"\x02\x02\0\x18\x80\0\0\0\0\0\0\0\x80\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x02"
    );
    let holes = [&[2][..], &[0; 127]].concat();
    let expected: [(&[u8], &[u8]); 3] = [
        (b"\x03\x80\0\0\0\0\0\0\0", b"a"),
        (b"\x03\x80\0\0\0\0\0\0\x02", b"c"),
        (b"\x04\0\x20\0\0\0\0\0\0", &holes),
    ];
    let found = rows[1..].iter().map(|(key, row)| (&key[13..], &row[..]));
    assert!(found.eq(expected));
}
