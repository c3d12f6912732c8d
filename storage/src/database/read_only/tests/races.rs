//! The writer acts between any two file operations of the reader, and the other way round.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use kelp_seams::{Rng, SeededRng};

use super::probe::Probe;
use super::writer::Writer;
use super::{follow, follow_on};
use crate::database::tests::stage::Stage;
use crate::disk::vfs::{HookedFs, MemFs};
use crate::{Durability, OpenError, ReadOnlyDatabase};

/// A writer, and a disk on which a reader meets it.
struct Race {
    writer: Arc<Mutex<Writer>>,
    disk: HookedFs<Probe>,
}

impl Race {
    fn after(steps: usize) -> Self {
        let disk = MemFs::new();
        let mut writer = Writer::new(disk.clone());
        writer.run(steps);
        Self {
            writer: Arc::new(Mutex::new(writer)),
            disk: Probe::on(disk),
        }
    }

    /// Calls `read`, while the writer does `steps()` steps before each file operation. Checks that
    /// the reader gets one of the states from the newest on, and returns it.
    fn check(
        &self,
        mut steps: impl FnMut() -> usize + Send + 'static,
        read: impl FnOnce() -> ReadOnlyDatabase,
    ) -> ReadOnlyDatabase {
        let history = Arc::clone(&self.writer.lock().unwrap().history);
        let newest = history.lock().unwrap().acknowledged;
        let writer = Arc::clone(&self.writer);
        self.disk
            .hook()
            .set_action(move || writer.lock().unwrap().run(steps()));
        let reader = read();
        self.disk.hook().clear_action();
        history.lock().unwrap().find(&reader, newest);
        reader
    }

    fn operations(&self) -> usize {
        self.disk.hook().operations.load(Ordering::Relaxed)
    }
}

/// `steps` before operation number `at`, and none before the others.
fn once(at: usize, steps: usize) -> impl FnMut() -> usize {
    let mut numbers = 0..;
    move || if numbers.next() == Some(at) { steps } else { 0 }
}

fn refreshed(mut reader: ReadOnlyDatabase) -> ReadOnlyDatabase {
    reader.refresh().unwrap();
    reader
}

#[test]
fn the_writer_may_act_before_any_operation_of_an_open() {
    // Two steps ingest or clear, and write. Twelve restart the writer and replace all files.
    for (before, steps) in [(6, 2), (11, 12), (17, 2)] {
        for at in 0.. {
            let race = Race::after(before);
            race.check(once(at, steps), || follow(race.disk.clone()));
            if race.operations() <= at {
                break;
            }
        }
    }
}

#[test]
fn the_writer_may_act_before_any_operation_of_a_refresh() {
    for (before, behind, steps) in [(4, 2, 2), (2, 9, 12), (15, 4, 2), (20, 1, 2)] {
        for at in 0.. {
            let race = Race::after(before);
            let reader = follow(race.disk.clone());
            race.writer.lock().unwrap().run(behind);
            let begun = race.operations();
            race.check(once(at, steps), || refreshed(reader));
            if race.operations() - begun <= at {
                break;
            }
        }
    }
}

#[test]
fn a_reader_keeps_up_with_a_writer_that_acts_at_random() {
    for seed in 0..3 {
        let race = Race::after(0);
        let rng = Arc::new(SeededRng::new(seed));
        let mut reader = follow(race.disk.clone());
        for _ in 0..60 {
            let rng = Arc::clone(&rng);
            let steps = move || match rng.next_u64() % 200 {
                0 => 20,
                draw => usize::from(draw < 12),
            };
            reader = race.check(steps, || refreshed(reader));
        }
    }
}

#[test]
fn the_reader_may_refresh_or_open_within_any_operation_of_the_writer() {
    let disk = MemFs::new();
    let hooked = Probe::on(disk.clone());
    let mut writer = Writer::new(hooked.clone());
    let history = Arc::clone(&writer.history);
    let (mut reader, mut seen) = (follow(disk.clone()), 0);
    hooked.hook().set_action(move || {
        let history = history.lock().unwrap();
        reader.refresh().unwrap();
        seen = history.find(&reader, seen.max(history.acknowledged));
        history.find(&follow(disk.clone()), seen);
    });
    writer.run(30);
    hooked.hook().clear_action();
    assert!(writer.database.metrics().manifest_rolls > 0);
}

#[test]
fn a_database_that_is_being_created_is_missing_or_empty() {
    let disk = MemFs::new();
    let hooked = Probe::on(disk.clone());
    let outcomes = Arc::new(Mutex::new(Vec::new()));
    let noted = Arc::clone(&outcomes);
    hooked.hook().set_action(move || {
        let is_open = match follow_on(disk.clone()) {
            Ok(reader) => reader.keyspaces().count() == 0,
            Err(OpenError::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {
                false
            }
            Err(error) => panic!("{error}"),
        };
        noted.lock().unwrap().push(is_open);
    });
    let _database = Stage::new(Arc::new(hooked.clone())).open().unwrap();
    hooked.hook().clear_action();
    let mut outcomes = outcomes.lock().unwrap();
    outcomes.dedup();
    assert_eq!(*outcomes, [false, true]);
}

#[test]
fn a_refresh_gives_up_if_the_manifest_never_rests_and_the_next_one_succeeds() {
    let race = Race::after(3);
    let mut reader = follow(race.disk.clone());
    let (writer, mut numbers) = (Arc::clone(&race.writer), 0..);
    race.disk.hook().set_action(move || {
        // A round has more operations than this between its reads of the manifest.
        if numbers.next().unwrap() % 8 == 0 {
            let writer = writer.lock().unwrap();
            writer.write(Durability::Os);
            writer.flush("a");
        }
    });
    let error = reader.refresh().unwrap_err();
    assert!(matches!(error, OpenError::KeepsChanging { .. }), "{error}");
    race.disk.hook().clear_action();
    let history = Arc::clone(&race.writer.lock().unwrap().history);
    assert_eq!(history.lock().unwrap().find(&reader, 0), 3);
    race.check(|| 0, || refreshed(reader));
}
