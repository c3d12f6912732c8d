//! The blocking flush and the full compaction.

use std::collections::BTreeSet;

use kelp_seams::{Rng, SeededRng, WallMillis};

use super::*;
use crate::base::event::Event;
use crate::tables::catalog::{CompactionStyle, KeyspaceOptions};

/// Marks the values that must not be on disk after a compaction.
const GONE: &[u8] = b"must be gone";

/// Writes puts, overwrites, deletes and expiring values in random order. Returns the live keys.
fn scatter(site: &Site, keyspace: &Keyspace, seed: u64) -> Vec<u32> {
    let rng = SeededRng::new(seed);
    let expiry = WallMillis::new(site.database.now().get() + 500);
    let mut numbers: Vec<u32> = (0..500).collect();
    numbers.sort_by_cached_key(|_| rng.next_u64());
    let write = |batch| {
        keyspace.write(batch).unwrap();
        site.run();
    };
    for chunk in numbers.chunks(10) {
        let mut batch = WriteBatch::new();
        for number in chunk {
            batch.put(key(*number), GONE.repeat(8));
        }
        write(batch);
    }
    let mut live = BTreeSet::new();
    for chunk in numbers.chunks(10) {
        let mut batch = WriteBatch::new();
        for &number in chunk {
            match rng.next_u64() % 8 {
                0 => batch.delete(key(number)),
                1 => batch.delete_range(key(number), key(number + 1)),
                2 => batch.put_until(key(number), GONE, expiry),
                _ => {
                    batch.put(key(number), vec![7; 100]);
                    live.insert(number);
                }
            }
        }
        write(batch);
    }
    site.stage.clock.advance(Duration::from_millis(500));
    live.into_iter().collect()
}

fn tables_with_old_values(site: &Site) -> usize {
    let tables = site.disk.paths_with(".sst").into_iter();
    let contents = tables.map(|path| site.disk.durable_bytes(&path).unwrap());
    let has_old = |bytes: &Vec<u8>| bytes.windows(GONE.len()).any(|part| part == GONE);
    contents.filter(has_old).count()
}

fn uncompressed(site: &Site, compaction: CompactionStyle) -> Keyspace {
    let options = KeyspaceOptions::default().uncompressed();
    let options = options.with_style(compaction);
    site.database.keyspace_with("a", options).unwrap()
}

#[test]
fn a_compaction_leaves_one_run_without_deleted_or_expired_data() {
    for (seed, style) in (0..).zip([CompactionStyle::Leveled, CompactionStyle::SizeTiered]) {
        let site = Site::new();
        let keyspace = uncompressed(&site, style);
        keyspace.write(WriteBatch::new()).unwrap();
        site.blocking(|| keyspace.compact()).unwrap();
        let live = scatter(&site, &keyspace, seed);
        assert!(tables_with_old_values(&site) > 0);
        site.blocking(|| keyspace.compact()).unwrap();
        assert_eq!(tables_with_old_values(&site), 0);
        assert_eq!(site.table_bytes(), keyspace.disk_bytes());
        let metrics = site.database.metrics();
        assert_eq!(metrics.level_bytes[6], keyspace.disk_bytes());
        assert_eq!(keyspace.approximate_len(), live.len() as u64);
        assert_eq!(keys(&site.restarted().keyspace("a")), live);
        site.blocking(|| keyspace.compact()).unwrap();
        let again = site.database.metrics().compactions - metrics.compactions;
        assert_eq!(again, 0, "nothing is rewritten without need");
    }
}

#[test]
fn a_compaction_rewrites_a_bottom_table_in_which_a_few_values_have_expired() {
    let site = Site::new();
    let keyspace = uncompressed(&site, CompactionStyle::Leveled);
    let mut batch = puts(0..20);
    let expiry = WallMillis::new(site.database.now().get() + 1);
    batch.put_until(key(20), GONE, expiry);
    keyspace.write(batch).unwrap();
    site.blocking(|| keyspace.compact()).unwrap();
    assert_eq!(tables_with_old_values(&site), 1);
    site.stage.clock.advance(Duration::from_millis(1));
    site.blocking(|| keyspace.compact()).unwrap();
    assert_eq!(tables_with_old_values(&site), 0);
}

#[test]
fn a_compaction_ends_although_writes_never_stop() {
    let site = Site::new();
    let keyspace = uncompressed(&site, CompactionStyle::Leveled);
    let mut live = scatter(&site, &keyspace, 7);
    // New keys go between the old ones and this one.
    keyspace.write(puts(90_000..90_001)).unwrap();
    let mut next = 1_000;
    let compacted = site.blocking_with(
        || keyspace.compact(),
        |_| {
            if keyspace.has_room() {
                keyspace.write(puts(next..next + 5)).unwrap();
                next += 5;
            }
            assert!(next < 90_000, "the compaction does not end");
        },
    );
    compacted.unwrap();
    site.run();
    assert_eq!(tables_with_old_values(&site), 0);
    live.extend((1_000..next).chain([90_000]));
    assert_eq!(keys(&keyspace), live);
}

/// Two overlapping tables, which no compaction is due for.
fn with_two_tables() -> (Site, Keyspace) {
    let options = DatabaseOptions {
        level_0_compaction_tables: 4,
        block_cache_bytes: 0,
        ..DatabaseOptions::for_tests()
    };
    let site = Site::with(MemFs::new(), options);
    let keyspace = site.keyspace("a");
    for _ in 0..2 {
        keyspace.write(puts(0..20)).unwrap();
        site.stage.flush(&keyspace);
    }
    (site, keyspace)
}

#[test]
fn failed_writes_end_a_flush_or_compaction_with_their_error() {
    let cases = [
        ("*.sst", ENOSPC, false),
        ("*.sst", EIO, false),
        ("*.sst", ENOSPC, true),
        ("*.sst", EIO, true),
        ("*.wal", ENOSPC, true),
    ];
    for (name, errno, has_unflushed) in cases {
        let (site, keyspace) = with_two_tables();
        site.faults.fail_always(FaultOperation::Write, name, errno);
        if has_unflushed {
            let buffered = WriteOptions::new(crate::Durability::Buffered);
            keyspace.write_with(puts(0..1), buffered).unwrap();
        }
        let error = site.blocking_in_time(|| keyspace.compact()).unwrap_err();
        match errno {
            ENOSPC => assert!(matches!(error, StorageError::DiskFull { .. }), "{error}"),
            _ => assert!(matches!(error, StorageError::Io(_)), "{error}"),
        }
        site.faults.clear();
        site.stage.pass(Duration::from_secs(10));
        site.blocking_in_time(|| keyspace.compact()).unwrap();
        assert_eq!(keyspace.approximate_len(), 20);
    }
}

#[test]
fn a_damaged_table_ends_a_compaction() {
    let (site, keyspace) = with_two_tables();
    site.disk.flip(&site.disk.paths_with(".sst")[0], 100);
    let error = site.blocking(|| keyspace.compact()).unwrap_err();
    assert!(matches!(error, StorageError::Damaged(_)), "{error}");
}

#[test]
fn a_close_after_any_step_ends_a_compaction() {
    for step_count in 0.. {
        let (site, keyspace) = with_two_tables();
        keyspace.write(puts(0..1)).unwrap();
        site.run();
        let result = std::thread::scope(|scope| {
            let caller = scope.spawn(|| keyspace.compact());
            let mut left = step_count;
            while left > 0 && !caller.is_finished() {
                left -= usize::from(site.stage.executor.step_one());
                std::thread::yield_now();
            }
            site.database.close().unwrap();
            caller.join().unwrap()
        });
        match result {
            Ok(()) => return assert!(step_count > 4),
            Err(error) => assert!(matches!(error, StorageError::Closed), "{error}"),
        }
    }
}

#[test]
fn a_listener_is_refused_instead_of_waiting_for_its_own_thread() {
    let site = Site::new();
    let keyspace = site.keyspace("a");
    let (inside, (report, reported)) = (keyspace.clone(), std::sync::mpsc::channel());
    site.database.on_event(Arc::new(move |event| {
        if matches!(event, Event::Flushed { .. }) {
            inside.write(puts(1..2)).unwrap();
            let results = [inside.flush_and_wait(), inside.compact()];
            report.send(results).unwrap();
        }
    }));
    keyspace.write(puts(0..1)).unwrap();
    site.stage.flush(&keyspace);
    for result in reported.try_recv().unwrap() {
        assert!(matches!(result, Err(StorageError::Stalled)));
    }
}
