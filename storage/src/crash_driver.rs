//! Crashes a disk in memory at every sync of a test, and says what each crash may leave.
//!
//! A test reports to a [`CrashDriver`] each state that it submits and each acknowledgement. Before
//! each sync, the driver copies the disk as a power cut or a kill would leave it. The test opens
//! these [`Image`]s between its operations and compares them with the states that they allow.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard};

use kelp_seams::SeededRng;

use crate::base::durability::Durability;
use crate::disk::vfs::{EveryCrash, MemFs};
use crate::log::Durable;

/// The variable with the count of seeds. The checks of a release ask for more.
const SEEDS_VARIABLE: &str = "KELP_CRASH_SEEDS";
const SEEDS_USUAL: u64 = 10;
/// The count that `.ci/run` asks for.
const FULL_SEEDS: u64 = 40;

/// The crashes that are tried at each sync.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Crashes {
    /// If a power cut has at most this many outcomes, all are tried.
    pub(crate) outcomes_max: usize,
    /// The count of random power cuts otherwise.
    pub(crate) power_cuts: usize,
    /// Whether a kill follows them.
    pub(crate) kill: bool,
}

impl Crashes {
    pub(crate) const POWER_CUT: Self = Self {
        outcomes_max: 0,
        power_cuts: 1,
        kill: false,
    };
    pub(crate) const POWER_CUT_AND_KILL: Self = Self::power_cuts_and_kill(1);

    pub(crate) const fn power_cuts_and_kill(power_cuts: usize) -> Self {
        Self {
            outcomes_max: 0,
            power_cuts,
            kill: true,
        }
    }

    /// Runs `work`. Returns its result, and the disks that the crashes during it leave.
    pub(crate) fn during<T>(
        self,
        disk: &MemFs,
        seed: u64,
        work: impl FnOnce() -> T,
    ) -> (T, Vec<MemFs>) {
        let driver = CrashDriver::<()>::new(());
        driver.watch(disk, self, seed);
        let result = work();
        stop_watching(disk);
        let images = driver.take_images().into_iter();
        (result, images.map(|image| image.disk).collect())
    }

    fn after_power_cuts(self, disk: &MemFs, rng: &SeededRng) -> Vec<MemFs> {
        let (mut every, mut disks) = (EveryCrash::new(), Vec::new());
        while disks.len() < self.outcomes_max {
            disks.push(disk.crash_before(u64::MAX, &mut every));
            if !every.advance() {
                return disks;
            }
        }
        let drawn = (0..self.power_cuts).map(|_| disk.crash_clone(rng));
        drawn.collect()
    }
}

/// A disk after a crash, and what must be on it.
pub(crate) struct Image<S, F = ()> {
    pub(crate) disk: MemFs,
    /// Only the process died: what was written is visible, though perhaps not durable.
    pub(crate) is_kill: bool,
    /// The states that recovery may yield: from the last acknowledged to the last submitted one.
    pub(crate) allowed: Vec<Arc<S>>,
    /// The facts at the time of the crash.
    pub(crate) facts: F,
}

impl<S: PartialEq, F> Image<S, F> {
    pub(crate) fn allows(&self, found: &S) -> bool {
        self.allowed.iter().any(|state| **state == *found)
    }
}

/// Records the states `S` of a model, further facts `F`, and the images. Clones share them.
#[derive(Clone)]
pub(crate) struct CrashDriver<S, F = ()>(Arc<Mutex<History<S, F>>>);

/// Invariant: `durable <= written < states.len()`.
struct History<S, F> {
    /// The first state, and the one after each submission.
    states: Vec<Arc<S>>,
    /// The last state that must survive a power cut.
    durable: usize,
    /// The last state that must survive a kill.
    written: usize,
    facts: F,
    images: Vec<Image<S, F>>,
    taken_count: usize,
}

impl<S, F> CrashDriver<S, F>
where
    S: Clone + Send + Sync + 'static,
    F: Clone + Default + Send + 'static,
{
    pub(crate) fn new(first: S) -> Self {
        Self(Arc::new(Mutex::new(History {
            states: vec![Arc::new(first)],
            durable: 0,
            written: 0,
            facts: F::default(),
            images: Vec::new(),
            taken_count: 0,
        })))
    }

    /// Takes images before each sync of `disk` from now on.
    pub(crate) fn watch(&self, disk: &MemFs, crashes: Crashes, seed: u64) {
        self.watch_with(disk, crashes, seed, |_| {});
    }

    /// The same; `observe` first updates the facts that change without the test's doing.
    pub(crate) fn watch_with(
        &self,
        disk: &MemFs,
        crashes: Crashes,
        seed: u64,
        observe: impl Fn(&mut F) + Send + Sync + 'static,
    ) {
        let (driver, rng) = (self.clone(), SeededRng::new(seed));
        disk.on_sync(Arc::new(move |_, disk: &MemFs| {
            driver.with_facts(&observe);
            let cuts = crashes.after_power_cuts(disk, &rng).into_iter();
            let mut images: Vec<_> = cuts.map(|cut| driver.image(cut, false)).collect();
            images.extend(crashes.kill.then(|| driver.image(disk.kill_clone(), true)));
            driver.lock().images.extend(images);
        }));
    }

    /// What must be on `disk`, which a crash has just left.
    pub(crate) fn image(&self, disk: MemFs, is_kill: bool) -> Image<S, F> {
        let history = self.lock();
        let first = if is_kill {
            history.written
        } else {
            history.durable
        };
        Image {
            disk,
            is_kill,
            allowed: history.states[first..].to_vec(),
            facts: history.facts.clone(),
        }
    }

    /// The images since the last call.
    pub(crate) fn take_images(&self) -> Vec<Image<S, F>> {
        let mut history = self.lock();
        history.taken_count += history.images.len();
        std::mem::take(&mut history.images)
    }

    /// How many images were taken so far.
    pub(crate) fn taken_count(&self) -> usize {
        self.lock().taken_count
    }

    /// The state after the last submission.
    pub(crate) fn last(&self) -> S {
        S::clone(self.lock().states.last().unwrap())
    }

    /// Call before the operation that leads to `state`: a crash during it may leave that state.
    pub(crate) fn submit(&self, state: S) {
        self.lock().states.push(Arc::new(state));
    }

    /// Call when the last submission has returned with `durability`.
    pub(crate) fn acknowledge(&self, durability: Durability) {
        let mut history = self.lock();
        let last = history.states.len() - 1;
        match durability {
            Durability::Buffered => {}
            Durability::Os | Durability::Interval(_) => history.written = last,
            Durability::Always => (history.durable, history.written) = (last, last),
        }
    }

    /// The callback that acknowledges the last submission as durable.
    pub(crate) fn callback(&self) -> Durable {
        let (driver, number) = (self.clone(), self.lock().states.len() - 1);
        Box::new(move |result| {
            result.unwrap();
            let mut history = driver.lock();
            assert!(history.durable < number, "callbacks come once and in order");
            (history.durable, history.written) = (number, history.written.max(number));
        })
    }

    pub(crate) fn with_facts<T>(&self, access: impl FnOnce(&mut F) -> T) -> T {
        access(&mut self.lock().facts)
    }

    fn lock(&self) -> MutexGuard<'_, History<S, F>> {
        self.0.lock().unwrap()
    }
}

/// Takes no more images of `disk`.
pub(crate) fn stop_watching(disk: &MemFs) {
    disk.on_sync(Arc::new(|_, _| {}));
}

/// How many seeds the longest crash tests try.
#[expect(clippy::disallowed_methods, reason = "a setting of the tests")]
pub(crate) fn seed_count() -> u64 {
    let asked = std::env::var(SEEDS_VARIABLE);
    asked.map_or(SEEDS_USUAL, |count| count.parse().expect("a count"))
}

/// How many of its `full_count` seeds or cases a slow test tries: all before a release, otherwise a quarter.
pub(crate) fn scaled_count(full_count: u64) -> u64 {
    (full_count * seed_count().min(FULL_SEEDS)).div_ceil(FULL_SEEDS)
}

/// Calls `run`, and names `seed` if it fails.
pub(crate) fn with_seed<T>(seed: u64, run: impl FnOnce(u64) -> T) -> T {
    let outcome = catch_unwind(AssertUnwindSafe(|| run(seed)));
    outcome.unwrap_or_else(|_| panic!("seed {seed} fails"))
}
