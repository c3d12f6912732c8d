//! Crashes at every sync of seeded runs with every kind of write. All keyspaces and logs must
//! recover to the same operation boundary and keep every durability guarantee.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hasher as _};

use kelp_seams::{Clock as _, Rng as _};

use super::operations::{Kinds, Operation, State, Subject};
use super::*;
use crate::crash_driver::{CrashDriver, Crashes, seed_count, with_seed};

const OPERATIONS: usize = 34;
/// How many different disks there must be for each seed.
const IMAGES_MIN: usize = 50;

/// The manifest is rewritten every few edits.
fn options() -> DatabaseOptions {
    DatabaseOptions {
        manifest_bytes: 1 << 10,
        ..DatabaseOptions::for_tests()
    }
}

/// Fixed steps force a flush, a compaction or rewrite, a log cut and a checkpoint. The rest are random.
fn operation(step: usize, rng: &SeededRng, kinds: Kinds) -> Operation {
    let is_wanted = |operation: &Operation| match step {
        2 | 6 | 18 | 22 => matches!(operation, Operation::Write(0, ..)),
        3 | 7 | 19 | 23 => matches!(operation, Operation::Flush(0)),
        10 => matches!(operation, Operation::Append(_)),
        11 => matches!(operation, Operation::TruncateLog),
        15 => matches!(operation, Operation::Checkpoint(_)),
        20 if kinds != Kinds::LSM => matches!(operation, Operation::Rewrite(0)),
        _ => true,
    };
    std::iter::repeat_with(|| kinds.random(rng))
        .find(is_wanted)
        .expect("all kinds are drawn")
}

/// Counts of completed background work.
#[derive(Debug, Default)]
struct WorkCounts {
    flushes: u64,
    compactions: u64,
    manifest_rolls: u64,
}

impl WorkCounts {
    fn add(&mut self, database: &Database) {
        let metrics = database.metrics();
        self.flushes += metrics.flushes;
        self.compactions += metrics.compactions;
        self.manifest_rolls += metrics.manifest_rolls;
    }
}

type Image = crate::crash_driver::Image<State, Facts>;

#[derive(Clone, Default)]
struct Facts {
    /// The newest checkpoint that was made, and its state.
    copy: Option<(PathBuf, Arc<State>)>,
    /// The wall clock time of the crash.
    time: WallMillis,
}

fn digest(disk: &MemFs) -> u64 {
    let mut hasher = DefaultHasher::new();
    for (path, _) in disk.files() {
        hasher.write(path.as_os_str().as_encoded_bytes());
        hasher.write(&disk.read_whole(&path));
    }
    hasher.finish()
}

/// Opens the disk twice and expects the same state.
fn check(image: &Image, kinds: Kinds) {
    let stage = Stage::on(&image.disk);
    // A clock that was set back brings nothing back that a compaction has removed.
    let set_back = image.is_kill.then_some(WallMillis::new(0));
    stage.clock.set_wall(set_back.unwrap_or(image.facts.time));
    let subject = Subject::open(&stage, &options(), kinds);
    let found = subject.state();
    let mut possible = image.allowed.clone();
    possible.retain(|state| found.is(state));
    if possible.is_empty() {
        let context = format!("after a crash, none of {} states", image.allowed.len());
        found.check(image.allowed.last().unwrap(), &context);
    }
    stage.idle();
    subject.database.close().unwrap();
    drop(subject);
    let again = Subject::open(&stage, &options(), kinds).state();
    assert!(
        possible.iter().any(|state| again.is(state)),
        "the second open finds something else"
    );
    if let Some((target, state)) = &image.facts.copy {
        let found = Subject::copied(&stage, target, kinds);
        found.check(state, "in a checkpoint");
    }
}

/// Returns the number of disk images that were not yet in `tried`.
fn run(seed: u64, kinds: Kinds, tried: &mut HashSet<u64>) -> usize {
    let rng = SeededRng::new(seed);
    let disk = MemFs::new();
    let stage = Stage::on(&disk);
    let mut subject = Subject::open(&stage, &options(), kinds);
    stage.idle();
    let driver = CrashDriver::new(State::default());
    let clock = Arc::clone(&stage.clock);
    let observe = move |facts: &mut Facts| facts.time = clock.wall();
    driver.watch_with(&disk, Crashes::POWER_CUT_AND_KILL, rng.next_u64(), observe);
    let (mut found, mut counts) = (0, WorkCounts::default());
    for step in 0..OPERATIONS {
        let operation = operation(step, &rng, kinds);
        let mut next = driver.last();
        operation.apply(&mut next);
        driver.submit(next.clone());
        subject.run(&stage, &operation);
        driver.acknowledge(operation.durability());
        if let Operation::Checkpoint(target) = &operation {
            let copy = (target.clone(), Arc::new(next.clone()));
            driver.with_facts(|facts| facts.copy = Some(copy));
        }
        stage.idle();
        if step % 12 == 11 {
            counts.add(&subject.database);
            subject.database.close().unwrap();
            subject = Subject::open(&stage, &options(), kinds);
        }
        subject
            .state()
            .check(&next, &format!("after {operation:?}"));
        for image in driver.take_images() {
            if tried.insert(digest(&image.disk)) {
                check(&image, kinds);
                found += 1;
            }
        }
    }
    counts.add(&subject.database);
    let WorkCounts {
        flushes,
        compactions,
        manifest_rolls,
    } = counts;
    assert!(
        flushes > 0 && (compactions > 0 || kinds != Kinds::LSM) && manifest_rolls > 0,
        "{counts:?}"
    );
    found
}

/// Tries every `step`th seed from `first` on.
fn check_seeds(first: u64, step: usize, kinds: fn(u64) -> Kinds) {
    let (mut tried, mut found, mut expected) = (HashSet::new(), 0, 0);
    for seed in (first..seed_count()).step_by(step) {
        expected += IMAGES_MIN;
        found += with_seed(seed, |seed| run(seed, kinds(seed), &mut tried));
    }
    assert!(found >= expected, "only {found} disks were tried");
}

#[test]
fn every_sync_is_survived_whatever_was_written() {
    check_seeds(0, 2, |_| Kinds::LSM);
}

/// The other half of the seeds, so that both run in parallel.
#[test]
fn every_sync_is_survived_whatever_was_written_otherwise() {
    check_seeds(1, 2, |_| Kinds::LSM);
}

#[test]
fn every_sync_is_survived_by_tree_and_hash_keyspaces() {
    check_seeds(0, 3, Kinds::stores);
}
