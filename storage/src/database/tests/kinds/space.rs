//! How stores reuse disk space and give it back.

use std::assert_matches;

use super::*;
use crate::crash_driver::Crashes;
use crate::disk::vfs::VfsFile;

#[test]
fn overwrites_reuse_space_and_leave_an_old_view_whole() {
    for kind in KINDS {
        let mut fixture = Modelled::flushed(kind, 500);
        let (old, old_rows) = (fixture.keyspace.view(), fixture.expected.clone());
        let first_bytes = fixture.store_bytes();
        for round in 1..12 {
            fixture.put(0..500, round);
            fixture.flush();
        }
        // The old state, the newest one, and the one before it.
        assert!(fixture.store_bytes() <= first_bytes * 4, "{kind}");
        assert!(rows_of(&old, kind) == old_rows);
        fixture.check();
        assert_eq!(fixture.keyspace.approximate_len(), 500);
    }
}

#[test]
fn large_deletes_give_disk_space_back_when_no_view_needs_it() {
    for kind in KINDS {
        let mut fixture = Modelled::flushed(kind, 5_000);
        let (old, old_rows) = (fixture.keyspace.view(), fixture.expected.clone());
        let full_bytes = fixture.store_bytes();
        fixture.change((0..5_000).filter(|number| number % 20 != 0), |_| None);
        fixture.flush();
        assert!(fixture.keyspace.disk_bytes() < full_bytes / 4, "{kind}");
        assert!(rows_of(&old, kind) == old_rows);
        assert_eq!(fixture.stores().len(), 2);
        drop(old);
        fixture.stage.idle();
        assert_eq!(fixture.store_bytes(), fixture.keyspace.disk_bytes());
        fixture.check();
    }
}

#[test]
fn a_store_at_rest_gives_back_what_has_expired() {
    for kind in KINDS {
        let mut fixture = Modelled::new(kind);
        fixture.put(0..10, 0);
        let ttl = Duration::from_hours(2);
        for number in 10..200 {
            let keyspace = &fixture.keyspace;
            keyspace
                .insert_with_ttl(key(number), [7; 500], ttl)
                .unwrap();
            fixture.run();
        }
        fixture.flush();
        let (files, full_bytes) = (fixture.stores(), fixture.store_bytes());
        for minute in 1..=122 {
            fixture.stage.clock.advance(Duration::from_mins(1));
            fixture.stage.idle();
            assert!(minute >= 119 || fixture.stores() == files, "{kind}");
        }
        assert!(fixture.store_bytes() < full_bytes / 4, "{kind}");
        assert_eq!(fixture.keyspace.approximate_len(), 10);
        fixture.check();
    }
}

#[test]
fn a_requested_rewrite_answers_after_the_old_file_is_gone_or_with_its_error() {
    for kind in KINDS {
        let mut fixture = Modelled::new(kind);
        fixture.compact().unwrap();
        fixture.put(0..300, 0);
        fixture.flush();
        let before = fixture.stores();
        fixture
            .faults
            .fail_after(FaultOperation::Write, "*.store", 1, ENOSPC);
        assert_matches!(fixture.compact(), Err(StorageError::DiskFull { .. }));
        assert_eq!(fixture.stores(), before);
        fixture.compact().unwrap();
        let after = fixture.stores();
        assert!(after.len() == 1 && after[0].0 != before[0].0);
        fixture.check();
    }
}

#[test]
fn clear_and_drop_remove_the_store() {
    for kind in KINDS {
        let mut fixture = Modelled::flushed(kind, 300);
        fixture.keyspace.clear().unwrap();
        fixture.stage.idle();
        assert_eq!(fixture.stores(), []);
        fixture.expected.clear();
        fixture.put(5..10, 1);
        fixture.flush();
        assert!(reopened(fixture.disk.kill_clone(), kind) == fixture.expected);
        assert!(fixture.database.drop_keyspace("data").unwrap());
        fixture.stage.idle();
        assert_eq!(fixture.stores(), []);
        let walked = fixture.keyspace.walk().next();
        assert_matches!(walked, Some(Err(StorageError::KeyspaceDropped)));
    }
}

fn flush_with_fault(fixture: &Modelled, operation: FaultOperation, name: &str, errno: i32) {
    fixture.faults.fail_once(operation, name, errno);
    fixture.attempt_flush();
}

/// Lets another file take all free disk space except `left_bytes`, and returns that file.
fn fill_disk(disk: &MemFs, left_bytes: u64) -> Arc<dyn VfsFile> {
    let other = disk.create(Path::new("/other")).unwrap();
    let free_bytes = disk.free_space(directory()).unwrap();
    other.allocate(free_bytes - left_bytes).unwrap();
    other
}

/// A tree on a disk whose free space is half the size of the tree.
fn nearly_full() -> Modelled {
    let disk = MemFs::with_capacity(4 << 20);
    let mut fixture = Modelled::on(disk, KeyspaceKind::Tree, options());
    fixture.change(0..1_000, |_| Some(vec![1; 700].into()));
    fixture.flush();
    fill_disk(&fixture.disk, fixture.store_bytes() / 2);
    fixture
}

/// Calls `work`, and expects every crash during it to recover the contents that the fixture has.
fn check_crashes(fixture: &Modelled, work: impl FnOnce()) -> usize {
    fixture.database.sync().unwrap();
    let ((), images) = Crashes::POWER_CUT_AND_KILL.during(&fixture.disk, 1, work);
    for image in &images {
        assert!(reopened(image.clone(), fixture.keyspace.kind()) == fixture.expected);
    }
    images.len()
}

#[test]
fn the_state_of_a_failed_manifest_edit_is_not_overwritten_while_a_crash_may_find_it() {
    for kind in KINDS {
        let mut fixture = Modelled::flushed(kind, 100);
        fixture.put(0..100, 1);
        flush_with_fault(&fixture, FaultOperation::Sync, "MANIFEST-*", EIO);
        assert_eq!(fixture.metrics().flush_failures, 1);
        // The retry writes other bytes to the same free space.
        fixture.put(0..100, 2);
        fixture.keyspace.freeze_active();
        let images = check_crashes(&fixture, || {
            fixture.stage.clock.advance(Duration::from_secs(1));
            fixture.flush();
        });
        assert!(images >= 4);
    }
}

#[test]
fn a_tree_on_a_nearly_full_disk_is_flushed_in_parts_that_survive_crashes() {
    let mut fixture = nearly_full();
    // Every leaf changes, and there is no space for a second copy of them.
    fixture.change((0..1_000).step_by(5), |_| None);
    fixture.keyspace.remove_range(key(11)..key(14)).unwrap();
    fixture
        .expected
        .retain(|kept, _| !(key(11)..key(14)).contains(kept));
    let images = check_crashes(&fixture, || fixture.flush());
    assert!(images > 20, "{images}");
    assert_eq!(fixture.metrics().flush_failures, 0);
    fixture.check();
}

#[test]
fn a_tree_is_not_backed_up_between_the_parts_of_a_flush_also_after_a_kill() {
    let mut fixture = nearly_full();
    fixture.change((0..1_000).step_by(5), |_| None);
    fixture.keyspace.flush();
    while fixture.pin().view().get(&key(0)).unwrap().is_some() {
        assert!(fixture.stage.executor.step_one());
    }
    let reopened = Modelled::on(fixture.disk.kill_clone(), KeyspaceKind::Tree, options());
    for fixture in [fixture, reopened] {
        let refused = fixture.pin().try_description();
        assert_matches!(refused, Err(StorageError::Stalled));
        fixture.flush();
        fixture.pin().try_description().unwrap();
    }
}

#[test]
fn what_a_failed_or_interrupted_update_has_appended_is_cut_off() {
    for kind in KINDS {
        let mut fixture = Modelled::flushed(kind, 100);
        let before = fixture.stores();
        fixture.put(100..1_000, 0);
        flush_with_fault(&fixture, FaultOperation::Sync, "*.store", EIO);
        assert_eq!(fixture.metrics().flush_failures, 1);
        assert_eq!(fixture.stores(), before);
        let killed = fixture.disk.kill_clone();
        killed
            .corrupt(&before[0].0, |bytes| bytes.extend([7; 9_000]))
            .unwrap();
        let again = Modelled::on(killed, kind, options());
        assert_eq!(again.stores(), before);
    }
}

#[test]
fn a_requested_rewrite_ends_when_the_log_has_failed() {
    let mut fixture = Modelled::flushed(KeyspaceKind::Tree, 100);
    fixture.put(0..1, 1);
    flush_with_fault(&fixture, FaultOperation::Sync, "*.wal", EIO);
    assert_matches!(fixture.compact(), Err(StorageError::Poisoned(_)));
}

#[test]
fn an_old_view_cannot_make_a_tree_take_the_disk_space_of_the_log() {
    let mut fixture = nearly_full();
    let old = fixture.keyspace.view();
    fixture.change((0..1_000).step_by(5), |_| None);
    fixture.attempt_flush();
    assert!(fixture.metrics().flush_failures > 0);
    assert!(fixture.disk.free_space(directory()).unwrap() > 128 << 10);
    drop(old);
    fixture.stage.clock.advance(Duration::from_secs(5));
    fixture.flush();
    fixture.check();
}

#[test]
fn a_failed_flush_is_reported_only_for_its_keyspace() {
    let mut fixture = Modelled::new(KeyspaceKind::Tree);
    let other = fixture.database.keyspace("other").unwrap();
    fixture.put(0..100, 0);
    flush_with_fault(&fixture, FaultOperation::Sync, "*.store", EIO);
    let control = &fixture.database.shared.flush;
    let failure = |keyspace: &Keyspace| control.last_failure(keyspace.handle_id()).1;
    assert!(failure(&fixture.keyspace).is_some() && failure(&other).is_none());
}

#[test]
fn a_clear_ends_the_refusals_that_its_flush_without_space_has_caused() {
    let mut fixture = Modelled::new(KeyspaceKind::Tree);
    fixture.put(0..100, 0);
    flush_with_fault(&fixture, FaultOperation::Write, "*.store", ENOSPC);
    assert!(fixture.database.shared.flush.is_full());
    fixture.keyspace.clear().unwrap();
    assert!(!fixture.database.shared.flush.is_full());
}

/// A store that a rewrite and the scrub take in several pieces.
fn large(disk: MemFs, kind: KeyspaceKind, options: DatabaseOptions) -> Modelled {
    let mut fixture = Modelled::on(disk, kind, options);
    fixture.change(0..4_000, |_| Some(vec![1; 700].into()));
    fixture.flush();
    fixture
}

#[test]
fn a_rewrite_that_would_fit_does_not_take_the_disk_space_of_the_log() {
    for kind in KINDS {
        let fixture = large(MemFs::with_capacity(48 << 20), kind, options());
        let before = fixture.stores();
        let outcome = fixture.begin_rewrite();
        // The rest of the copy would fit.
        let other = fill_disk(&fixture.disk, 2_300 << 10);
        fixture.stage.idle();
        let outcome = outcome.try_recv().unwrap();
        assert_matches!(outcome, Err(StorageError::DiskFull { .. }));
        assert_eq!(fixture.stores(), before);
        other.set_len(0).unwrap();
        fixture.compact().unwrap();
        fixture.check();
    }
}

#[test]
fn the_scrub_does_not_keep_the_file_of_a_cleared_store() {
    for kind in KINDS {
        let options = DatabaseOptions {
            scrub_interval: Some(Duration::from_hours(24)),
            scrub_bytes_per_second: 64 << 10,
            ..options()
        };
        let fixture = large(MemFs::new(), kind, options);
        let scrubbed = || fixture.metrics().scrub_bytes;
        let pass = |seconds| {
            for _ in 0..seconds {
                fixture.stage.clock.advance(Duration::from_secs(1));
                fixture.stage.idle();
            }
        };
        pass(70);
        let before = scrubbed();
        assert!((256 << 10..fixture.store_bytes() / 2).contains(&before));
        fixture.keyspace.clear().unwrap();
        pass(20);
        assert_eq!((fixture.stores(), scrubbed()), (Vec::new(), before));
    }
}

#[test]
fn a_store_without_space_for_a_copy_shrinks_in_place_and_survives_crashes() {
    // Values that share pages, and values with pages of their own.
    let sizes = [(4_000, 700), (500, 6_000), (100, 30_000)];
    for (kind, (count, value_bytes)) in KINDS
        .into_iter()
        .flat_map(|own| sizes.map(|size| (own, size)))
    {
        let disk = MemFs::with_capacity(48 << 20);
        let mut fixture = Modelled::on(disk, kind, options());
        fixture.change(0..count, |_| Some(vec![1; value_bytes].into()));
        fixture.flush();
        fixture.change(0..count / 2, |_| None);
        fixture.flush();
        let before = fixture.stores();
        // Else a crash brings back removed files, for which the disk has no space.
        fixture.disk.sync_dir(directory()).unwrap();
        fill_disk(&fixture.disk, 512 << 10);
        let images = check_crashes(&fixture, || fixture.compact().unwrap());
        let after = fixture.stores();
        assert!(images >= 8 && after[0].0 == before[0].0);
        assert!(after[0].1 < before[0].1 * 3 / 5, "{before:?} to {after:?}");
        fixture.check();
        let mut check = fixture.sources().version().store().unwrap().check();
        while !check.step(1 << 20).unwrap().is_done {}
    }
}

#[test]
fn all_keyspaces_are_flushed_during_a_rewrite() {
    for kind in KINDS {
        let mut fixture = Modelled::new(kind);
        fixture.change(0..400, |_| Some(vec![1; 50_000].into()));
        fixture.flush();
        let other = fixture.database.keyspace("other").unwrap();
        let outcome = fixture.begin_rewrite();
        for keyspace in [&fixture.keyspace, &other] {
            keyspace.insert(key(0), vec![1; 50_000]).unwrap();
            keyspace.flush();
        }
        while other.memtable_usage().entries + fixture.memtable_usage().entries > 0 {
            assert!(fixture.stage.executor.step_one());
        }
        assert!(outcome.try_recv().is_err());
        fixture.flush();
        outcome.try_recv().unwrap().unwrap();
        fixture.check();
    }
}

#[test]
fn a_scrub_that_gives_up_an_old_state_on_a_full_disk_counts_no_pass() {
    let options = DatabaseOptions {
        scrub_interval: Some(Duration::from_hours(24)),
        scrub_bytes_per_second: 64 << 10,
        ..options()
    };
    let mut fixture = large(MemFs::with_capacity(48 << 20), KeyspaceKind::Tree, options);
    fixture.stage.wait(Duration::from_secs(70));
    fixture.put(0..1, 1);
    fixture.flush();
    fill_disk(&fixture.disk, 4 << 20);
    assert!(fixture.insert("large", vec![0; 2 << 20]).is_err());
    fixture.stage.wait(Duration::from_mins(10));
    assert_eq!(fixture.metrics().scrub_passes, 0);
    // The next pass reads the newest state, which holds no space.
    fixture.stage.wait(Duration::from_hours(1));
    assert_eq!(fixture.metrics().scrub_passes, 1);
}
