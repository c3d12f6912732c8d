//! Power loss and process kill at every sync of seeded flushes, merges, installs and manifest
//! rolls. Recovery must yield a prefix of the edits that includes all acknowledged ones.

use kelp_seams::{Rng, SeededRng};

use super::fixture::*;
use crate::base::durability::Durability;
use crate::crash_driver::{CrashDriver, Crashes, Image, scaled_count, with_seed};
use crate::disk::vfs::MemFs;
use crate::tables::catalog::*;
use crate::tables::pinned::PinnedVersion;
use crate::upkeep::staging::Staging;

struct Workload {
    rng: SeededRng,
    fixture: Fixture,
    catalog: Arc<Catalog>,
    driver: CrashDriver<Shape>,
    sequence: u64,
}

impl Workload {
    fn new(seed: u64) -> Self {
        let rng = SeededRng::new(seed);
        let (fixture, catalog) = Fixture::opened();
        let driver = CrashDriver::new(shape(&state(&catalog)));
        driver.watch(&fixture.disk, Crashes::POWER_CUT_AND_KILL, rng.next_u64());
        Self {
            rng,
            fixture,
            catalog,
            driver,
            sequence: 0,
        }
    }

    fn below(&self, limit: u64) -> u64 {
        self.rng.next_u64() % limit
    }

    /// Does an edit that leads to `expected`.
    fn edit(&self, expected: &Shape, edit: impl FnOnce() -> Committed) {
        self.driver.submit(expected.clone());
        let version = published(edit());
        assert_eq!(shape(&version), *expected);
        self.driver.acknowledge(Durability::Always);
    }

    fn flush(&mut self) {
        self.sequence += 1;
        let keys = if self.below(2) == 0 {
            ["a", "m"]
        } else {
            ["b", "z"]
        };
        let old = state(&self.catalog);
        let mut meta = write(&self.catalog, &keys, self.sequence);
        let epochs = old.tables().map(|(_, table)| table.meta().epoch);
        meta.epoch = epochs.max().unwrap_or(0) + 1;
        let (id, last, mut tables) = shape(&old);
        tables.insert(0, (0, meta.clone()));
        let expected = (id, last.max(self.sequence), tables);
        self.edit(&expected, || add(&self.catalog, 0, &meta).unwrap());
    }

    fn merge(&mut self) {
        let old = state(&self.catalog);
        if old.is_empty() {
            return;
        }
        let (id, last, _) = shape(&old);
        let mut meta = write(&self.catalog, &["a", "b", "m", "z"], last);
        meta.epoch = 1;
        let expected = (id, last, vec![(6, meta.clone())]);
        let change = change(6, meta, all_of(&old));
        self.edit(&expected, || commit(&self.catalog, change).unwrap());
    }

    /// Installs a copy of the keyspace in its own place.
    fn replace(&mut self) {
        let old = state(&self.catalog);
        let pinned = PinnedVersion::new(Arc::clone(&old));
        let mut staging = Staging::new(
            &self.catalog,
            crate::KeyspaceKind::Lsm,
            &pinned.description(),
        )
        .unwrap();
        for index in 0..pinned.file_count() {
            let bytes = pinned.read(index, 0, usize::MAX).unwrap();
            staging.write(index, 0, &bytes).unwrap();
        }
        let staged = staging.finish().unwrap();
        let (_, last, tables) = shape(staged.version());
        let expected = (old.id().get() + 1, last, tables);
        let (catalog, sequence_min) = (&self.catalog, SequenceNumber::ZERO);
        let replace = || catalog.replace(old.id(), staged, sequence_min, |_| {});
        self.edit(&expected, || replace().unwrap());
    }

    fn reopen(&mut self) {
        let expected = shape(&state(&self.catalog));
        self.catalog.stop();
        self.catalog = self.fixture.open().unwrap();
        assert_eq!(shape(&state(&self.catalog)), expected);
    }

    fn act(&mut self) {
        match self.below(12) {
            0..6 => self.flush(),
            6..8 => self.merge(),
            8 => self.replace(),
            9 => self.reopen(),
            _ => {
                self.fixture.executor.run_until_idle();
            }
        }
    }
}

/// Opens the image with power losses during and after recovery, then reopens and edits it.
fn check(image: &Image<Shape>, rng: &SeededRng) {
    let open = || {
        let fixture = Fixture::new(image.disk.clone());
        (fixture.open().unwrap(), fixture)
    };
    let ((catalog, fixture), during) = Crashes::POWER_CUT.during(&image.disk, rng.next_u64(), open);
    let shown = shape(&state(&catalog));
    assert!(image.allows(&shown), "{shown:?} is none of the edits");
    assert_exact_files(&fixture, &catalog);
    let after = image.disk.crash_clone(rng);
    for disk in during {
        let catalog = Fixture::new(disk).open().unwrap();
        let found = shape(&state(&catalog));
        assert!(image.allows(&found), "{found:?} is none of the edits");
    }
    let fixture = Fixture::new(after);
    let catalog = fixture.open().unwrap();
    assert_eq!(shape(&state(&catalog)), shown, "what was shown is durable");
    let version = flush(&catalog, &["more"], 1 << 40);
    let expected = shape(&version);
    drop((catalog, version));
    let catalog = fixture.open().unwrap();
    assert_eq!(shape(&state(&catalog)), expected, "it goes on");
    let more = value(&state(&catalog), "more").unwrap();
    assert_eq!(more, "more@1099511627776");
}

/// The directory holds CURRENT, one manifest and the tables of the state, nothing else.
fn assert_exact_files(fixture: &Fixture, catalog: &Catalog) {
    let tables = state(catalog).tables().count();
    let names = fixture.files();
    assert_eq!(names.len(), tables + 2, "{names:?}");
}

fn run(seed: u64) -> (usize, u64) {
    let mut workload = Workload::new(seed);
    let mut rolls = 0;
    for _ in 0..60 {
        workload.act();
        for image in workload.driver.take_images() {
            check(&image, &workload.rng);
        }
        rolls = rolls.max(workload.catalog.metrics().manifest_rolls);
    }
    (workload.driver.taken_count(), rolls)
}

#[test]
fn a_power_cut_or_kill_at_any_sync_leaves_a_prefix_with_all_that_was_acknowledged() {
    let (mut checked, mut rolls) = (0, 0);
    let seeds = scaled_count(12);
    for seed in 0..seeds {
        let outcome = with_seed(seed, run);
        checked += outcome.0;
        rolls += outcome.1;
    }
    assert!(
        checked as u64 > scaled_count(2_000),
        "only {checked} crashes were tried"
    );
    // Each seed writes one when it creates the catalog.
    assert!(rolls > seeds, "only {rolls} manifests were written");
}

#[test]
fn a_power_cut_or_kill_at_any_sync_of_the_first_open_is_opened_again() {
    let disk = MemFs::new();
    let open = || drop(Fixture::new(disk.clone()).open().unwrap());
    let ((), images) = Crashes::power_cuts_and_kill(20).during(&disk, 5, open);
    assert!(images.len() > 80);
    for disk in images {
        let fixture = Fixture::new(disk);
        let catalog = fixture.open().unwrap();
        let expected = shape(&flush(&catalog, &["a"], 1));
        assert_eq!(shape(&state(&fixture.open().unwrap())), expected);
        assert_exact_files(&fixture, &catalog);
    }
}
