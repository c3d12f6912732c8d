//! What recorded replies cannot show: costs, blocking, time, events and images.

mod idempotence;
mod idle;
mod recorded;

use std::time::Duration;

use bytes::Bytes;

use super::group::Group;
use super::record::Stream;
use super::*;
use crate::layout::{element_prefix, join};
use crate::testing::{Server, split};
use crate::{Event, Kind, Reply, StreamId, StreamImage};

static KEY: Bytes = Bytes::from_static(b"s");

/// The stream `s` with ids from 1 to `count`, and the group `g` with the consumer `c`.
fn server_with(count: usize) -> Server {
    let mut server = Server::new();
    server.run_each("xadd s # f v", 1..=count);
    server.run("xgroup create s g 0 mkstream");
    server.run("xgroup createconsumer s g c");
    server
}

fn cost(server: &mut Server, line: &str) -> (usize, usize) {
    assert!(!server.run(line).starts_with('-'), "{line}");
    server.cost
}

#[test]
fn costs_do_not_depend_on_the_length() {
    for length in [100, 10_000_000] {
        // Of the long stream, the store holds only the first rows.
        let mut server = server_with(100);
        server.prepare(|context| {
            let mut stream = Stream::open(context, &KEY)?.unwrap();
            stream.last_id = StreamId::new(length, 0);
            (stream.entries.count, stream.entries.ceiling) = (length, stream.last_id);
            stream.entries_added = length;
            stream.save(context, "xadd")
        });
        let expected = [
            ("xadd s * f v", (1, 2)),
            (&format!("xadd s maxlen ~ {length} * f v"), (1, 2)),
            ("xtrim s minid ~ 100", (1, 0)),
            ("xlen s", (1, 0)),
            ("xrange s 5 + count 10", (11, 0)),
            ("xread block 0 streams s $", (1, 0)),
            ("xreadgroup group g c count 1 streams s >", (5, 4)),
            ("xack s g 1", (5, 4)),
            ("xack s g 1", (2, 0)),
            ("xpending s g - + 10", (2, 0)),
            (&format!("xadd s maxlen {} * f v", length + 2), (3, 3)),
            ("xdel s 50", (2, 2)),
            ("xdel s 50", (2, 0)),
            ("xgroup destroy s g", (2, 3)),
            ("del s", (1, 2)),
        ];
        assert_eq!(
            expected.map(|(line, _)| (line, cost(&mut server, line))),
            expected
        );
        assert!(server.store.rows.is_empty());
    }
}

#[test]
fn approximate_trimming_is_one_range_delete_per_chunk() {
    for by_id in [false, true] {
        let mut server = server_with(300);
        for id in 301..=700 {
            let (trim, reads) = if by_id {
                (format!("minid ~ {}", id - 299), 201)
            } else {
                ("maxlen ~ 300".to_owned(), 102)
            };
            let expected = if id % 100 == 0 { (reads, 3) } else { (1, 2) };
            let line = format!("xadd s {trim} {id} f v");
            assert_eq!(cost(&mut server, &line), expected);
            server.check("xlen s", &format!(":{}", 300 + id % 100));
        }
    }
}

#[test]
fn approximate_trimming_has_a_default_limit() {
    let mut server = server_with(10_350);
    server.check("xtrim s maxlen ~ 0", ":10000");
    assert_eq!(cost(&mut server, "xtrim s maxlen 2"), (3, 2));
    server.check("xdel s 10348 10350", ":1");
    server.check("xtrim s minid ~ 10350", ":1");
}

#[test]
fn lower_bounds_follow_removals_in_any_order() {
    let mut server = server_with(9);
    server.run("xreadgroup group g c streams s >");
    for id in [3, 2, 1, 6, 4] {
        server.run(&format!("xack s g {id}"));
        server.run(&format!("xdel s {id}"));
    }
    server.prepare(|context| {
        let (stream, mut group) = Group::with_stream(context, &KEY, &"g".into(), "")?;
        let owned = group.consumer(context, &"c".into())?.pending.first;
        assert_eq!(
            [stream.entries.first, group.pending.first, owned],
            [StreamId::new(5, 0); 3]
        );
        Ok(())
    });
}

#[test]
fn automatic_ids_follow_the_clock_and_never_go_back() {
    let mut server = Server::new();
    server.check("xadd s * f v", "$15 1800000000000-0");
    server.environment.unix_offset = -5;
    server.check("xadd s * f v", "$15 1800000000000-1");
    server.pass_millis(7);
    server.check("xadd s * f v", "$15 1800000000002-0");
    server.run(&format!("xsetid s 1900000000000-{}", u64::MAX));
    server.check("xadd s * f v", "$15 1900000000001-0");
}

#[test]
fn blocked_read_is_retried_after_the_ids_that_it_saw() {
    let outcome = server_with(3).outcome("xread block 50 streams s $ $ $");
    assert!(!outcome.needs_log);
    let blocked = outcome.blocked.unwrap();
    let retry = split("xread block 50 streams s $ 3-0 0-0");
    assert_eq!((blocked.retry, blocked.keys), (Some(retry), split("s $")));
    assert_eq!(blocked.timeout, Some(Duration::from_millis(50)));
    assert!(!blocked.wakes_on_removal);
}

#[test]
fn waiting_consumer_writes_once_a_second_and_wakes_no_reader() {
    let mut server = server_with(0);
    for (millis, needs_log) in [(0, true), (1, false), (999, false), (1, true), (500, false)] {
        server.pass_millis(millis);
        let outcome = server.outcome("xreadgroup group g new block 0 streams s >");
        assert_eq!((outcome.needs_log, outcome.events), (needs_log, Vec::new()));
        let blocked = outcome.blocked.unwrap();
        assert_eq!((blocked.wakes_on_removal, blocked.timeout), (true, None));
    }
    let without_block = server.outcome("xreadgroup group g new streams s >");
    assert!(without_block.needs_log);
}

#[test]
fn moving_or_destroying_a_group_wakes_readers() {
    let mut server = server_with(3);
    server.run("xreadgroup group g c streams s >");
    for line in ["xgroup setid s g 0", "xgroup destroy s g"] {
        let events = server.outcome(line).events;
        assert!(matches!(events[..], [Event::Changed { .. }]));
    }
    assert_eq!(server.store.rows.len(), 4);
}

#[test]
fn keys_are_found_after_a_group_named_streams() {
    let arguments = split("xreadgroup group streams streams noack count 1 streams a b > >");
    assert_eq!(
        table::resolve(&arguments).unwrap().keys_of(&arguments),
        ["a", "b"]
    );
}

#[test]
fn image_keeps_everything_and_an_inconsistent_one_changes_nothing() {
    let (mut server, long) = (server_with(5), "n".repeat(5_000));
    server.run(&format!("xgroup create s {long} 1 entriesread 1"));
    server.run(&format!("xreadgroup group {long} {long} streams s >"));
    server.check(&format!("xack s {long} 3"), ":1");
    server.run("xreadgroup group g c count 3 streams s >");
    server.run("xdel s 2 5");
    server.pass_millis(9);
    let mut image = StreamImage::default();
    server.prepare(|context| {
        let collection = Collection::open(context, &KEY, Kind::Stream)?.unwrap();
        image = read_all(context, &collection)?;
        Ok(())
    });
    let changes: [fn(&mut StreamImage); 7] = [
        |_| {},
        |image| image.entries.swap(0, 1),
        |image| image.entries[1].1.truncate(1),
        |image| image.last_id.millis = 3,
        |image| image.groups.extend_from_within(..1),
        |image| image.groups[0].consumers.extend_from_within(..),
        |image| image.groups[0].consumers[0].pending.extend_from_within(..1),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut image = image.clone();
        change(&mut image);
        let reply = server.work(|context| {
            let mut copy = Collection::replacing(context, &"t".into(), Kind::Stream)?;
            fill(context, &mut copy, image)?;
            copy.save(context, None).map(|()| Reply::ok())
        });
        assert_eq!(reply == Reply::ok(), index == 0);
        assert_eq!(
            server.run("xinfo stream t full"),
            server.run("xinfo stream s full")
        );
    }
    server.assert_no_orphans();
}

#[test]
fn rows_have_the_documented_layout() {
    let mut server = Server::new();
    (server.environment.clock, server.environment.asked_at) = (99, 99);
    for line in [
        "xadd s 5-6 f v",
        "xgroup create s g 0",
        "xreadgroup group g c streams s >",
    ] {
        server.run(line);
    }
    let id = [5_u64, 6].map(u64::to_be_bytes).concat();
    let expected: [(&[u8], &[u8], &[u8]); 5] = [
        (&[6], &id, b"\x01f\x01v"),
        (&[7], b"g", &[1, 1, 5, 6, 5, 6, 5, 6, 1, 1, 1, 1]),
        (&[8, 1, 1], b"c", &[1, 1, 5, 6, 5, 6, 99, 1, 99]),
        (&[8, 1, 2], &id, &[99, 1, b'c']),
        (&[8, 1, 3, 1], &id, &[]),
    ];
    let (_, record) = server.store.rows.pop_first().unwrap();
    assert!(record.ends_with(&[15, 1, 5, 6, 5, 6, 5, 6, 0, 0, 5, 6, 0, 1, 1, 1]));
    let prefix = element_prefix(0, &KEY, 2);
    let rows = expected.map(|(table, rest, value)| (join(&[&prefix, table, rest]), join(&[value])));
    assert_eq!(server.store.rows, rows.into());
}

#[test]
fn only_changes_send_notifications() {
    let mut server = server_with(3);
    server.notify(b"Kt");
    let cases: [(&str, &[&str]); 12] = [
        ("xadd s maxlen 3 4 f v", &["xadd", "xtrim"]),
        ("xtrim s maxlen 3", &[]),
        ("xtrim s maxlen 2", &["xtrim"]),
        ("xdel s 3", &["xdel"]),
        ("xsetid s 9", &["xsetid"]),
        ("xgroup create s h $", &["xgroup-create"]),
        ("xgroup setid s h 0", &["xgroup-setid"]),
        (
            "xreadgroup group h c streams s >",
            &["xgroup-createconsumer"],
        ),
        ("xclaim s h d 0 4", &["xgroup-createconsumer"]),
        ("xautoclaim s h c 0 0", &[]),
        ("xgroup delconsumer s h c", &["xgroup-delconsumer"]),
        ("xgroup destroy s h", &["xgroup-destroy"]),
    ];
    for (line, expected) in cases {
        assert_eq!(server.messages(line), expected, "{line}");
    }
}

#[test]
fn released_entries_survive_a_dump_and_leave_with_their_group() {
    let mut server = Server::new();
    for line in ["xadd k 1 f v", "xadd k 2 f v", "xgroup create k g 0"] {
        server.run(line);
    }
    server.check("xnack k g fail ids 2 1 2 retrycount 3 force", ":2");
    let payload = server.bulk("dump k");
    server.call_with("restore copy 0", payload);
    let claimed = server.run("xautoclaim copy g c 100000 0 justid");
    assert_eq!(claimed, "*3 $3 0-0 *2 $3 1-0 $3 2-0 *0");
    server.run("del copy");
    server.run("xgroup destroy k g");
    assert_eq!(server.store.rows.len(), 3);
}

#[test]
fn ids_of_any_length_are_written_in_full() {
    for (millis, sequence) in [(0, 0), (9, 10), (u64::MAX, 0), (u64::MAX, u64::MAX)] {
        let text = StreamId::new(millis, sequence).text();
        assert_eq!(text, format!("{millis}-{sequence}"));
    }
}

#[test]
fn xclaim_restores_released_ids_and_the_times_of_consumers_from_feature_version_23() {
    let mut server = Server::new();
    server.run_each("xadd s # f v", 1..=2);
    server.check_lines("xgroup create s g 0 => +OK\nxdel s 1 => :1");
    let release = "xclaim s g c 0 1 2 3 retrycount 7 released";
    let times = "xclaim s g c 0 consumertimes 5 -1";
    server.features = crate::MIGRATION_FEATURES - 1;
    server.check(release, "-ERR Unrecognized XCLAIM option 'released'");
    server.check(times, "-ERR Unrecognized XCLAIM option 'consumertimes'");
    server.features = crate::MIGRATION_FEATURES;
    server.check(release, "*2 $3 1-0 $3 2-0");
    server.check("xinfo consumers s g", "*0");
    server.check(times, "*0");
    let payload = server.bulk("dump s");
    let consumer = [&b"\x01c"[..], &5_u64.to_le_bytes(), &[0xFF; 8]].concat();
    assert!(payload.windows(consumer.len()).any(|part| part == consumer));
    server.check("xack s g 1 2 3", ":2");
}

#[test]
fn xclaim_takes_the_ids_of_deleted_entries_from_feature_version_17() {
    let mut server = Server::new();
    server.run_each("xadd s # f v", 1..=2);
    server.check_lines("xgroup create s g 0 => +OK\nxdel s 1 => :1");
    let claim = "xclaim s g c 0 1 2 3 force deleted";
    server.features = 16;
    server.check(claim, "-ERR Unrecognized XCLAIM option 'deleted'");
    server.features = 17;
    server.check("xclaim s g c 0 1 force justid", "*0");
    server.check(claim, "*2 $3 1-0 $3 2-0");
    server.check("xack s g 1 2 3", ":2");
}
