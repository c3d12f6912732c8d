//! Real threads and files: a writer that waits in stalls, readers, flush and compaction.

#![expect(
    clippy::disallowed_methods,
    reason = "threads that really race are what this test is about"
)]

use std::sync::{Arc, mpsc};
use std::thread;

use bytes::Bytes;
use kelp_seams::{BlockingWork, Executor, Job, JobHandle};

use super::database::{MANY_CORES, options};
use crate::base::direction::Direction;
use crate::database::Database;
use crate::database::tests::shorthand::scan;
use crate::database::tests::stage::real_seams;
use crate::entries::batch::WriteBatch;
use crate::keyspace::Keyspace;
use crate::keyspace::read_view::ReadView;

const WRITES: u64 = 2_000;

/// Keys are used again after this many writes, so that compaction has something to drop.
const KEYS: u64 = 700;

fn key(number: u64) -> Bytes {
    Bytes::from(format!("key {:04}", number % KEYS))
}

/// Stores `number` as the last write, and puts and deletes a key.
fn write(keyspace: &Keyspace, number: u64) {
    let (sender, stall_ended) = mpsc::channel();
    keyspace.on_room(Box::new(move || sender.send(()).unwrap()));
    stall_ended.recv().unwrap();
    let mut batch = WriteBatch::new();
    batch.put("last", number.to_string());
    batch.put(key(number), number.to_string());
    batch.delete(key(number + KEYS / 2));
    keyspace.write(batch).unwrap();
}

/// Checks with one scan that `view` is the state after some write.
fn check(view: &ReadView, direction: Direction) -> u64 {
    let last = view.get(b"last").unwrap().unwrap();
    let last: u64 = std::str::from_utf8(&last).unwrap().parse().unwrap();
    let written = (last.saturating_sub(KEYS / 2 - 1)..=last).rev();
    let mut expected: Vec<_> = written
        .map(|number| (key(number), Bytes::from(number.to_string())))
        .chain([(Bytes::from("last"), Bytes::from(last.to_string()))])
        .collect();
    expected.sort();
    if direction == Direction::Reverse {
        expected.reverse();
    }
    assert!(scan(view, direction) == expected, "after {last}");
    last
}

/// Real threads, and the given count of cores on any machine.
struct WithCores(Arc<dyn Executor>, usize);

impl Executor for WithCores {
    fn spawn(&self, name: &str, job: Box<dyn Job>) -> JobHandle {
        self.0.spawn(name, job)
    }

    fn core_count(&self) -> usize {
        self.1
    }

    fn run_blocking(&self, work: BlockingWork) {
        self.0.run_blocking(work);
    }
}

#[test]
fn readers_see_whole_states_while_tables_are_made_and_merged() {
    write_and_read(1);
}

#[test]
fn readers_see_whole_states_while_key_ranges_are_merged_side_by_side() {
    write_and_read(MANY_CORES);
}

fn write_and_read(core_count: usize) {
    let directory = tempfile::tempdir().unwrap();
    let open = || {
        let mut seams = real_seams();
        seams.executor = Arc::new(WithCores(seams.executor, core_count));
        Database::open(directory.path(), options(), seams)
            .unwrap()
            .unsynced()
    };
    let database = open();
    let keyspace = database.unlogged_keyspace("test").unwrap();
    write(&keyspace, 0);
    thread::scope(|scope| {
        scope.spawn(|| (1..WRITES).for_each(|number| write(&keyspace, number)));
        for direction in [Direction::Forward, Direction::Reverse] {
            let keyspace = &keyspace;
            scope.spawn(move || {
                let mut last = 0;
                let held = keyspace.view();
                while last < WRITES - 1 {
                    let now = check(&keyspace.view(), direction);
                    assert!(now >= last, "the state went back");
                    last = now;
                }
                check(&held, direction);
            });
        }
    });
    let (sender, flushed) = mpsc::channel();
    keyspace.on_flushed(Arc::new(move || sender.send(()).unwrap()));
    keyspace.flush();
    while database.metrics().memtables > 0 {
        flushed.recv().unwrap();
    }
    let metrics = database.metrics();
    assert!(metrics.flushes > 10 && metrics.compactions > 10);
    assert_eq!(metrics.compaction_failures, 0);
    drop((keyspace, database));
    let keyspace = open().unlogged_keyspace("test").unwrap();
    assert_eq!(check(&keyspace.view(), Direction::Forward), WRITES - 1);
}
