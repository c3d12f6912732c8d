//! Installing a snapshot in place of a keyspace's contents.

use std::assert_matches;
use std::sync::Mutex;

use super::*;
use crate::crash_driver::{CrashDriver, Crashes, Image};
use crate::database::tests::stage::Site;
use crate::tables::pinned::PinnedVersion;
use crate::tables::staged::StagedVersion;

type Outcomes = Arc<Mutex<Vec<Result<(), StorageError>>>>;

/// A flushed state of another database: 60 keys in several tables, at sequence number 63.
fn shipped() -> (Fixture, PinnedVersion) {
    let site = Site::seeded(MemFs::new(), DatabaseOptions::for_tests(), 2);
    let fixture = site.with_keyspace("test", KeyspaceOptions::unlogged());
    for number in 0..60 {
        fixture.put_one(format!("shipped {number:02}"), vec![number; 300]);
    }
    for key in ["shipped 07", "shipped 59", "never"] {
        fixture.delete_one(key);
    }
    fixture.settle();
    let pinned = fixture.pin();
    assert!(pinned.file_count() > 1);
    (fixture, pinned)
}

fn stage(fixture: &Fixture, pinned: &PinnedVersion) -> Result<StagedVersion, StorageError> {
    let mut staging = fixture
        .database
        .stage(&fixture.keyspace, &pinned.description())?;
    for index in 0..pinned.file_count() {
        let mut offset = 0;
        while offset < pinned.file_bytes(index) {
            let piece = pinned.read(index, offset, 1_000)?;
            staging.write(index, offset, &piece)?;
            offset += u64::try_from(piece.len()).unwrap();
        }
    }
    staging.finish()
}

fn install(fixture: &Fixture, staged: StagedVersion) -> Outcomes {
    let outcomes = Outcomes::default();
    let inside = Arc::clone(&outcomes);
    let done = Box::new(move |result| inside.lock().unwrap().push(result));
    fixture.install(staged, done);
    outcomes
}

fn succeeded(outcomes: &Outcomes) -> bool {
    matches!(outcomes.lock().unwrap().as_slice(), [Ok(())])
}

/// State of the keyspace before: some of it in tables, some frozen, some active.
fn fill_old(fixture: &Fixture) {
    for number in 0..40 {
        fixture.put_one(format!("old {number:02}"), vec![number; 200]);
    }
    fixture.settle();
    fixture.put_one("old active", "value");
    fixture.freeze_active();
    fixture.put_one("shipped 01", "old value");
}

#[test]
fn an_installed_state_replaces_everything_and_old_views_stay() {
    let (source, pinned) = shipped();
    let expected = all(&source);
    let fixture = Fixture::new();
    fill_old(&fixture);
    let old = fixture.view();
    let (old_entries, newest) = (all(&fixture), old.sequence());
    let staged = stage(&fixture, &pinned).unwrap();
    assert_eq!(scan(&staged.view(), Direction::Forward), expected);
    let outcomes = install(&fixture, staged);
    fixture.run();
    assert!(succeeded(&outcomes));
    assert_eq!(all(&fixture), expected);
    assert_eq!(fixture.metrics().frozen_memtables, 0);
    assert_eq!(scan(&old, Direction::Forward), old_entries);
    let first = fixture.put_one("later", "value").first;
    assert!(first > newest && first > pinned.view().sequence());
    drop(old);
    check_files(&fixture);
    fixture.settle();
    let fixture = fixture.reopened();
    assert_eq!(all(&fixture).len(), expected.len() + 1);
    assert!(fixture.view().sequence() >= first);
    check_files(&fixture);
}

#[test]
fn an_install_waits_for_the_log_and_ends_the_flush_that_waits_too() {
    let (source, pinned) = shipped();
    let fixture = Fixture::new();
    let staged = stage(&fixture, &pinned).unwrap();
    fixture.run();
    fixture
        .faults
        .fail_always(FaultOperation::Write, "*.wal", ENOSPC);
    let log = fixture.database.log_of(0);
    log.append_one(0, "a tail that may contradict it");
    fixture.put_one("old", "value");
    fixture.settle();
    assert_eq!(fixture.metrics().flushes, 0);
    let outcomes = install(&fixture, staged);
    fixture.run();
    assert!(outcomes.lock().unwrap().is_empty());
    assert_eq!(all(&Fixture::on(fixture.disk.kill_clone())), []);
    fixture.faults.clear();
    fixture.stage.pass(Duration::from_millis(100));
    assert!(succeeded(&outcomes));
    assert_eq!(all(&fixture), all(&source));
    assert_eq!(fixture.metrics().flushes, 0);
    check_files(&fixture);
}

#[test]
fn an_install_that_waits_is_answered_when_the_database_is_closed() {
    let (_source, pinned) = shipped();
    for steps in 0..6 {
        let fixture = Fixture::new();
        let late = stage(&fixture, &pinned).unwrap();
        let staged = stage(&fixture, &pinned).unwrap();
        let outcomes = install(&fixture, staged);
        for _ in 0..steps {
            fixture.stage.executor.step_one();
        }
        fixture.database.close().unwrap();
        let outcomes = outcomes.lock().unwrap();
        assert_eq!(outcomes.len(), 1, "after {steps} steps");
        let installed = outcomes[0].is_ok();
        drop(outcomes);
        let reopened = Fixture::on(fixture.disk.clone());
        assert_eq!(all(&reopened).is_empty(), !installed);
        let late = install(&fixture, late);
        assert_matches!(late.lock().unwrap().as_slice(), [Err(StorageError::Closed)]);
    }
}

#[test]
fn a_power_cut_or_kill_at_any_sync_of_an_install_leaves_the_old_state_or_the_new_one() {
    let (source, pinned) = shipped();
    let new = all(&source);
    let (mut old_seen, mut new_seen) = (0, 0);
    for seed in 0..10 {
        let rng = SeededRng::new(seed);
        let fixture = Fixture::new();
        fill_old(&fixture);
        fixture.settle();
        let old = all(&fixture);
        let staged = stage(&fixture, &pinned).unwrap();
        let driver = CrashDriver::<()>::new(());
        driver.watch(&fixture.disk, Crashes::POWER_CUT_AND_KILL, seed + 100);
        let outcomes = install(&fixture, staged);
        let mut certain = false;
        for step in 0..60 {
            if step % 7 == 3 && !certain {
                // Concurrent writes are discarded with the old state, and their flush is declined.
                fixture.put_one("meanwhile", vec![0; 100]);
                fixture.keyspace.flush();
            }
            fixture.stage.executor.step_one();
            let was_certain = std::mem::replace(&mut certain, succeeded(&outcomes));
            for Image { disk, .. } in driver.take_images() {
                let image = Fixture::on(disk.clone());
                let mut found = all(&image);
                found.retain(|(key, _)| key != "meanwhile");
                if found == new {
                    new_seen += 1;
                } else {
                    assert!(found == old && !was_certain, "seed {seed}, step {step}");
                    old_seen += 1;
                }
                check_files(&image);
                let again = all(&Fixture::on(disk.crash_clone(&rng)));
                assert!(again.len().abs_diff(found.len()) <= 1, "shown is durable");
            }
        }
        assert!(succeeded(&outcomes));
    }
    assert!(old_seen > 10 && new_seen > 10, "{old_seen} and {new_seen}");
}

#[test]
fn a_failed_install_is_reported_once_and_leaves_the_keyspace_intact() {
    let (source, pinned) = shipped();
    let new = all(&source);
    let mut failed = 0;
    for name in ["*.sst", "MANIFEST-*", "CURRENT*", "data"] {
        for skip in 0..12 {
            let fixture = Fixture::new();
            fill_old(&fixture);
            fixture.settle();
            let old = all(&fixture);
            let staged = stage(&fixture, &pinned).unwrap();
            let rule = FaultRule::once(None, skip, Fault::Errno(EIO));
            fixture.faults.add(rule.for_files(name));
            let outcomes = install(&fixture, staged);
            fixture.run();
            fixture.faults.clear();
            assert_eq!(outcomes.lock().unwrap().len(), 1);
            let expected = if succeeded(&outcomes) { &new } else { &old };
            assert_eq!(&all(&fixture), expected, "{name} after {skip}");
            failed += u32::from(!succeeded(&outcomes));
            let killed = all(&Fixture::on(fixture.disk.kill_clone()));
            assert!(killed == new || killed == old, "{name} after {skip}");
            fixture.put_one("more", "value");
            fixture.settle();
            fixture.stage.pass(Duration::from_secs(20));
            let reopened = fixture.reopened();
            assert_eq!(all(&reopened).len(), expected.len() + 1);
            check_files(&reopened);
        }
    }
    assert!(failed > 1, "only {failed} installs failed");
}

#[test]
fn no_crash_brings_back_an_install_that_failed() {
    let (source, pinned) = shipped();
    for (operation, is_over) in [
        (FaultOperation::Sync, false),
        (FaultOperation::Write, false),
        (FaultOperation::Sync, true),
    ] {
        let mut fixture = Fixture::new();
        fixture.keyspace = fixture.database.keyspace("logged").unwrap();
        fixture.put_one("before", "value");
        fixture.settle();
        let staged = stage(&fixture, &pinned).unwrap();
        fixture.run();
        let count = if is_over { u64::MAX } else { 1 };
        fixture.faults.fail_times(operation, "MANIFEST-*", count, 5);
        let outcomes = install(&fixture, staged);
        fixture.run();
        assert_matches!(outcomes.lock().unwrap().as_slice(), [Err(_)]);
        let batch = WriteBatch::of_put("after", "value");
        let written = fixture.write(batch);
        // If the state after a crash is unknown, no more writes are acknowledged.
        assert_eq!(written.is_err(), is_over, "{written:?}");
        if is_over {
            assert_matches!(written, Err(StorageError::Poisoned(_)));
            continue;
        }
        fixture.run();
        let mut killed = Fixture::on(fixture.disk.kill_clone());
        killed.keyspace = killed.database.keyspace("logged").unwrap();
        let keys: Vec<_> = all(&killed).into_iter().map(|(key, _)| key).collect();
        assert_eq!(keys, ["after", "before"]);
    }
    drop(source);
}
