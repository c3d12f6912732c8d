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

use std::sync::Mutex;

use super::*;
use crate::database::tests::stage::{Snapshot, position};
use crate::disk::vfs::EveryCrash;
use crate::log::{Durable, Log, LogEntry};

/// How many outcomes of a crash are tried.
#[derive(Clone, Copy, Debug)]
struct Sampling {
    /// Up to this many outcomes, all are tried.
    all_max: usize,
    /// The number of samples otherwise.
    samples: u64,
}

/// For at most two operations: eight times as many as any sync leaves.
const SAMPLING_SHORT: Sampling = Sampling {
    all_max: 4_096,
    samples: 200,
};

/// For three operations.
const SAMPLING_LONG: Sampling = Sampling {
    all_max: 128,
    samples: 120,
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

/// The expected state after recovery.
#[derive(Clone, Default)]
struct Facts {
    states: Vec<Snapshot>,
    durable: usize,
    flushed: u64,
    bound: bool,
}

/// A disk after a power cut.
struct Image {
    disk: MemFs,
    facts: Facts,
}

struct History {
    bench: Bench,
    log: Log,
    facts: Arc<Mutex<Facts>>,
    images: Arc<Mutex<Vec<Image>>>,
    entries: u64,
    votes: u8,
}

impl History {
    fn new() -> Self {
        let bench = Bench::new();
        let log = bench.database.log(LogNumber::new(0)).unwrap();
        let facts = Facts {
            states: vec![Snapshot::of(&log)],
            ..Facts::default()
        };
        let facts = Arc::new(Mutex::new(facts));
        let (inside, keyspace) = (Arc::clone(&facts), bench.keyspace.clone());
        bench.keyspace.on_flushed(Arc::new(move || {
            let last = keyspace.sources().version().last_sequence().get();
            inside.lock().unwrap().flushed = last;
        }));
        let mut history = Self {
            bench,
            log,
            facts,
            images: Arc::default(),
            entries: 0,
            votes: 0,
        };
        history.append(10);
        history.bench.run();
        history
    }

    /// Cuts the power at each sync from now on.
    fn watch(&self, sampling: Sampling) {
        let (facts, images) = (Arc::clone(&self.facts), Arc::clone(&self.images));
        self.bench
            .disk
            .on_sync(Arc::new(move |ordinal, disk: &MemFs| {
                let facts = facts.lock().unwrap().clone();
                let cut = crashes(disk, sampling, ordinal)
                    .into_iter()
                    .map(|disk| Image {
                        disk,
                        facts: facts.clone(),
                    });
                images.lock().unwrap().extend(cut);
            }));
    }

    /// Stops taking crash images.
    fn stop_watching(&self) {
        self.bench.disk.on_sync(Arc::new(|_, _| {}));
    }

    /// Applies `change` to the log and `shown` to the model.
    fn submit(&self, change: impl FnOnce(&Log, Durable), shown: impl FnOnce(&mut Snapshot)) {
        let mut facts = self.facts.lock().unwrap();
        let mut next = facts.states.last().unwrap().clone();
        shown(&mut next);
        facts.states.push(next);
        let number = facts.states.len() - 1;
        drop(facts);
        let inside = Arc::clone(&self.facts);
        let callback = move |result: Result<(), StorageError>| {
            result.unwrap();
            inside.lock().unwrap().durable = number;
        };
        change(&self.log, Box::new(callback));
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
        self.bench.put(&key, "value");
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
        let Some(last) = self.facts.lock().unwrap().flushed.checked_sub(1) else {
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
            Operation::Flush => self.bench.flush(),
            Operation::Purge => self.purge(),
            Operation::Compact => {
                // Two tables in level 0 trigger a compaction.
                for _ in 0..2 {
                    self.append(10);
                    self.bench.flush();
                }
            }
            Operation::Bind => {
                if !self.facts.lock().unwrap().bound {
                    self.bench.database.bind(OWNER).unwrap();
                    self.facts.lock().unwrap().bound = true;
                }
            }
            Operation::Roll => self.append(LARGE_ENTRY_BYTES),
        }
        self.bench.run();
    }
}

/// The disk after power cuts: all ways of losing what is pending, or some.
fn crashes(disk: &MemFs, sampling: Sampling, seed: u64) -> Vec<MemFs> {
    let mut every = EveryCrash::new();
    let mut disks = Vec::new();
    loop {
        disks.push(disk.crash_before(u64::MAX, &mut every));
        if !every.advance() {
            return disks;
        }
        if disks.len() == sampling.all_max {
            break;
        }
    }
    let rng = SeededRng::new(seed);
    let drawn = (0..sampling.samples).map(|_| disk.crash_clone(&rng));
    drawn.collect()
}

fn check(image: &Image) {
    let facts = &image.facts;
    let bench = Bench::on(image.disk.clone());
    let log = bench.database.log(LogNumber::new(0)).unwrap();
    let shown = Snapshot::of(&log);
    assert!(
        facts.states[facts.durable..].contains(&shown),
        "{shown:?} is no submission since number {} of {:?}",
        facts.durable,
        facts.states
    );
    if facts.bound {
        assert_eq!(bench.database.owner().as_deref(), Some(OWNER));
    }
    let last = shown.entries.last().map(LogEntry::position);
    let logged = last.or(shown.purged).map_or(0, |last| last.index.get() + 1);
    let view = bench.keyspace.view();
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
    assert_eq!(scan(&view, Direction::Forward).unwrap(), expected);
}

/// Runs `before`, then checks and counts the crashes of `last` (and of the close, if it is alone).
fn run(before: &[Operation], last: Operation, sampling: Sampling) -> usize {
    let mut history = History::new();
    for operation in before {
        history.act(*operation);
    }
    history.watch(sampling);
    history.act(last);
    if !before.is_empty() {
        history.stop_watching();
    }
    let images = Arc::clone(&history.images);
    drop(history);
    let images = std::mem::take(&mut *images.lock().unwrap());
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
