//! Crashes at every sync of seeded runs with every kind of write. All keyspaces and logs must
//! recover to the same operation boundary and keep every durability guarantee.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hasher as _};
use std::panic::{AssertUnwindSafe, catch_unwind};

use kelp_seams::{Clock as _, Rng as _, SeededRng, WallMillis};

use super::operations::{Kinds, Operation, State, Subject};
use super::stage::Stage;
use super::*;
use crate::base::durability::Durability;
use crate::disk::vfs::read_full;

/// The variable with the count of seeds. CI and the checks of a release ask for more.
const SEEDS_VARIABLE: &str = "KELP_CRASH_SEEDS";
const SEEDS_USUAL: u64 = 10;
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
struct Done {
    flushes: u64,
    compactions: u64,
    manifest_rolls: u64,
}

impl Done {
    fn add(&mut self, database: &Database) {
        let metrics = database.metrics();
        self.flushes += metrics.flushes;
        self.compactions += metrics.compactions;
        self.manifest_rolls += metrics.manifest_rolls;
    }
}

#[derive(Default)]
struct History {
    /// After each operation that was begun.
    states: Vec<State>,
    /// How many must survive a power loss, and how many a kill.
    durable: usize,
    written: usize,
    /// Checkpoints that were made, and after how many operations.
    copies: Vec<(PathBuf, usize)>,
}

struct Image {
    disk: MemFs,
    /// The newest checkpoint that must be there.
    copy: Option<(PathBuf, usize)>,
    /// The first and last state that recovery may yield.
    states: (usize, usize),
    /// The wall clock time at which the image is opened.
    time: WallMillis,
}

fn digest(disk: &MemFs) -> u64 {
    let mut hasher = DefaultHasher::new();
    for (path, bytes) in disk.files() {
        hasher.write(path.as_os_str().as_encoded_bytes());
        let mut content = vec![0; usize::try_from(bytes).unwrap()];
        read_full(&*disk.open(&path).unwrap(), &mut content, 0).unwrap();
        hasher.write(&content);
    }
    hasher.finish()
}

/// Opens the disk twice and expects the same state.
fn check(image: &Image, states: &[State], kinds: Kinds) {
    let stage = Stage::new(Arc::new(image.disk.clone()));
    stage.clock.set_wall(image.time);
    let subject = Subject::open(&stage, &options(), kinds);
    let found = subject.state();
    let (first, last) = image.states;
    let mut possible = states[first..=last].to_vec();
    possible.retain(|state| found.is(state));
    if possible.is_empty() {
        let place = format!("after a crash, none of the states {first} to {last}");
        found.check(&states[last], &place);
    }
    stage.idle();
    subject.database.close();
    drop(subject);
    let again = Subject::open(&stage, &options(), kinds).state();
    assert!(
        possible.iter().any(|state| again.is(state)),
        "the second open finds something else"
    );
    if let Some((target, made)) = &image.copy {
        let found = Subject::copied(&stage, target, kinds);
        found.check(&states[*made], "in a checkpoint");
    }
}

/// Returns the number of disk images that were not yet in `tried`.
fn run(seed: u64, kinds: Kinds, tried: &mut HashSet<u64>) -> usize {
    let rng = SeededRng::new(seed);
    let disk = MemFs::new();
    let stage = Stage::new(Arc::new(disk.clone()));
    let mut subject = Subject::open(&stage, &options(), kinds);
    stage.idle();
    let history = History {
        states: vec![State::default()],
        ..History::default()
    };
    let history = Arc::new(Mutex::new(history));
    let images = Arc::new(Mutex::new(Vec::new()));
    let (begun, taken) = (Arc::clone(&history), Arc::clone(&images));
    let crashes = SeededRng::new(rng.next_u64());
    let clock = Arc::clone(&stage.clock);
    disk.on_sync(Arc::new(move |_, disk: &MemFs| {
        let history = begun.lock().unwrap();
        let last = history.states.len() - 1;
        let copy = history.copies.last();
        taken.lock().unwrap().extend([
            Image {
                disk: disk.crash_clone(&crashes),
                copy: copy.cloned(),
                states: (history.durable, last),
                time: clock.wall(),
            },
            Image {
                disk: disk.kill_clone(),
                copy: copy.cloned(),
                states: (history.written, last),
                // A clock that was set back brings nothing back that a compaction has removed.
                time: WallMillis::new(0),
            },
        ]);
    }));
    let (mut found, mut done) = (0, Done::default());
    for step in 0..OPERATIONS {
        let operation = operation(step, &rng, kinds);
        {
            let mut history = history.lock().unwrap();
            let mut next = history.states.last().unwrap().clone();
            operation.apply(&mut next);
            history.states.push(next);
        }
        subject.run(&stage, &operation);
        {
            let mut history = history.lock().unwrap();
            let last = history.states.len() - 1;
            match operation.durability() {
                Durability::Always => (history.durable, history.written) = (last, last),
                Durability::Buffered => {}
                Durability::Os | Durability::Interval(_) => history.written = last,
            }
            if let Operation::Checkpoint(target) = &operation {
                history.copies.push((target.clone(), last));
            }
        }
        stage.idle();
        if step % 12 == 11 {
            done.add(&subject.database);
            subject.database.close();
            subject = Subject::open(&stage, &options(), kinds);
        }
        let history = history.lock().unwrap();
        let place = format!("after {operation:?}");
        subject
            .state()
            .check(history.states.last().unwrap(), &place);
        for image in images.lock().unwrap().drain(..) {
            if tried.insert(digest(&image.disk)) {
                check(&image, &history.states, kinds);
                found += 1;
            }
        }
    }
    done.add(&subject.database);
    let Done {
        flushes,
        compactions,
        manifest_rolls,
    } = done;
    assert!(
        flushes > 0 && (compactions > 0 || kinds != Kinds::LSM) && manifest_rolls > 0,
        "{done:?}"
    );
    found
}

/// Tries every `step`th seed from `first` on.
#[expect(clippy::disallowed_methods, reason = "a setting of this test")]
fn check_seeds(first: u64, step: usize, kinds: fn(u64) -> Kinds) {
    let seeds = std::env::var(SEEDS_VARIABLE).map_or(SEEDS_USUAL, |seeds| {
        seeds.parse().expect("a count of seeds")
    });
    let (mut tried, mut found, mut expected) = (HashSet::new(), 0, 0);
    for seed in (first..seeds).step_by(step) {
        expected += IMAGES_MIN;
        let run = AssertUnwindSafe(|| run(seed, kinds(seed), &mut tried));
        found += catch_unwind(run).unwrap_or_else(|_| panic!("seed {seed} fails"));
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
