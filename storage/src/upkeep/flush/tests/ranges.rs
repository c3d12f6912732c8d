//! Range deletes in flush and compaction.

use kelp_seams::Rng;

use super::*;

fn fill(keyspace: &Keyspace, keys: std::ops::Range<u32>) {
    let mut batch = WriteBatch::new();
    let rng = SeededRng::new(7);
    for key in keys {
        let mut value = vec![0; 60];
        rng.fill(&mut value);
        batch.put(format!("key {key:04}"), value);
    }
    keyspace.write(batch).unwrap();
}

#[test]
fn a_range_that_hides_nothing_is_not_written() {
    let bench = Fixture::new();
    bench.put_one("key", "value");
    bench.remove_range("a".."z").unwrap();
    bench.settle();
    assert!(bench.disk.table_names().is_empty());
    assert_eq!(bench.reopened().view().sequence().get(), 2);
}

#[test]
fn a_range_hides_tables_until_nothing_is_left_of_them() {
    let bench = Fixture::new();
    fill(&bench, 0..200);
    bench.settle();
    let bytes = bench.metrics().level_bytes.iter().sum::<u64>();
    bench.remove_range("key 0010".."key 0190").unwrap();
    bench.put_one("key 0100", "new");
    let before = bench.view();
    bench.settle();
    let bench = bench.reopened();
    for view in [before, bench.view()] {
        for direction in [Direction::Forward, Direction::Reverse] {
            let entries = scan(&view, direction);
            assert_eq!(entries.len(), 10 + 1 + 10);
        }
        assert_eq!(view.get(b"key 0010").unwrap(), None);
        assert_eq!(view.get(b"key 0100").unwrap(), Some("new".into()));
        assert!(view.get(b"key 0190").unwrap().is_some());
        assert_eq!(view.get_cached(b"key 0150 and more"), Cached::Hit(None));
    }
    // The next merge also drops the deleted tables.
    for round in 0..4 {
        bench.put_one("key 0000", format!("{round}"));
        bench.put_one("key 0199", format!("{round}"));
        bench.settle();
    }
    let left = bench.metrics().level_bytes.iter().sum::<u64>();
    assert!(left < bytes / 2, "{left} of {bytes} bytes are left");
    assert_eq!(all(&bench).len(), 21);
}

#[test]
fn tables_go_by_themselves_once_all_that_they_hold_is_deleted() {
    let bench = Fixture::new();
    let level_0 = || bench.metrics().level_tables[0];
    let is_compacted = (0..20).any(|round| {
        bench.put_one("key", round.to_string());
        bench.settle();
        level_0() == 0
    });
    assert!(is_compacted);
    bench.remove_range("".."z").unwrap();
    bench.settle();
    assert!(bench.disk.table_names().is_empty());
}

#[test]
fn a_scan_seeks_past_a_deleted_range() {
    let options = DatabaseOptions {
        memtable_bytes: 16 << 20,
        ..DatabaseOptions::for_tests()
    };
    let bench = Fixture::with(options, KeyspaceOptions::default());
    let mut batch = WriteBatch::new();
    for key in 0..20_000_u32 {
        batch.put(key.to_be_bytes().to_vec(), vec![7; 20]);
    }
    bench.write(batch).unwrap();
    bench.settle();
    let range = 5_u32.to_be_bytes()..19_995_u32.to_be_bytes();
    bench.remove_range(range).unwrap();
    let blocks_read = || {
        let metrics = bench.metrics();
        metrics.block_cache_hits + metrics.block_cache_misses
    };
    for direction in [Direction::Forward, Direction::Reverse] {
        let before = blocks_read();
        assert_eq!(scan(&bench.view(), direction).len(), 10);
        let blocks = blocks_read() - before;
        assert!(blocks < 40, "{blocks} blocks were read");
    }
}

#[test]
fn ranges_are_cut_between_the_tables_of_a_flush() {
    let options = DatabaseOptions {
        table_bytes: 1 << 10,
        ..DatabaseOptions::for_tests()
    };
    let bench = Fixture::with(options, KeyspaceOptions::unlogged());
    fill(&bench, 0..100);
    bench.settle();
    bench.remove_range("key 00".."key 0099").unwrap();
    fill(&bench, 20..80);
    // They are merged soon, as they hide much.
    let deleting = Arc::new(AtomicUsize::new(0));
    let (keyspace, count) = (bench.keyspace.clone(), Arc::clone(&deleting));
    bench.on_flushed(Arc::new(move || {
        let sources = keyspace.sources();
        let tables = sources.version().level(0).iter();
        let deleting = tables.filter(|table| !table.deleted().is_empty());
        count.store(deleting.count(), Ordering::Relaxed);
    }));
    bench.settle();
    let deleting = deleting.load(Ordering::Relaxed);
    assert!(deleting > 1, "the range is in {deleting} tables");
    assert_eq!(all(&bench).len(), 61);
    assert_eq!(scan(&bench.reopened().view(), Direction::Reverse).len(), 61);
}
