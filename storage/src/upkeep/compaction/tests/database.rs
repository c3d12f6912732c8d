//! Whole databases with tiny limits against a map, through flushes, compactions and restarts.

use std::collections::BTreeMap;
use std::ops::{Bound, Deref};
use std::path::PathBuf;

use bytes::Bytes;
use kelp_seams::{Rng, SeededRng};

use crate::base::direction::Direction;
use crate::crash_driver::{scaled_count, with_seed};
use crate::database::DatabaseOptions;
use crate::database::tests::stage::{Fixture, Site};
use crate::disk::vfs::{MemFs, Vfs};
use crate::entries::batch::WriteBatch;
use crate::entries::key_range::Bounds;
use crate::keyspace::read_view::ReadView;
use crate::tables::catalog::{CompactionStyle, KeyspaceOptions};

pub(super) type Model = BTreeMap<Bytes, Bytes>;

/// A keyspace and its model.
pub(super) struct Subject {
    fixture: Fixture,
    pub(super) model: Model,
    pub(super) rng: SeededRng,
    key_count: u64,
}

impl Deref for Subject {
    type Target = Fixture;

    fn deref(&self) -> &Fixture {
        &self.fixture
    }
}

pub(super) fn options() -> DatabaseOptions {
    DatabaseOptions {
        memtable_bytes: 2 << 10,
        table_bytes: 512,
        level_base_bytes: 2 << 10,
        level_0_compaction_tables: 2,
        level_0_stop_tables: 8,
        ..DatabaseOptions::for_tests()
    }
}

/// Enough that flushes and compactions are divided into the most key ranges.
pub(super) const MANY_CORES: usize = 16;

pub(super) fn open(disk: MemFs) -> Fixture {
    open_with_cores(disk, 1)
}

fn open_with_cores(disk: MemFs, core_count: usize) -> Fixture {
    let site = Site::with_cores(disk, options(), core_count);
    site.with_keyspace("state", KeyspaceOptions::unlogged())
}

/// Writes a key, and steps the jobs until a write stall has ended.
pub(super) fn put_and_wait(fixture: &Fixture, key: &[u8], value: &[u8]) {
    fixture.insert(key, value).unwrap();
    while !fixture.has_room() {
        assert!(fixture.stage.executor.step_one(), "the stall never ends");
    }
}

impl Subject {
    pub(super) fn new(seed: u64, key_count: u64) -> Self {
        Self::with_cores(seed, key_count, 1)
    }

    pub(super) fn with_cores(seed: u64, key_count: u64, core_count: usize) -> Self {
        Self {
            fixture: open_with_cores(MemFs::new(), core_count),
            model: Model::new(),
            rng: SeededRng::new(seed),
            key_count,
        }
    }

    pub(super) fn below(&self, limit: u64) -> u64 {
        self.rng.next_u64() % limit
    }

    fn key(&self) -> Bytes {
        let number = self.below(self.key_count);
        // Some keys are long, one is empty.
        match number {
            0 => Bytes::new(),
            1..8 => Bytes::from(format!("{number:0>90}")),
            _ => Bytes::from(number.wrapping_mul(0x9E37_79B9).to_be_bytes().to_vec()),
        }
    }

    /// A key a few fiftieths of the key range after `key`.
    fn key_behind(&self, key: &Bytes) -> Bytes {
        match <[u8; 8]>::try_from(key.as_ref()) {
            Ok(number) => {
                let step = self.key_count.wrapping_mul(0x9E37_79B9) / 50;
                let behind = u64::from_be_bytes(number).saturating_add(step);
                Bytes::copy_from_slice(&behind.to_be_bytes())
            }
            Err(_) => Bytes::from([key.as_ref(), &[0xFF]].concat()),
        }
    }

    fn value(&self) -> Bytes {
        let mut value = vec![0; usize::try_from(self.below(60)).unwrap()];
        self.rng.fill(&mut value);
        value.into()
    }

    /// Writes one batch of puts and deletes.
    pub(super) fn write(&mut self) {
        let mut batch = WriteBatch::new();
        for _ in 0..=self.below(6) {
            let key = self.key();
            if self.below(30) == 0 {
                let (start, end) = (key.clone(), self.key_behind(&key));
                self.model.retain(|key, _| *key < start || end <= *key);
                batch.delete_range(start, end);
            } else if self.below(4) == 0 {
                batch.delete(key.clone());
                self.model.remove(&key);
            } else {
                let value = self.value();
                batch.put(key.clone(), value.clone());
                self.model.insert(key, value);
            }
        }
        self.keyspace.write(batch).unwrap();
    }

    /// Everything that was flushed is there after a restart.
    fn reopen(&mut self) {
        self.settle();
        self.fixture = self.reopened();
        self.run();
    }

    /// Reads some keys and a range in both directions.
    fn check_some(&self) {
        let view = self.keyspace.view();
        for _ in 0..3 {
            let key = self.key();
            assert_eq!(view.get(&key).unwrap(), self.model.get(&key).cloned());
        }
        let (start, end) = (self.key(), self.key());
        let (start, end) = (start.clone().min(end.clone()), start.max(end));
        let bounds = (Bound::Included(start), Bound::Excluded(end));
        check_range(&view, &self.model, &bounds, 30);
    }

    fn check_all(&self) {
        check_all(&self.keyspace.view(), &self.model);
    }

    /// The table files on the disk.
    pub(super) fn table_file_bytes(&self) -> u64 {
        let length = |path: &PathBuf| self.disk.open(path).unwrap().len().unwrap();
        self.disk.paths_with(".sst").iter().map(length).sum()
    }

    fn deep_levels(&self) -> usize {
        let metrics = self.database.metrics();
        metrics.level_tables[1..]
            .iter()
            .filter(|count| **count > 0)
            .count()
    }
}

pub(super) fn check_all(view: &ReadView, model: &Model) {
    let all = (Bound::Unbounded, Bound::Unbounded);
    check_range(view, model, &all, usize::MAX);
    for (key, value) in model {
        assert_eq!(view.get(key).unwrap().as_ref(), Some(value));
    }
}

/// The first entries in both directions.
fn check_range(view: &ReadView, model: &Model, bounds: &Bounds, count_max: usize) {
    let range = model.range::<Bytes, _>((bounds.0.as_ref(), bounds.1.as_ref()));
    let expected = range.clone().take(count_max);
    let scan = |direction| view.range(bounds.clone(), direction).take(count_max);
    let found = scan(Direction::Forward).map(Result::unwrap);
    assert!(found.eq(expected.map(copy)), "forward");
    let expected = range.rev().take(count_max);
    let found = scan(Direction::Reverse).map(Result::unwrap);
    assert!(found.eq(expected.map(copy)), "in reverse");
}

fn copy((key, value): (&Bytes, &Bytes)) -> (Bytes, Bytes) {
    (key.clone(), value.clone())
}

fn run(seed: u64, actions: usize, core_count: usize) -> usize {
    let mut subject = Subject::with_cores(seed, 2_500, core_count);
    let mut views: Vec<(ReadView, Model)> = Vec::new();
    let mut levels = 0;
    for _ in 0..actions {
        match subject.below(40) {
            0..24 => subject.write(),
            24..34 => {
                // Stop the jobs at a random step.
                for _ in 0..subject.below(12) {
                    subject.stage.executor.step_one();
                }
            }
            34 => subject.settle(),
            35 => views.push((subject.keyspace.view(), subject.model.clone())),
            36 if !views.is_empty() => {
                let place = usize::try_from(subject.below(views.len() as u64)).unwrap();
                let (view, model) = views.swap_remove(place);
                check_all(&view, &model);
            }
            37 if subject.below(10) == 0 => {
                views.clear();
                subject.reopen();
                subject.check_all();
            }
            _ => subject.run(),
        }
        subject.check_some();
        levels = levels.max(subject.deep_levels());
    }
    for (view, model) in views {
        check_all(&view, &model);
    }
    subject.settle();
    subject.check_all();
    let metrics = subject.metrics();
    assert_eq!((metrics.zombie_tables, metrics.zombie_bytes), (0, 0));
    assert_eq!(
        subject.table_file_bytes(),
        metrics.level_bytes.iter().sum::<u64>()
    );
    levels
}

#[test]
fn random_operations_match_the_model_across_compactions() {
    for seed in 0..scaled_count(4) {
        let levels = with_seed(seed, |seed| run(seed, 1_500, 1));
        assert!(levels >= 3, "seed {seed} has {levels} levels below L0");
    }
}

#[test]
fn random_operations_match_the_model_while_key_ranges_are_merged_side_by_side() {
    for seed in 0..scaled_count(8) {
        let levels = with_seed(seed, |seed| run(seed, 1_500, MANY_CORES));
        assert!(levels >= 3, "seed {seed} has {levels} levels below L0");
    }
}

#[test]
fn overwriting_everything_many_times_leaves_about_one_copy_on_the_disk() {
    let subject = Subject::new(1, 1);
    let mut live = 0;
    for round in 0..10_u64 {
        live = 0;
        for number in 0..3_000_u64 {
            let mut value = vec![0; 40];
            subject.rng.fill(&mut value);
            value[..8].copy_from_slice(&round.to_be_bytes());
            let key = number.wrapping_mul(0x9E37_79B9).to_be_bytes();
            live += key.len() + value.len();
            put_and_wait(&subject, &key, &value);
        }
    }
    subject.settle();
    let metrics = subject.metrics();
    let bottom = metrics.level_bytes[6];
    let all = subject.table_file_bytes();
    assert_eq!(
        all,
        metrics.level_bytes.iter().sum::<u64>(),
        "no file is left over"
    );
    assert!(
        bottom > live as u64,
        "all of it is there, with what a table costs"
    );
    let options = options();
    let in_l0 = 2 * options.memtable_bytes as u64;
    // Each level may hold a tenth of the one below, and is over that by less than two tables.
    let bound = bottom + bottom / 9 + in_l0 + 5 * 2 * options.table_bytes;
    assert!(
        all <= bound,
        "{all} bytes are more than {bound}; {:?}",
        metrics.level_bytes
    );
    assert_eq!(metrics.compaction_debt_bytes, 0);
    let entries = subject.keyspace.view().scan_all(Direction::Forward);
    assert_eq!(entries.count(), 3_000);
}

#[test]
fn a_database_at_rest_works_no_more() {
    let mut subject = Subject::new(3, 2_000);
    for _ in 0..500 {
        subject.write();
    }
    subject.settle();
    let before = subject.metrics().compaction_written_bytes;
    subject.reopen();
    for _ in 0..3 {
        subject.settle();
    }
    assert_eq!(subject.metrics().compaction_written_bytes, 0);
    assert!(before > 0);
}

#[test]
fn sorted_runs_read_as_a_map_says_and_stay_few() {
    let seeds = (0..scaled_count(3)).map(|seed| (seed, 1));
    for (seed, core_count) in seeds.chain([(0, MANY_CORES)]) {
        let mut subject = Subject::with_cores(seed, 2_000, core_count);
        let tiered = KeyspaceOptions::unlogged().with_style(CompactionStyle::SizeTiered);
        subject.fixture.keyspace = subject.database.keyspace_with("runs", tiered).unwrap();
        let mut runs_max = 0;
        for round in 0..1_500 {
            subject.write();
            match subject.below(12) {
                0 => subject.check_some(),
                1 => subject.settle(),
                _ => drop(subject.stage.executor.step_one()),
            }
            runs_max = runs_max.max(subject.deep_levels());
            if round % 500 == 498 {
                let metrics = subject.metrics();
                let flushed = metrics.flush_bytes;
                let written = metrics.compaction_written_bytes + flushed;
                assert!(
                    written < 6 * flushed,
                    "{written} bytes are written for {flushed}"
                );
            } else if round % 500 == 499 {
                subject.reopen();
                subject.check_all();
            }
        }
        assert!(runs_max > 1, "seed {seed} never has more than one run");
    }
}
