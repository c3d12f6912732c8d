//! Flush tests through the keyspace API. The model tests are with those of the keyspace.

mod crash;
mod exhaustive;
mod fault;
mod install;
mod ranges;
mod stalls;

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kelp_seams::SeededRng;

use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::database::DatabaseOptions;
use crate::database::tests::shorthand::{EIO, ENOSPC, scan};
use crate::database::tests::stage::{Fixture, directory, entry};
use crate::disk::file_number::FileNumber;
use crate::disk::vfs::{Fault, FaultOperation, FaultRule, MemFs};
use crate::entries::batch::WriteBatch;
use crate::keyspace::Keyspace;
use crate::keyspace::read_view::Cached;
use crate::tables::catalog::KeyspaceOptions;

/// Asserts that there are no orphan tables once the jobs have run.
fn check_files(fixture: &Fixture) {
    fixture.run();
    fixture.check_no_orphans();
}

fn all(keyspace: &Keyspace) -> Vec<(Bytes, Bytes)> {
    scan(&keyspace.view(), Direction::Forward)
}

#[test]
fn a_flush_frees_memory_and_notifies_its_listener() {
    let fixture = Fixture::new();
    let notified = Arc::new(AtomicUsize::new(0));
    let inside = Arc::clone(&notified);
    fixture.on_flushed(Arc::new(move || {
        inside.fetch_add(1, Ordering::SeqCst);
    }));
    fixture.settle();
    assert_eq!(
        notified.load(Ordering::SeqCst),
        0,
        "there was nothing to flush"
    );
    for number in 0..30 {
        fixture.put_one(format!("key {number}"), vec![7; 100]);
    }
    assert!(fixture.metrics().memtable_bytes > 3_000);
    fixture.settle();
    let metrics = fixture.metrics();
    assert_eq!((metrics.memtable_bytes, metrics.memtables), (0, 0));
    assert_eq!(metrics.flushes, 1);
    assert_eq!(metrics.level_bytes.iter().sum::<u64>(), metrics.flush_bytes);
    assert_eq!(notified.load(Ordering::SeqCst), 1);
}

#[test]
fn what_lies_in_memory_for_long_is_flushed() {
    let fixture = Fixture::new();
    fixture.put_one("key", "value");
    fixture.run();
    fixture.stage.pass(Duration::from_millis(999));
    assert_eq!(fixture.metrics().flushes, 0);
    fixture.stage.pass(Duration::from_millis(1));
    assert_eq!(fixture.metrics().flushes, 1);
    fixture.stage.idle();
    assert_eq!(fixture.stage.executor.next_timer(), None, "nothing waits");
}

#[test]
fn tombstones_that_hide_nothing_are_not_written() {
    let fixture = Fixture::new();
    fixture.put_one("key", "value");
    fixture.delete_one("key");
    fixture.delete_one("other");
    fixture.settle();
    assert_eq!(fixture.disk.table_names(), [] as [String; 0]);
    let fixture = fixture.reopened();
    assert_eq!(fixture.view().sequence().get(), 3);
    fixture.put_one("key", "value");
    fixture.settle();
    fixture.delete_one("key");
    fixture.settle();
    let view = fixture.reopened().view();
    assert_eq!(view.get(b"key").unwrap(), None);
    assert_eq!(scan(&view, Direction::Reverse), []);
}

#[test]
fn a_cached_scan_fails_until_another_scan_has_read_its_blocks() {
    use std::io::ErrorKind::WouldBlock;
    use std::ops::Bound::Unbounded;

    let fixture = Fixture::new();
    fixture.put_one("flushed", "1");
    fixture.settle();
    let fixture = fixture.reopened();
    fixture.put_one("new", "2");
    let (view, all) = (fixture.view(), || (Unbounded, Unbounded));
    let directions = [Direction::Forward, Direction::Reverse];
    for direction in directions {
        let found: Vec<_> = view.range_cached(all(), direction).collect();
        let [Err(StorageError::Io(error))] = &found[..] else {
            panic!("{found:?}");
        };
        assert_eq!(error.kind(), WouldBlock);
    }
    for direction in directions {
        let expected: Vec<_> = view.range(all(), direction).map(Result::unwrap).collect();
        let found = view.range_cached(all(), direction).map(Result::unwrap);
        assert_eq!((expected.len(), found.collect::<Vec<_>>()), (2, expected));
    }
}

#[test]
fn memory_says_when_the_disk_is_needed() {
    let fixture = Fixture::new();
    fixture.put_one("key", "value");
    fixture.settle();
    let fixture = fixture.reopened();
    let view = fixture.view();
    assert_eq!(view.get_cached(b"key"), Cached::NeedsDisk);
    assert_eq!(view.get_cached(b"other"), Cached::Hit(None));
    let value = Some(Bytes::from("value"));
    assert_eq!(view.get(b"key").unwrap(), value);
    assert_eq!(view.get_cached(b"key"), Cached::Hit(value));
    let metrics = fixture.metrics();
    let lookups = (metrics.block_cache_misses, metrics.block_cache_hits);
    assert_eq!(lookups, (1, 1));
    assert!(metrics.block_cache_bytes > 0);
    fixture.delete_one("key");
    assert_eq!(fixture.view().get_cached(b"key"), Cached::Hit(None));
}

#[test]
fn filters_answer_for_keys_that_are_not_there() {
    let fixture = Fixture::new();
    for number in 0..40 {
        fixture.put_one(format!("key {number:02}"), "value");
    }
    fixture.settle();
    let view = fixture.view();
    for number in 0..38 {
        let absent = format!("key {number:02} and more");
        assert_eq!(view.get(absent.as_bytes()).unwrap(), None);
    }
    let metrics = fixture.metrics();
    let (useful, missed) = (metrics.filter_useful, metrics.filter_false_positives);
    assert!(
        useful > 30 && useful + missed == 38,
        "{useful} and {missed}"
    );
}

#[test]
fn a_damaged_table_is_an_error_that_names_it_and_never_a_missing_key() {
    let fixture = Fixture::new();
    for key in ["a", "b", "c"] {
        fixture.put_one(key, "value");
    }
    fixture.settle();
    let fixture = fixture.reopened();
    let [name] = fixture.disk.table_names().try_into().unwrap();
    let path = directory().join(name);
    fixture.disk.flip(&path, 3);
    let view = fixture.view();
    let Err(StorageError::Corruption(found)) = view.get(b"b") else {
        panic!("the damage was not noticed");
    };
    assert_eq!(found.path, path);
    assert_eq!(view.get_cached(b"b"), Cached::NeedsDisk);
    for direction in [Direction::Forward, Direction::Reverse] {
        let mut entries = view.scan_all(direction);
        assert_matches!(entries.next(), Some(Err(StorageError::Corruption(_))));
        assert!(entries.next().is_none(), "an error ends the scan");
    }
}

#[test]
fn large_memtables_are_freed_by_the_job() {
    let keyspace = Fixture::with(DatabaseOptions::default(), KeyspaceOptions::unlogged());
    let stage = &keyspace.stage;
    let mut batch = WriteBatch::new();
    for key in 0..2_000_u32 {
        batch.put(key.to_be_bytes().to_vec(), "value");
    }
    keyspace.write(batch).unwrap();
    let view = keyspace.view();
    stage.flush(&keyspace);
    assert_eq!(stage.executor.run_until_idle(), 0);
    drop(view);
    assert!(stage.executor.step_one(), "the job has something to free");
    stage.run();
    assert_eq!(keyspace.view().scan_all(Direction::Forward).count(), 2_000);
}

#[test]
fn a_flush_caches_its_blocks_only_while_tables_are_read() {
    let fixture = Fixture::new();
    let after_flush = |key: &'static str, value: &str| {
        fixture.put_one(key, value.to_owned());
        fixture.settle();
        fixture.view().get_cached(key.as_bytes())
    };
    assert_eq!(after_flush("a", "value"), Cached::NeedsDisk);
    assert_eq!(
        after_flush("b", "value"),
        Cached::Hit(Some(Bytes::from("value")))
    );
    // One lookup is too little demand for more than a block.
    assert_eq!(after_flush("c", &"v".repeat(5_000)), Cached::NeedsDisk);
}

#[test]
fn old_versions_do_not_raise_the_demand_that_caching_a_flush_needs() {
    let fixture = Fixture::new();
    fixture.put_one("read", "value");
    fixture.settle();
    assert!(fixture.view().get(b"read").unwrap().is_some());
    for _ in 0..60 {
        fixture.put_one("hot", "value");
    }
    assert!(fixture.metrics().memtable_bytes > 4_096);
    fixture.settle();
    let found = fixture.view().get_cached(b"hot");
    assert_eq!(found, Cached::Hit(Some(Bytes::from("value"))));
}

#[test]
fn rows_and_blocks_share_the_size_of_the_cache() {
    let fixture = Fixture::new();
    let keys = (0..1_000).map(|number| format!("key{number:04}"));
    for key in keys.clone() {
        fixture.put_one(key, vec![7; 100]);
        fixture.run();
    }
    fixture.settle();
    for key in keys {
        assert!(fixture.view().get(key.as_bytes()).unwrap().is_some());
    }
    let used = fixture.metrics().block_cache_bytes;
    let size = DatabaseOptions::for_tests().block_cache_bytes;
    assert!((size / 2..=size).contains(&used), "{used}");
}

#[test]
fn rows_of_a_flush_outlast_a_compaction_and_a_delete_of_another_range() {
    let options = DatabaseOptions {
        block_cache_bytes: 1 << 20,
        ..DatabaseOptions::for_tests()
    };
    let fixture = Fixture::with(options, KeyspaceOptions::unlogged());
    fixture.put_one("a", "old");
    fixture.put_one("z", "old");
    fixture.settle();
    assert!(fixture.view().get(b"a").unwrap().is_some());
    for key in ["b", "c"] {
        fixture.put_one(key, "new");
    }
    fixture.settle();
    let mut batch = WriteBatch::new();
    batch.delete_range("c", "d");
    fixture.write(batch).unwrap();
    fixture.settle();
    assert!(fixture.metrics().compactions > 0);
    let view = fixture.view();
    assert_eq!(view.get_cached(b"a"), Cached::Hit(Some("old".into())));
    assert_eq!(view.get_cached(b"b"), Cached::Hit(Some("new".into())));
    assert_eq!(view.get_cached(b"z"), Cached::NeedsDisk, "it has no row");
    assert_eq!(view.get(b"c").unwrap(), None);
}
