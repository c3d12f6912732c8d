//! Memtables that are rebuilt instead of flushed.

use std::time::Duration;

use super::*;

const MEMTABLE_BYTES: usize = 256 << 10;
const PAGE_BYTES: usize = 1 << 10;

/// With as many memtables as a node has.
fn fixture(keyspace: KeyspaceOptions) -> Fixture {
    let options = DatabaseOptions {
        memtable_bytes: MEMTABLE_BYTES,
        memtables_max: 6,
        ..DatabaseOptions::default()
    };
    Fixture::with(options, keyspace)
}

/// Makes `count` writes, each to a random one of `page_count` pages. No job runs.
fn rewrite(keyspace: &Keyspace, page_count: u64, count: usize) {
    let rng = SeededRng::new(keyspace.view().sequence().get());
    for _ in 0..count {
        let page = kelp_seams::Rng::next_u64(&rng) % page_count;
        keyspace.put_one(format!("page {page}"), vec![1; PAGE_BYTES]);
    }
}

/// Unlike `put_one`, it copies no slice.
fn put_shared(fixture: &Fixture, key: impl Into<Bytes>, value: Bytes) {
    let mut batch = crate::IndexedBatch::sharing_buffers();
    batch.put(key, value);
    fixture.write(batch.into_batch()).unwrap();
}

#[test]
fn hot_keys_stay_in_memory_within_half_of_the_memtables() {
    // An eighth of a memtable, and a quarter more than one.
    for (page_count, weight) in [(32, 1), (260, 3)] {
        let fixture = fixture(KeyspaceOptions::unlogged());
        for _ in 0..500 {
            rewrite(&fixture, page_count, 10);
            fixture.run();
            assert!(fixture.memtable_usage().bytes <= weight * MEMTABLE_BYTES);
        }
        let metrics = fixture.metrics();
        assert_eq!((metrics.flushes, metrics.frozen_memtables), (0, 0));
        assert!((5..40).contains(&metrics.memtable_rebuilds), "{metrics:?}");
        fixture.self_check().unwrap();
        fixture.settle();
        assert_eq!(fixture.reopened().len().unwrap() as u64, page_count);
    }
}

#[test]
fn a_rebuild_keeps_deletes_and_open_views() {
    let fixture = fixture(KeyspaceOptions::unlogged());
    for key in ["deleted", "in range", "in range again", "kept"] {
        fixture.put_one(key, "flushed");
    }
    fixture.settle();
    fixture.put_one("in range too", "old");
    let before = fixture.view();
    let mut batch = WriteBatch::new();
    batch.delete("deleted");
    batch.delete_range("i", "j");
    batch.put("in range again", "new");
    fixture.write(batch).unwrap();
    rewrite(&fixture, 1, 300);
    assert_eq!(fixture.metrics().memtable_rebuilds, 1);
    let check = |view: ReadView| {
        let keys: Vec<_> = view.iter().keys().map(Result::unwrap).collect();
        assert_eq!(keys, ["in range again", "kept", "page 0"]);
        for key in ["deleted", "in range", "in range too"] {
            assert_eq!(view.get(key.as_bytes()).unwrap(), None);
        }
    };
    check(fixture.view());
    assert_eq!(before.len().unwrap(), 5);
    assert_eq!(before.get(b"in range too").unwrap(), Some("old".into()));
    fixture.settle();
    check(fixture.reopened().view());
}

#[test]
fn a_rebuild_keeps_no_buffer_of_the_old_memtable_alive() {
    let fixture = fixture(KeyspaceOptions::unlogged());
    let buffer = Bytes::from(vec![7; 10 * PAGE_BYTES]);
    put_shared(&fixture, buffer.slice(..100), buffer.slice(..PAGE_BYTES));
    put_shared(&fixture, "short", buffer.slice(..10));
    assert!(!buffer.is_unique());
    rewrite(&fixture, 1, 300);
    assert!(buffer.is_unique());
}

#[test]
fn replaced_memtables_do_not_pile_up_while_the_flush_job_is_busy() {
    let fixture = fixture(KeyspaceOptions::unlogged());
    let buffer = Bytes::from(vec![7; PAGE_BYTES]);
    put_shared(&fixture, "key", buffer.clone());
    while fixture.metrics().memtable_rebuilds < 2 {
        assert!(!buffer.is_unique());
        fixture.put_one("key", "value");
    }
    assert!(buffer.is_unique());
}

#[test]
fn rebuilds_do_not_put_off_a_flush_by_time_or_by_request() {
    let fixture = fixture(KeyspaceOptions::unlogged());
    for _ in 0..4 {
        assert_eq!(fixture.metrics().flushes, 0);
        rewrite(&fixture, 4, 300);
        fixture.run();
        fixture.stage.pass(Duration::from_secs(15));
    }
    assert_eq!(fixture.metrics().flushes, 1);
    fixture.flush();
    rewrite(&fixture, 4, 300);
    assert_eq!(fixture.frozen_memtables(), 1, "without a step of the job");
}

#[test]
fn without_flushes_hot_keys_stall_writes_within_the_memory_of_the_memtables() {
    for page_count in [32, 260] {
        let fixture = fixture(KeyspaceOptions::unlogged());
        let mut written = 0;
        while fixture.has_room() {
            rewrite(&fixture, page_count, 1);
            written += PAGE_BYTES;
            assert!(written < 6 * 33 * MEMTABLE_BYTES, "there is no stall");
            assert!(fixture.memtable_usage().bytes <= 7 * MEMTABLE_BYTES);
        }
        let metrics = fixture.metrics();
        assert_eq!(metrics.frozen_weight, 6, "{metrics:?}");
        fixture.run();
        assert!(fixture.has_room());
    }
}

#[test]
fn overwrites_of_a_large_value_are_flushed() {
    let fixture = fixture(KeyspaceOptions::unlogged());
    for _ in 0..4 {
        fixture.put_one("key", vec![1; MEMTABLE_BYTES / 4]);
    }
    let metrics = fixture.metrics();
    assert_eq!(
        (metrics.memtable_rebuilds, metrics.frozen_memtables),
        (0, 1)
    );
}

#[test]
fn overwritten_large_values_are_flushed_before_a_large_memtable_is_full() {
    let frozen_after = |keyspace: KeyspaceOptions, key_count: usize| {
        let options = DatabaseOptions {
            memtable_bytes: 64 << 20,
            ..DatabaseOptions::default()
        };
        let fixture = Fixture::with(options, keyspace);
        for number in 0..18 {
            fixture.put_one(format!("key {}", number % key_count), vec![1; 1 << 20]);
        }
        fixture.metrics().frozen_memtables
    };
    assert_eq!(frozen_after(KeyspaceOptions::unlogged(), 2), 1);
    assert_eq!(frozen_after(KeyspaceOptions::unlogged(), 3), 0);
    assert_eq!(frozen_after(KeyspaceOptions::default(), 2), 0);
}

#[test]
fn a_logged_keyspace_flushes_its_full_memtables() {
    let fixture = fixture(KeyspaceOptions::default());
    rewrite(&fixture, 4, 300);
    let metrics = fixture.metrics();
    assert_eq!(metrics.memtable_rebuilds, 0);
    assert_eq!(metrics.frozen_memtables as u64 + metrics.flushes, 1);
}
