//! Memory, open files and work in a database with many keyspaces.

use std::sync::atomic::{AtomicUsize, Ordering};

use kelp_seams::{Clock, ManualClock, Monotonic, WallMillis};

use super::*;

/// Four keyspaces with three memtables of 8 KiB.
const BUDGET_BYTES: usize = 96 << 10;

const NO_STALL: WriteOptions = WriteOptions {
    durability: crate::Durability::Os,
    no_stall: true,
};

fn create(database: &Database, count: usize) -> Vec<Keyspace> {
    let names = (0..count).map(|number| format!("{number:05}"));
    names
        .map(|name| database.keyspace(&name).unwrap())
        .collect()
}

#[test]
fn all_memtables_together_stay_within_the_budget() {
    let options = DatabaseOptions {
        wal_bytes_max: u64::MAX,
        ..DatabaseOptions::for_tests()
    };
    let site = Site::with(MemFs::new(), options);
    let keyspaces = create(&site.database, 60);
    let write = |keyspace: &Keyspace| keyspace.write_with(puts(0..40), NO_STALL);
    let count = keyspaces
        .iter()
        .take_while(|one| write(one).is_ok())
        .count();
    let used = site.database.metrics().memtable_bytes;
    assert!((BUDGET_BYTES / 2..=BUDGET_BYTES).contains(&used), "{used}");
    let (stalled, rest) = keyspaces[count..].split_first().unwrap();
    assert!(matches!(write(stalled), Err(StorageError::Stalled)));
    assert!(!stalled.has_room() && !site.database.admission_open());
    assert_eq!(site.database.metrics().stalls, 1);
    site.blocking(|| stalled.write(puts(0..40))).unwrap();
    for keyspace in rest {
        site.run();
        assert!(site.database.metrics().memtable_bytes < BUDGET_BYTES / 2);
        write(keyspace).unwrap();
    }
    for keyspace in create(&site.restarted().database, 60) {
        assert!(keys(&keyspace).into_iter().eq(0..40));
    }
}

#[test]
fn the_budget_flushes_the_largest_memtable_first() {
    let site = Site::new();
    let keyspaces = create(&site.database, 11);
    for (place, keyspace) in keyspaces.iter().enumerate() {
        let count = if place == 5 { 40 } else { 1 };
        keyspace.write(puts(0..count)).unwrap();
        site.run();
    }
    assert_eq!(site.database.metrics().flushes, 1);
    assert!(keyspaces[5].disk_bytes() > 0);
}

#[test]
fn the_budget_does_not_apply_to_four_keyspaces() {
    let site = Site::new();
    let keyspaces = create(&site.database, 5);
    for keyspace in &keyspaces {
        assert!(site.database.admission_open());
        keyspace.write_with(puts(0..500), NO_STALL).unwrap();
    }
    assert!(!site.database.admission_open());
    site.database.drop_keyspace(keyspaces[0].name()).unwrap();
    assert!(site.database.admission_open());
}

#[test]
fn every_keyspace_is_flushed_in_time_and_compacted_with_few_open_files() {
    let options = DatabaseOptions {
        memtable_bytes: 1 << 20,
        wal_bytes_max: u64::MAX,
        open_tables_max: 16,
        ..DatabaseOptions::for_tests()
    };
    let site = Site::with(MemFs::new(), options);
    let keyspaces = create(&site.database, 100);
    for _ in 0..2 {
        for keyspace in &keyspaces {
            keyspace.write(puts(0..1)).unwrap();
        }
        site.run();
        site.stage.pass(Duration::from_secs(1));
    }
    let metrics = site.database.metrics();
    assert_eq!((metrics.flushes, metrics.compactions), (200, 100));
    assert_eq!((metrics.memtables, metrics.compaction_debt_bytes), (0, 0));
    let site = site.restarted();
    for keyspace in create(&site.database, 100) {
        assert_eq!(keys(&keyspace), [0]);
    }
    assert!(site.database.metrics().open_tables <= 16);
}

#[test]
fn the_marks_of_many_keyspaces_are_a_small_part_of_the_log() {
    let options = DatabaseOptions {
        memtable_bytes: 1 << 20,
        ..DatabaseOptions::for_tests()
    };
    let site = Site::with(MemFs::new(), options);
    // Their marks alone are longer than a file of these options.
    let keyspaces = create(&site.database, 300);
    for keyspace in keyspaces.iter().chain(&keyspaces) {
        keyspace.write(puts(0..1)).unwrap();
    }
    let bytes = site.database.metrics().wal_bytes;
    assert!(bytes < 600 * 200, "{bytes}");
}

/// Counts its readings. Each look of a job at a keyspace with expiring values makes one.
struct CountingClock(Arc<ManualClock>, AtomicUsize);

impl Clock for CountingClock {
    fn monotonic(&self) -> Monotonic {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.monotonic()
    }

    fn wall(&self) -> WallMillis {
        self.0.wall()
    }
}

#[test]
fn the_jobs_look_at_no_more_keyspaces_when_there_are_more() {
    let readings = |count| {
        let mut stage = Stage::on(&MemFs::new());
        let clock = Arc::new(CountingClock(Arc::clone(&stage.clock), AtomicUsize::new(0)));
        stage.seams.clock = Arc::<CountingClock>::clone(&clock);
        let database = stage.open_with(DatabaseOptions::default()).unwrap();
        let keyspaces = create(&database, count);
        let write_and_flush = |keyspace: &Keyspace| {
            let mut batch = WriteBatch::new();
            batch.put_until("key", b"value", WallMillis::new(u64::MAX / 2));
            keyspace.write(batch.clone()).unwrap();
            stage.flush(keyspace);
            keyspace.write(batch).unwrap();
            stage.run();
        };
        keyspaces.iter().for_each(write_and_flush);
        let before = clock.1.load(Ordering::Relaxed);
        write_and_flush(&keyspaces[0]);
        clock.1.load(Ordering::Relaxed) - before
    };
    let (few, many) = (readings(20), readings(120));
    assert!(many < few + 50, "{few} readings, and then {many}");
}
