//! XADD with IDMP: time, the bounds of its rows, and what keeps or drops them.

use super::*;
use crate::collection::Collection;

/// The settings, then the remembered producers and messages, then the two counters.
fn figures(server: &mut Server, key: &str) -> Vec<i64> {
    let Reply::Map(items) = server.outcome(&format!("xinfo stream {key}")).reply else {
        panic!("{key} is no stream");
    };
    let figures = items.chunks(2).filter_map(|pair| match pair {
        [Reply::Bulk(name), Reply::Integer(count)]
            if [b"idmp", b"pids", b"iids"]
                .iter()
                .any(|start| name.starts_with(*start)) =>
        {
            Some(*count)
        }
        _ => None,
    });
    figures.collect()
}

#[test]
fn a_message_is_remembered_for_the_duration() {
    let mut server = server_with(1);
    assert_eq!(figures(&mut server, "s"), []);
    server.check("xcfgset s idmp-duration 10 idmp-maxsize 3", "+OK");
    let first = server.run("xadd s idmp p 1 * f v");
    server.run("xadd s idmp q 1 * f v");
    server.pass_millis(9_999);
    server.check("xadd s idmp p 1 maxlen 0 * f other", &first);
    server.run("xadd s idmp p 2 * f v");
    assert_eq!(figures(&mut server, "s"), [10, 3, 2, 3, 3, 1]);
    server.pass_millis(1);
    assert_eq!(figures(&mut server, "s"), [10, 3, 1, 1, 3, 1]);
    let again = server.run("xadd s idmp p 1 * f v");
    assert_ne!(again, first);
    // This takes the slot of the expired message, which has the same id.
    server.run("xadd s idmp p 3 * f v");
    server.check("xadd s idmp p 1 * f v", &again);
    assert_eq!(figures(&mut server, "s"), [10, 3, 1, 3, 5, 2]);
}

#[test]
fn the_rows_do_not_grow_with_messages_or_past_producers() {
    let mut server = Server::new();
    server.run_each("xadd s maxlen 0 idmp p # * f v", 0..1_000);
    assert_eq!(server.store.rows.len(), 3 + 2 * 100);
    for producer in 0..2_000 {
        server.pass_millis(1_000);
        server.run(&format!("xadd s maxlen 0 idmp {producer} 1 * f v"));
    }
    assert_eq!(figures(&mut server, "s")[2..4], [100, 100]);
    let row_count = server.store.rows.len();
    assert!(row_count < 2 * 3 * 100, "{row_count}");
    server.run("xcfgset s idmp-maxsize 5");
    assert_eq!(server.store.rows.len(), 2);
    server.run("del s");
    assert!(server.store.rows.is_empty());
}

#[test]
fn messages_follow_their_key_and_its_dump() {
    let mut server = Server::new();
    let first = server.run("xadd s idmpauto p * f 1 g 2");
    server.check_lines("copy s t => :1\nrename t u => +OK");
    server.check("xadd u idmpauto p * g 2 f 1", &first);
    server.pass_millis(60_000);
    let second = server.run("xadd u idmp q 1 maxlen 0 * f 2");
    let payload = server.bulk("dump u");
    assert_eq!(
        server.call_with("restore v 0", payload.clone()).reply,
        Reply::ok()
    );
    assert_eq!(server.bulk("dump v"), payload);
    server.check("xadd v idmpauto p * f 1 g 2", &first);
    // The messages of a copy keep their age.
    server.pass_millis(40_000);
    assert_eq!(server.call_with("restore w 0", payload).reply, Reply::ok());
    for key in ["v", "w"] {
        server.check(&format!("xadd {key} idmp q 1 * f 2"), &second);
        assert_ne!(
            server.run(&format!("xadd {key} idmpauto p * f 1 g 2")),
            first
        );
    }
    server.assert_no_orphans();
}

#[test]
fn a_dump_has_the_limits() {
    let mut server = server_with(1);
    server.check("xcfgset s idmp-duration 10 idmp-maxsize 3", "+OK");
    let payload = server.bulk("dump s");
    assert_eq!(server.call_with("restore t 0", payload).reply, Reply::ok());
    assert_eq!(figures(&mut server, "t"), [10, 3, 0, 0, 0, 0]);
}

#[test]
fn a_retry_notifies_nobody_but_restarts_a_staged_copy() {
    let mut server = Server::new();
    server.run("xadd s idmp p 1 * f v");
    server.notify(b"KA");
    let unchanged_since = |server: &mut Server| {
        server.work(|context| {
            let stream = Collection::open(context, &KEY, Kind::Stream)?.unwrap();
            groups_unchanged_since(context, &stream).map(Reply::count)
        })
    };
    for line in ["xadd s idmp p 1 * f v", "xcfgset s idmp-duration 5"] {
        let before = unchanged_since(&mut server);
        let outcome = server.outcome(line);
        assert!(outcome.needs_log && outcome.events.is_empty(), "{line}");
        assert_ne!(unchanged_since(&mut server), before, "{line}");
    }
}
