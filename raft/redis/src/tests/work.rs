//! Compares the rows that commands touch with the work that they are charged, among deleted rows.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kelp_wire::RespVersion;

use super::{examples, fixture};
use crate::context::{ROW_WORK, SEEK_WORK};
use crate::layout::join;
use crate::testing::{Random, Server, transaction};
use crate::{Context, Direction, Outcome, Overlay, Request, Result, Rows, ScanCache, Span, Store};

/// How often a transaction repeats its command.
const REPEAT_COUNT: usize = 40;
/// The passes over a deleted row before and while it is cached.
const PASSES_MAX: u64 = 5;
/// What an overlay passes before it starts its cache.
const UNCACHED_ROWS: u64 = 1_024;

/// A store with rows that count as deleted (`None`). It counts the rows that it touches.
struct Engine<'a> {
    rows: &'a BTreeMap<Bytes, Option<Bytes>>,
    /// With a cache, the deleted rows are tombstones. Without, an overlay must hide them.
    cache: Option<ScanCache>,
    live_count: Cell<u64>,
    deleted_count: Cell<u64>,
    deleted_keys: RefCell<BTreeSet<&'a Bytes>>,
}

impl Store for Engine<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.live_count.update(|count| count + 1);
        Ok(self.rows.get(key).cloned().flatten())
    }

    fn scan(&self, span: Span, direction: Direction) -> Rows<'_> {
        let source = move |span: Span| -> Rows<'_> {
            let rows = direction.order(self.rows.range(span));
            Box::new(rows.filter_map(|(key, value)| {
                if let Some(value) = value {
                    self.live_count.update(|count| count + 1);
                    return Some(Ok((key.clone(), value.clone())));
                }
                self.deleted_count.update(|count| count + 1);
                self.deleted_keys.borrow_mut().insert(key);
                self.cache
                    .is_none()
                    .then(|| Ok((key.clone(), Bytes::new())))
            }))
        };
        match &self.cache {
            Some(cache) => cache.scan(span, direction, source),
            None => source(span),
        }
    }
}

/// The rows of the server, with runs of deleted rows behind some of them.
fn with_deleted_rows(server: &Server, random: &mut Random) -> BTreeMap<Bytes, Option<Bytes>> {
    let mut rows = BTreeMap::new();
    for (key, value) in &server.store.rows {
        rows.insert(key.clone(), Some(value.clone()));
        for number in 0..random.pick(&[0, 1, 5, 100_u8]) {
            rows.insert(join(&[key, &[0, number]]), None);
        }
    }
    rows
}

fn run(server: &Server, store: &dyn Store, overlay: &mut Overlay, request: &Request) -> Outcome {
    let context = Context::new(store, overlay, server.environment, 0);
    let outcome = context.execute(request).unwrap();
    overlay.roll_back();
    outcome
}

#[test]
fn every_command_is_charged_for_live_rows_and_passes_deleted_ones_once() {
    let mut server = fixture(2);
    server.environment.work_max *= 8;
    server.environment.revision += 1;
    for (seed, are_pending) in [(1, false), (2, true)] {
        let rows = with_deleted_rows(&server, &mut Random::new(seed));
        let mut overlay = Overlay::default();
        for (key, _) in rows.iter().filter(|row| are_pending && row.1.is_none()) {
            overlay.set(key.clone(), None);
        }
        for command in examples().filter(|command| command[0] != "pfselftest") {
            let request = transaction(vec![command.clone(); REPEAT_COUNT]);
            let engine = Engine {
                rows: &rows,
                cache: (!are_pending).then(ScanCache::default),
                live_count: Cell::new(0),
                deleted_count: Cell::new(0),
                deleted_keys: RefCell::default(),
            };
            // The script cache of an overlay changes the charge of a later request.
            overlay.recent_programs.take();
            let found = run(&server, &engine, &mut overlay, &request);
            let clean = run(&server, &server.store, &mut Overlay::default(), &request);
            assert_eq!(
                (&found.reply, found.work),
                (&clean.reply, clean.work),
                "{command:?}"
            );
            assert!(
                engine.live_count.get() * ROW_WORK <= found.work,
                "{command:?} reads rows without a charge"
            );
            let distinct = engine.deleted_keys.borrow().len() as u64;
            let passed = engine.deleted_count.get();
            assert!(
                passed <= PASSES_MAX * distinct + UNCACHED_ROWS + found.work / SEEK_WORK,
                "{command:?} passes {distinct} deleted rows {passed} times"
            );
        }
    }
}

#[test]
fn repeated_scans_do_not_seek_behind_each_deleted_span_again() {
    let mut server = Server::new();
    let mut overlay = Overlay::default();
    for number in 0..2_000_u32 {
        let start = crate::layout::record_key(0, &number.to_be_bytes());
        overlay.delete_span(start.clone()..join(&[&start, &[1]]));
    }
    server.environment.revision += 1;
    let script = "for n = 1, 200 do redis.call('set', 'k' .. n, 1) redis.call('randomkey') end";
    let command = ["eval", script, "0"].map(Bytes::from).into();
    let counted = crate::testing::Counted::new(&server.store);
    let request = Request::command(command, RespVersion::V2);
    let outcome = run(&server, &counted, &mut overlay, &request);
    assert_eq!(outcome.reply, crate::Reply::Null);
    assert!(counted.reads.get() < 20_000, "{}", counted.reads.get());
}
