//! Compares the rows that are fetched with those that the command reads.

use std::cell::RefCell;
use std::collections::BTreeSet;

use super::*;
use crate::testing::{Server, last_without, split, transaction};
use crate::{Direction, MemoryStore, Overlay, Rows, Rules, Span, Store};

/// Notes the keys of point reads.
struct Noting<'a>(&'a MemoryStore, RefCell<BTreeSet<Vec<u8>>>);

impl Store for Noting<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.1.borrow_mut().insert(key.to_vec());
        self.0.get(key)
    }

    fn scan(&self, span: Span, direction: Direction) -> Rows<'_> {
        self.0.scan(span, direction)
    }
}

/// Collections with one row for each element, in database 1.
fn server() -> Server {
    let mut server = Server::with_inline_count_max(2);
    (server.database, server.features) = (1, last_without(Rules::has_pages));
    for line in [
        "hset h m# 1",
        "sadd s m#",
        "sadd t n#",
        "zadd z # m#",
        "rpush l #",
    ] {
        server.run_each(line, 0..10);
    }
    server
}

/// The keys that `run` reads, and whether it writes.
fn reads(
    server: &Server,
    run: impl FnOnce(Context<'_>) -> Result<Outcome>,
) -> (BTreeSet<Vec<u8>>, bool) {
    let (store, mut overlay) = (
        Noting(&server.store, RefCell::default()),
        Overlay::default(),
    );
    let context = Context::new(&store, &mut overlay, server.environment, 0);
    run(context.with_rules(Rules::at(server.features))).unwrap();
    (store.1.into_inner(), !overlay.is_empty())
}

fn in_database_1(line: &str) -> Request {
    transaction(vec![split("select 1"), split(line)])
}

#[test]
fn a_fetch_reads_the_records_and_members_of_a_command_and_writes_nothing() {
    let server = server();
    for (line, count) in [
        ("hset h m1 a m2 b new c", 4),
        ("hincrby h m1 5", 2),
        ("hdel h m1 m2", 3),
        ("hexpire h 100 nx fields 2 m1 m2", 3),
        ("hsetex h ex 100 fields 2 m1 a m2 b", 3),
        ("sadd s m1 new", 3),
        ("smove s t m1", 4),
        ("zadd z 1 m1 2 m2", 3),
        ("zadd z xx 1 m1", 2),
        ("zincrby z 0 m1", 2),
        ("geoadd z nx 1 1 m1 2 2 m2", 3),
        ("lpop l", 2),
        ("brpop absent l 0", 3),
        ("rpush l a b", 1),
        ("getdel absent", 1),
    ] {
        let request = in_database_1(line);
        let (fetched, has_written) = reads(&server, |context| context.fetch(&request));
        assert_eq!((fetched.len(), has_written), (count, false), "{line}");
        let (needed, _) = reads(&server, |context| context.execute(&request));
        assert_eq!(fetched, needed, "{line}");
    }
}

#[test]
fn a_script_is_executed_to_find_its_keys() {
    let server = server();
    let request = in_database_1("eval \"return redis.call('hincrby', 'h', 'm' .. 3, 1)\" 0");
    let fetched = reads(&server, |context| context.fetch(&request));
    assert_eq!(fetched, reads(&server, |context| context.execute(&request)));
}

#[test]
fn any_number_of_arguments_and_any_type_can_be_fetched() {
    let server = server();
    for command in Command::all() {
        for key in ["h", "s", "z", "l"] {
            for count in 0..7 {
                let rest = " fields".repeat(count);
                let request = in_database_1(&format!("{} {key}{rest}", command.name));
                let (_, has_written) = reads(&server, |context| context.fetch(&request));
                assert!(!has_written, "{request:?}");
            }
        }
    }
}
