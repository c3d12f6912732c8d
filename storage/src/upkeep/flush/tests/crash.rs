//! Power loss and process kill at every sync while log entries are appended and applied to a
//! keyspace. The keyspace must recover to a prefix of the entries, never ahead of the log.

use std::collections::BTreeMap;

use kelp_seams::Rng;

use super::*;
use crate::crash_driver::{CrashDriver, Crashes, scaled_count, with_seed};

/// Operations of each entry: the applied record, one put and one delete.
const OPERATIONS: u64 = 3;

/// The key that entry `index` puts, and the one it deletes. In turns, entries write many keys,
/// which fill memtables, and so few that memtables are rebuilt.
fn keys(index: u64) -> (Bytes, Bytes) {
    let key_count = if index % 80 < 30 { 97 } else { 3 };
    let key = |number: u64| Bytes::from(format!("key {:03}", number % key_count));
    (key(index * 31), key(index * 17 + 5))
}

/// The state after the first `count` entries.
fn model(count: u64) -> BTreeMap<Bytes, Bytes> {
    let mut state = BTreeMap::new();
    for index in 0..count {
        let (put, delete) = keys(index);
        state.insert(Bytes::from("applied"), Bytes::from(index.to_string()));
        state.insert(put, value(index));
        state.remove(&delete);
    }
    state
}

fn value(index: u64) -> Bytes {
    Bytes::from(vec![index.to_le_bytes()[0]; 390])
}

fn apply(keyspace: &Keyspace, index: u64) {
    let (put, delete) = keys(index);
    let mut batch = WriteBatch::new();
    batch.put("applied", index.to_string());
    batch.put(put, value(index));
    batch.delete(delete);
    keyspace.write(batch).unwrap();
}

type Image = crate::crash_driver::Image<(), Entries>;

/// The numbers of entries known to be flushed, and submitted.
#[derive(Clone, Copy, Default)]
struct Entries {
    flushed: u64,
    submitted: u64,
}

/// Returns the number of applied entries on `disk`, after checking keyspace and log against it.
fn check_shown(disk: &MemFs) -> u64 {
    let fixture = Fixture::on(disk.clone());
    let log = fixture.database.log_of(0);
    let logged = log.last().map_or(0, |last| last.index.get() + 1);
    let view = fixture.view();
    let applied = view.sequence().get() / OPERATIONS;
    assert_eq!(applied * OPERATIONS, view.sequence().get(), "half an entry");
    assert!(
        applied <= logged,
        "{applied} entries were flushed and the log holds {logged}"
    );
    let found: BTreeMap<_, _> = scan(&view, Direction::Forward).into_iter().collect();
    assert_eq!(found, model(applied), "no prefix of the entries");
    drop(view);
    check_files(&fixture);
    applied
}

fn check(image: &Image, rng: &dyn Rng) {
    let shown = check_shown(&image.disk);
    let Entries { flushed, submitted } = image.facts;
    assert!(
        (flushed..=submitted).contains(&shown),
        "{shown} of {submitted} entries, {flushed} were flushed"
    );
    let again = check_shown(&image.disk.crash_clone(rng));
    assert_eq!(again, shown, "what was shown is durable");
}

/// Runs one seed and returns the numbers of images checked and of memtables rebuilt.
fn run(seed: u64) -> (usize, u64) {
    let rng = SeededRng::new(seed);
    let fixture = Fixture::new();
    let driver = CrashDriver::<(), Entries>::new(());
    driver.watch(&fixture.disk, Crashes::POWER_CUT_AND_KILL, seed + 1_000);
    let (inside, pinned) = (driver.clone(), fixture.keyspace.clone());
    fixture.on_flushed(Arc::new(move || {
        let last = pinned.sources().version().last_sequence().get();
        inside.with_facts(|entries| entries.flushed = last / OPERATIONS);
    }));
    let log = fixture.database.log_of(0);
    let mut index = 0;
    for _ in 0..330 {
        match rng.next_u64() % 16 {
            0..8 => {
                log.append_one(index, vec![1; 60]);
                driver.with_facts(|entries| entries.submitted = index + 1);
                apply(&fixture.keyspace, index);
                index += 1;
            }
            8..13 => {
                for _ in 0..rng.next_u64() % 8 {
                    fixture.stage.executor.step_one();
                }
            }
            13 => fixture.keyspace.flush(),
            14 => {
                // The log finds no space for a while; a flush must not overtake it.
                let (faults, count) = (&fixture.faults, rng.next_u64() % 4);
                faults.fail_times(FaultOperation::Write, "*.wal", count, ENOSPC);
            }
            _ => {
                fixture.run();
                fixture.stage.clock.advance(Duration::from_millis(100));
            }
        }
        for image in driver.take_images() {
            check(&image, &rng);
        }
    }
    // Closing the database writes the queued records.
    fixture.faults.clear();
    (driver.taken_count(), fixture.metrics().memtable_rebuilds)
}

#[test]
fn a_power_cut_or_kill_at_any_sync_leaves_a_prefix_that_the_log_holds() {
    let seeds = scaled_count(6);
    let runs: Vec<_> = (0..seeds).map(|seed| with_seed(seed, run)).collect();
    let rebuilds: u64 = runs.iter().map(|(_, rebuilds)| rebuilds).sum();
    assert!(rebuilds >= seeds, "only {rebuilds} memtables were rebuilt");
    let checked: usize = runs.iter().map(|(checked, _)| checked).sum();
    assert!(
        checked as u64 > 84 * seeds,
        "only {checked} crashes were tried"
    );
}

#[test]
fn a_flush_waits_for_the_log_and_never_overtakes_it() {
    let fixture = Fixture::new();
    fixture.run();
    fixture
        .faults
        .fail_always(FaultOperation::Write, "*.wal", ENOSPC);
    let log = fixture.database.log_of(0);
    log.append_one(0, "entry");
    apply(&fixture.keyspace, 0);
    fixture.settle();
    assert_eq!(fixture.metrics().flushes, 0);
    assert_eq!(check_shown(&fixture.disk.kill_clone()), 0);
    fixture.faults.clear();
    fixture.stage.pass(Duration::from_millis(100));
    assert_eq!(fixture.metrics().flushes, 1);
    assert_eq!(
        check_shown(&fixture.disk.crash_clone(&SeededRng::new(1))),
        1
    );
}
