//! Flushes during a rewrite of their store.

use kelp_seams::Rng;

use super::*;
use crate::crash_driver::{CrashDriver, Crashes, scaled_count};

/// One random batch. Large values make a rewrite take many steps.
fn random_batch(fixture: &mut Modelled, rng: &SeededRng, value_bytes: usize) -> WriteBatch {
    let draw = |end: u64| u32::try_from(rng.next_u64() % end).unwrap();
    let mut batch = WriteBatch::new();
    for _ in 0..=draw(8) {
        let number = draw(100);
        match draw(8) {
            0 if fixture.kind() == KeyspaceKind::Tree => {
                let range = key(number)..key(number + 4);
                fixture.expected.retain(|kept, _| !range.contains(kept));
                batch.remove_range(range);
            }
            0 | 1 => {
                fixture.expected.remove(&key(number));
                batch.delete(key(number));
            }
            _ => {
                let value = Bytes::from(rng.next_u64().to_le_bytes().repeat(value_bytes / 8));
                fixture.expected.insert(key(number), value.clone());
                batch.put(key(number), value);
            }
        }
    }
    batch
}

fn filled(kind: KeyspaceKind, value_bytes: usize, options: DatabaseOptions) -> Modelled {
    let mut fixture = Modelled::on(MemFs::new(), kind, options);
    fixture.change(0..100, |_| Some(vec![1; value_bytes].into()));
    fixture.flush();
    fixture
}

/// Rewrites the store while writes and flushes never stop. Calls `submit` before each write.
fn rewrite_under_load(
    fixture: &mut Modelled,
    seed: u64,
    value_bytes: usize,
    mut submit: impl FnMut(&Rows),
) -> Result<(), StorageError> {
    let (rng, outcome) = (SeededRng::new(seed), fixture.request_compaction());
    for _ in 0..10_000 {
        if fixture.frozen_memtables() < 2 && fixture.sources().active().is_empty() {
            let batch = random_batch(fixture, &rng, value_bytes);
            submit(&fixture.expected);
            fixture.write(batch).unwrap();
            fixture.keyspace.flush();
        }
        if !fixture.stage.executor.step_one() {
            fixture.stage.clock.advance(Duration::from_millis(100));
        }
        if let Ok(outcome) = outcome.try_recv() {
            return outcome;
        }
    }
    panic!("the rewrite does not end");
}

fn edition(fixture: &Modelled) -> u64 {
    fixture
        .sources()
        .version()
        .store()
        .unwrap()
        .meta()
        .root
        .edition
}

#[test]
fn a_rewrite_has_all_that_was_flushed_meanwhile() {
    for (seed, kind) in (0..scaled_count(16)).zip(KINDS.into_iter().cycle()) {
        let mut fixture = filled(kind, 100_000, uncached());
        let (before, flushes) = (fixture.stores(), fixture.metrics().flushes);
        rewrite_under_load(&mut fixture, seed, 50_000, |_| {}).unwrap();
        assert!(fixture.metrics().flushes > flushes + 2 && edition(&fixture) > 2);
        fixture.flush();
        assert_ne!(fixture.stores()[0].0, before[0].0);
        fixture.check();
        assert!(reopened(fixture.disk.kill_clone(), kind) == fixture.expected);
    }
}

#[test]
fn a_rewrite_beside_flushes_survives_a_crash_at_each_sync() {
    for (seed, kind) in (0..scaled_count(32)).zip(KINDS.into_iter().cycle()) {
        let mut fixture = filled(kind, 200, options());
        let driver = CrashDriver::<Rows>::new(fixture.expected.clone());
        driver.watch(&fixture.disk, Crashes::POWER_CUT_AND_KILL, seed);
        let submit = |rows: &Rows| {
            driver.acknowledge(Durability::Os);
            driver.submit(rows.clone());
        };
        rewrite_under_load(&mut fixture, seed, 200, submit).unwrap();
        assert!(edition(&fixture) > 1);
        fixture.flush();
        for image in driver.take_images() {
            assert!(image.allows(&reopened(image.disk.clone(), kind)), "{seed}");
        }
    }
}

#[test]
fn a_rewrite_beside_flushes_survives_a_fault_at_each_operation() {
    for (kind, files) in KINDS
        .into_iter()
        .flat_map(|own| [(own, "*.store"), (own, "MANIFEST-*")])
    {
        let mut failed_count = 0;
        for skip in 0.. {
            let mut fixture = filled(kind, 200, options());
            let before = fixture.faults.operation_count();
            fixture
                .faults
                .add(FaultRule::once(None, skip, Fault::Errno(EIO)).for_files(files));
            failed_count += u32::from(rewrite_under_load(&mut fixture, 1, 200, |_| {}).is_err());
            let count = fixture.faults.operation_count() - before;
            fixture.faults.clear();
            fixture.stage.pass(Duration::from_secs(1));
            fixture.flush();
            fixture.check();
            assert!(
                reopened(fixture.disk.crash_clone(&SeededRng::new(skip)), kind) == fixture.expected
            );
            if skip >= count {
                break;
            }
        }
        assert!(failed_count >= 2, "{kind}, {files}");
    }
}

#[test]
fn flushes_wait_while_the_tracked_keys_take_the_memory_of_a_memtable() {
    let mut fixture = filled(KeyspaceKind::Tree, 8, DatabaseOptions::for_tests());
    let tracker = fixture.try_lock_updates().unwrap().track_changes();
    let mut rounds = 0..100;
    while fixture.frozen_memtables() == 0 {
        fixture.put(0..10, rounds.next().expect("a flush waits"));
        fixture.attempt_flush();
    }
    assert!((8 << 10..9 << 10).contains(&tracker.take().unwrap().bytes()));
    fixture.stage.idle();
    assert_eq!(fixture.frozen_memtables(), 0);
}

#[test]
fn a_flush_that_is_due_and_has_to_wait_keeps_no_job_busy() {
    let fixture = Fixture::new();
    let guard = fixture.try_lock_updates().unwrap();
    for number in 0..6 {
        fixture.put_one(key(number), "value");
        fixture.run();
        fixture.stage.pass(Duration::from_secs(2));
    }
    assert_eq!(fixture.frozen_memtables(), 4);
    drop(guard);
    fixture.run();
    assert_eq!(fixture.memtable_usage().entries, 0);
}
