//! Exhaustive crash tests. For each sequence of up to three operations, power is lost at each sync
//! of the last one; for single operations also during close. Most crash bugs in file systems and
//! stores need no longer history.
//!
//! For up to two operations, every way of losing pending changes is tried (at most 512 per sync).
//! For three, crashes with more than 128 outcomes are sampled. Each outcome costs an open, 0.5 ms
//! in a debug build: trying all would add 50% to the run time, and all closes a minute.
//!
//! Recovery must yield a submitted state that includes everything reported durable. The keyspace
//! must be a prefix of the log that includes everything flushed.

use super::*;
use crate::crash_driver::{CrashDriver, Crashes, stop_watching};
use crate::database::tests::stage::{Snapshot, position};
use crate::log::{Durable, Log, LogEntry};

/// For at most two operations: eight times as many as any sync leaves.
const SAMPLING_SHORT: Crashes = Crashes {
    outcomes_max: 4_096,
    power_cuts: 200,
    kill: false,
};

/// For three operations.
const SAMPLING_LONG: Crashes = Crashes {
    outcomes_max: 128,
    power_cuts: 120,
    kill: false,
};

/// An entry that does not fit into what is left of a log file.
const LARGE_ENTRY_BYTES: usize = 1_900;

const OWNER: &[u8] = b"owner";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Append,
    Vote,
    Flush,
    Purge,
    Compact,
    Bind,
    Roll,
}

const OPERATIONS: [Operation; 7] = [
    Operation::Append,
    Operation::Vote,
    Operation::Flush,
    Operation::Purge,
    Operation::Compact,
    Operation::Bind,
    Operation::Roll,
];

type Image = crate::crash_driver::Image<Snapshot, Facts>;

/// What must be durable besides the log.
#[derive(Clone, Copy, Default)]
struct Facts {
    flushed: u64,
    bound: bool,
}

struct History {
    fixture: Fixture,
    log: Log,
    driver: CrashDriver<Snapshot, Facts>,
    entries: u64,
    votes: u8,
}

impl History {
    fn new() -> Self {
        let fixture = Fixture::new();
        let log = fixture.database.log_of(0);
        let driver = CrashDriver::<_, Facts>::new(Snapshot::of(&log));
        let (inside, keyspace) = (driver.clone(), fixture.keyspace.clone());
        fixture.on_flushed(Arc::new(move || {
            let last = keyspace.sources().version().last_sequence().get();
            inside.with_facts(|facts| facts.flushed = last);
        }));
        let mut history = Self {
            fixture,
            log,
            driver,
            entries: 0,
            votes: 0,
        };
        history.append(10);
        history.fixture.run();
        history
    }

    /// Applies `change` to the log and `shown` to the model.
    fn submit(&self, change: impl FnOnce(&Log, Durable), shown: impl FnOnce(&mut Snapshot)) {
        let mut next = self.driver.last();
        shown(&mut next);
        self.driver.submit(next);
        change(&self.log, self.driver.callback());
    }

    fn append(&mut self, bytes: usize) {
        let added = entry(self.entries, vec![7; bytes]);
        let key = format!("key {}", self.entries);
        self.entries += 1;
        let shown = added.clone();
        self.submit(
            |log, durable| log.append(vec![added], durable).unwrap(),
            |state| state.entries.push(shown),
        );
        self.fixture.put_one(key, "value");
    }

    fn vote(&mut self) {
        self.votes += 1;
        let vote = [self.votes];
        self.submit(
            |log, durable| log.put_vote(&vote, durable).unwrap(),
            |state| state.vote = Some(Bytes::copy_from_slice(&vote)),
        );
    }

    /// Discards the flushed log entries.
    fn purge(&self) {
        let Some(last) = self.driver.with_facts(|facts| facts.flushed.checked_sub(1)) else {
            return;
        };
        let through = position(last);
        if self.log.purged() >= Some(through) {
            return;
        }
        self.submit(
            |log, durable| {
                log.discard_prefix(through).unwrap();
                log.append(Vec::new(), durable).unwrap();
            },
            |state| {
                state.entries.retain(|entry| entry.index > through.index);
                state.purged = Some(through);
            },
        );
    }

    fn act(&mut self, operation: Operation) {
        match operation {
            Operation::Append => self.append(10),
            Operation::Vote => self.vote(),
            Operation::Flush => self.fixture.settle(),
            Operation::Purge => self.purge(),
            Operation::Compact => {
                // Two tables in level 0 trigger a compaction.
                for _ in 0..2 {
                    self.append(10);
                    self.fixture.settle();
                }
            }
            Operation::Bind => {
                if !self.driver.with_facts(|facts| facts.bound) {
                    self.fixture.database.bind(OWNER).unwrap();
                    self.driver.with_facts(|facts| facts.bound = true);
                }
            }
            Operation::Roll => self.append(LARGE_ENTRY_BYTES),
        }
        self.fixture.run();
    }
}

fn check(image: &Image) {
    let facts = &image.facts;
    let fixture = Fixture::on(image.disk.clone());
    let log = fixture.database.log_of(0);
    let shown = Snapshot::of(&log);
    assert!(
        image.allows(&shown),
        "{shown:?} is none of {:?}",
        image.allowed
    );
    if facts.bound {
        assert_eq!(fixture.database.owner().as_deref(), Some(OWNER));
    }
    let last = shown.entries.last().map(LogEntry::position);
    let logged = last.or(shown.purged).map_or(0, |last| last.index.get() + 1);
    let view = fixture.view();
    let applied = view.sequence().get();
    assert!(
        (facts.flushed..=logged).contains(&applied),
        "{applied} entries are applied, {} were flushed and {logged} are in the log",
        facts.flushed
    );
    let mut expected: Vec<_> = (0..applied)
        .map(|index| (Bytes::from(format!("key {index}")), Bytes::from("value")))
        .collect();
    expected.sort();
    assert_eq!(scan(&view, Direction::Forward), expected);
}

/// Runs `before`, then checks and counts the crashes of `last` (and of the close, if it is alone).
fn run(before: &[Operation], last: Operation, sampling: Crashes) -> usize {
    let mut history = History::new();
    for operation in before {
        history.act(*operation);
    }
    let (driver, disk) = (history.driver.clone(), history.fixture.disk.clone());
    driver.watch(&disk, sampling, disk.sync_count());
    history.act(last);
    if !before.is_empty() {
        stop_watching(&disk);
    }
    drop(history);
    let images = driver.take_images();
    for image in &images {
        let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| check(image)));
        checked.unwrap_or_else(|_| panic!("a crash in {last:?} after {before:?} is not survived"));
    }
    images.len()
}

/// Runs every three operations of which the first is one of `firsts`.
fn run_three(firsts: &[Operation]) {
    let mut checked = 0;
    for first in firsts {
        for second in OPERATIONS {
            for last in OPERATIONS {
                checked += run(&[*first, second], last, SAMPLING_LONG);
            }
        }
    }
    let expected = 1_500 * firsts.len();
    assert!(checked > expected, "only {checked} crashes were tried");
}

#[test]
fn every_crash_in_two_operations_leaves_what_was_durable() {
    let mut checked = 0;
    for last in OPERATIONS {
        checked += run(&[], last, SAMPLING_SHORT);
        for first in OPERATIONS {
            checked += run(&[first], last, SAMPLING_SHORT);
        }
    }
    assert!(checked > 4_000, "only {checked} crashes were tried");
}

#[test]
fn every_crash_in_three_operations_leaves_what_was_durable() {
    run_three(&OPERATIONS[..4]);
}

#[test]
fn every_crash_in_three_operations_of_other_beginnings_leaves_what_was_durable() {
    run_three(&OPERATIONS[4..]);
}
