//! A crash at every sync of a clear or drop, and a fault at every operation.

use kelp_seams::SeededRng;

use super::*;
use crate::base::durability::Durability;
use crate::crash_driver::Crashes;

/// Keyspace `a` has durable keys up to this one, in tables and in the log.
const DURABLE_END: u32 = 75;

/// The key that is written to `a` and `b` before the removal, without a sync.
const BEFORE: u32 = DURABLE_END;

/// The key that is written to both after it.
const AFTER: u32 = 1_000;

fn prepared() -> Site {
    let site = Site::new();
    let (first, second) = (site.keyspace("a"), site.keyspace("b"));
    site.fill(&first, 0..DURABLE_END);
    site.database.shared.commits.sync_queued().unwrap();
    assert!(first.disk_bytes() > 0 && first.memtable_usage().entries > 0);
    let buffered = WriteOptions::new(Durability::Buffered);
    put_in_all(&site.database, &[&first, &second], BEFORE, buffered).unwrap();
    site
}

fn write_after(site: &Site) -> Result<(), StorageError> {
    let both = [&site.database.keyspace("a")?, &site.keyspace("b")];
    let synced = WriteOptions::new(Durability::Always);
    put_in_all(&site.database, &both, AFTER, synced)
}

/// Checks that the state is that of some prefix of the history. Returns whether it includes the
/// removal, and whether it includes the write after it.
fn check(site: &Site) -> (bool, bool) {
    let (first, second) = (keys(&site.keyspace("a")), keys(&site.keyspace("b")));
    let (is_removed, has_after) = (!first.contains(&0), second.contains(&AFTER));
    let expected: Vec<_> = if is_removed {
        assert!(second.contains(&BEFORE), "an earlier write is lost");
        has_after.then_some(AFTER).into_iter().collect()
    } else {
        (0..DURABLE_END).chain(second).collect()
    };
    assert_eq!(first, expected);
    (is_removed, has_after)
}

fn check_image(image: MemFs) -> (bool, bool) {
    let site = Site::on(image);
    let found = check(&site);
    let used = ["a", "b"].map(|name| site.keyspace(name).disk_bytes());
    assert_eq!(
        site.table_bytes(),
        used.iter().sum(),
        "a table is left over"
    );
    found
}

#[test]
fn a_crash_at_any_sync_keeps_all_of_a_removal_or_none() {
    for removal in Removal::BOTH {
        let site = prepared();
        let outcomes = |work: &dyn Fn()| -> Vec<_> {
            let seed = site.disk.sync_count();
            let ((), images) = Crashes::power_cuts_and_kill(4).during(&site.disk, seed, work);
            images.into_iter().map(check_image).collect()
        };
        let during = outcomes(&|| removal.apply(&site.database).unwrap());
        assert!(during.contains(&(false, false)) && during.contains(&(true, false)));
        let after = outcomes(&|| {
            site.run();
            write_after(&site).unwrap();
            site.keyspace("a").flush();
            site.run();
        });
        assert!(after.iter().all(|(is_removed, _)| *is_removed));
        assert_eq!(after.last(), Some(&(true, true)));
    }
}

/// Fails `count` operations after the first `skip` of the removal. Returns its result, or `None` if
/// it has no more operations than `skip`.
fn remove_with_fault(
    removal: Removal,
    fault: Fault,
    skip: u64,
    count: u64,
) -> Option<Result<(), StorageError>> {
    let site = prepared();
    let start = site.faults.operation_count();
    let rule = FaultRule::once(None, skip, fault);
    site.faults.add(FaultRule { count, ..rule });
    let result = removal.apply(&site.database);
    if site.faults.operation_count() - start <= skip {
        return None;
    }
    site.faults.clear();
    let context = format!("{removal:?}, {fault:?}, skip {skip}: {result:?}");
    assert_eq!(check(&site).0, result.is_ok(), "{context}");
    let is_unknown = matches!(result, Err(StorageError::Poisoned(_)));
    let mut images = vec![(site.disk.kill_clone(), false)];
    // The log retries a write that found the disk full.
    site.run();
    let is_written = write_after(&site).is_ok();
    assert_eq!(is_written, !is_unknown, "{context}");
    images.push((site.disk.crash_clone(&SeededRng::new(skip)), is_written));
    for (image, has_after) in images {
        let found = check_image(image);
        assert!(is_unknown || found.0 == result.is_ok(), "{context}");
        assert_eq!(found.1, has_after, "{context}");
    }
    Some(result)
}

#[test]
fn after_a_fault_at_any_operation_a_removal_is_as_it_was_reported() {
    let faults = [
        (Fault::Errno(EIO), 1),
        (Fault::Errno(EIO), u64::MAX),
        (Fault::Errno(ENOSPC), 1),
        (Fault::LostSync { errno: EIO }, 1),
    ];
    for removal in Removal::BOTH {
        let mut errors = Vec::new();
        for (fault, count) in faults {
            let results = (0..).map_while(|skip| remove_with_fault(removal, fault, skip, count));
            errors.extend(results.filter_map(Result::err));
        }
        let has = |is_kind: fn(&StorageError) -> bool| errors.iter().any(is_kind);
        assert!(has(|error| matches!(error, StorageError::Io(_))));
        assert!(has(|error| matches!(error, StorageError::Poisoned(_))));
        assert!(has(|error| matches!(error, StorageError::DiskFull { .. })));
    }
}
