//! Range deletes in flush and compaction.

use std::sync::atomic::{AtomicUsize, Ordering};

use kelp_seams::Rng;

use super::*;

impl Bench {
    fn delete_range(&self, start: &str, end: &str) {
        let mut batch = WriteBatch::new();
        batch.delete_range(start.to_owned(), end.to_owned());
        self.keyspace.write(batch).unwrap();
    }

    fn fill(&self, keys: std::ops::Range<u32>) {
        let mut batch = WriteBatch::new();
        let rng = SeededRng::new(7);
        for key in keys {
            let mut value = vec![0; 60];
            rng.fill(&mut value);
            batch.put(format!("key {key:04}"), value);
        }
        self.keyspace.write(batch).unwrap();
    }

    fn count(&self, direction: Direction) -> usize {
        scan(&self.keyspace.view(), direction).unwrap().len()
    }
}

#[test]
fn a_range_that_hides_nothing_is_not_written() {
    let bench = Bench::new();
    bench.put("key", "value");
    bench.delete_range("a", "z");
    bench.flush();
    assert!(bench.tables().is_empty());
    assert_eq!(bench.reopened().keyspace.view().sequence().get(), 2);
}

#[test]
fn a_range_hides_tables_until_nothing_is_left_of_them() {
    let bench = Bench::new();
    bench.fill(0..200);
    bench.flush();
    let bytes = bench.database.metrics().level_bytes.iter().sum::<u64>();
    bench.delete_range("key 0010", "key 0190");
    bench.put("key 0100", "new");
    let before = bench.keyspace.view();
    bench.flush();
    let bench = bench.reopened();
    for view in [before, bench.keyspace.view()] {
        for direction in [Direction::Forward, Direction::Reverse] {
            let entries = scan(&view, direction).unwrap();
            assert_eq!(entries.len(), 10 + 1 + 10);
        }
        assert_eq!(view.get(b"key 0010").unwrap(), None);
        assert_eq!(view.get(b"key 0100").unwrap(), Some("new".into()));
        assert!(view.get(b"key 0190").unwrap().is_some());
        assert_eq!(view.get_cached(b"key 0150 and more"), Cached::Hit(None));
    }
    // The next merge also drops the deleted tables.
    for round in 0..4 {
        bench.put("key 0000", format!("{round}"));
        bench.put("key 0199", format!("{round}"));
        bench.flush();
    }
    let left = bench.database.metrics().level_bytes.iter().sum::<u64>();
    assert!(left < bytes / 2, "{left} of {bytes} bytes are left");
    assert_eq!(bench.count(Direction::Forward), 21);
}

#[test]
fn tables_go_by_themselves_once_all_that_they_hold_is_deleted() {
    let bench = Bench::new();
    let level_0 = || bench.database.metrics().level_tables[0];
    let is_compacted = (0..20).any(|round| {
        bench.put("key", round.to_string());
        bench.flush();
        level_0() == 0
    });
    assert!(is_compacted);
    bench.delete_range("", "z");
    bench.flush();
    assert!(bench.tables().is_empty());
}

#[test]
fn a_scan_seeks_past_a_deleted_range() {
    let options = DatabaseOptions {
        memtable_bytes: 16 << 20,
        ..DatabaseOptions::for_tests()
    };
    let stage = Stage::new(Arc::new(MemFs::new()));
    let database = stage.open_with(options).unwrap();
    let keyspace = database.keyspace("test").unwrap();
    let mut batch = WriteBatch::new();
    for key in 0..20_000_u32 {
        batch.put(key.to_be_bytes().to_vec(), vec![7; 20]);
    }
    keyspace.write(batch).unwrap();
    stage.flush(&keyspace);
    let mut batch = WriteBatch::new();
    batch.delete_range(
        5_u32.to_be_bytes().to_vec(),
        19_995_u32.to_be_bytes().to_vec(),
    );
    keyspace.write(batch).unwrap();
    for direction in [Direction::Forward, Direction::Reverse] {
        let before = database.metrics();
        let entries = scan(&keyspace.view(), direction).unwrap();
        let after = database.metrics();
        assert_eq!(entries.len(), 10);
        let read = |metrics: &crate::base::metrics::StorageMetrics| {
            metrics.block_cache_hits + metrics.block_cache_misses
        };
        let blocks = read(&after) - read(&before);
        assert!(blocks < 40, "{blocks} blocks were read");
    }
}

#[test]
fn ranges_are_cut_between_the_tables_of_a_flush() {
    let mut bench = Bench::new();
    bench.database.close();
    let options = DatabaseOptions {
        table_bytes: 1 << 10,
        ..DatabaseOptions::for_tests()
    };
    bench.database = bench.stage.open_with(options).unwrap();
    bench.keyspace = bench.database.unlogged_keyspace("test").unwrap();
    bench.fill(0..100);
    bench.flush();
    bench.delete_range("key 00", "key 0099");
    bench.fill(20..80);
    // They are merged soon, as they hide much.
    let deleting = Arc::new(AtomicUsize::new(0));
    let (keyspace, count) = (bench.keyspace.clone(), Arc::clone(&deleting));
    bench.keyspace.on_flushed(Arc::new(move || {
        let sources = keyspace.sources();
        let tables = sources.version().level(0).iter();
        let deleting = tables.filter(|table| !table.deleted().is_empty());
        count.store(deleting.count(), Ordering::Relaxed);
    }));
    bench.flush();
    let deleting = deleting.load(Ordering::Relaxed);
    assert!(deleting > 1, "the range is in {deleting} tables");
    assert_eq!(bench.count(Direction::Forward), 61);
    assert_eq!(bench.reopened().count(Direction::Reverse), 61);
}
