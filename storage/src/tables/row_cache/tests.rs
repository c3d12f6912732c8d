use kelp_seams::{Rng, SeededRng};

use super::*;

fn rows(bytes: u64) -> Arc<Rows> {
    Arc::new(Rows::new(&Arc::new(RowCache::new(bytes))))
}

fn begin_flush(rows: &Arc<Rows>, last: u64) -> RowUpdates {
    rows.begin_flush(SequenceNumber::new(last), &RangeSet::default())
}

fn delete_range(rows: &Arc<Rows>, last: u64, start: &'static str, end: &'static str) {
    let deleted = RangeSet::new([(start.into(), end.into())]);
    rows.begin_flush(SequenceNumber::new(last), &deleted);
}

fn put(updates: &RowUpdates, key: &str, sequence: u64, value: &str) {
    let trailer = Trailer::new(SequenceNumber::new(sequence), Kind::Put);
    updates.flushed(key.as_bytes(), trailer, value.as_bytes());
}

fn fill(rows: &Rows, key: &str, sequence: u64, value: &str) {
    let key = HashedKey::new(key.as_bytes());
    rows.fill(key, SequenceNumber::new(sequence), value.as_bytes());
}

fn get(rows: &Rows, key: &str, sequence: u64) -> Option<Bytes> {
    let key = HashedKey::new(key.as_bytes());
    rows.get(key, SequenceNumber::new(sequence))
}

fn flush(rows: &Arc<Rows>, sequence: u64, kind: Kind, value: &str) {
    let trailer = Trailer::new(SequenceNumber::new(sequence), kind);
    begin_flush(rows, sequence).flushed(b"key", trailer, value.as_bytes());
}

#[test]
fn a_flush_updates_a_row_for_newer_views_and_hides_it_from_older_ones() {
    let long = "x".repeat(5_000);
    for (kind, value, expected) in [
        (Kind::Put, "new", Some("new")),
        (Kind::Put, "longer", Some("longer")),
        (Kind::Put, "", Some("")),
        (Kind::Put, &*long, None),
        (Kind::PutUntil, "new", None),
        (Kind::Delete, "", None),
    ] {
        let rows = rows(1 << 20);
        fill(&rows, "key", 1, "old");
        assert_eq!(get(&rows, "key", 4).unwrap(), "old");
        flush(&rows, 5, kind, value);
        assert_eq!(get(&rows, "key", 5), expected.map(Bytes::from));
        assert_eq!(get(&rows, "key", 4), None);
    }
}

#[test]
fn a_prefetch_waits_for_no_shard_and_is_no_hit() {
    // A small cache has one shard, which the first key locks.
    let rows = rows(1 << 20);
    fill(&rows, "key", 1, "value");
    let hashes = std::array::from_fn(|_| Some(HashedKey::new(b"key").hash));
    rows.prefetch(&hashes);
    let busy = rows.lock(HashedKey::new(b"key"));
    rows.prefetch(&hashes);
    drop(busy);
    assert_eq!(rows.cache.hit_count(), 0);
    assert_eq!(get(&rows, "key", 1).unwrap(), "value");
}

#[test]
fn a_view_from_before_a_flush_adds_no_row() {
    let rows = rows(1 << 20);
    flush(&rows, 5, Kind::Put, "new");
    fill(&rows, "key", 4, "old");
    assert_eq!(get(&rows, "key", 5), None);
}

#[test]
fn a_range_delete_invalidates_the_rows_of_its_keyspace_only() {
    let one = rows(1 << 20);
    let other = Rows::new(&one.cache);
    fill(&one, "key", 1, "one");
    fill(&other, "key", 1, "other");
    delete_range(&one, 2, "a", "z");
    assert_eq!(get(&one, "key", 2), None);
    assert_eq!(get(&other, "key", 2).unwrap(), "other");
}

#[test]
fn a_range_delete_invalidates_only_the_older_rows_of_its_range() {
    let rows = rows(1 << 20);
    for key in ["a", "b", "c", "d"] {
        fill(&rows, key, 1, "old");
    }
    delete_range(&rows, 2, "b", "d");
    let kept = ["a", "b", "c", "d"].map(|key| get(&rows, key, 2).is_some());
    assert_eq!(kept, [true, false, false, true]);
    fill(&rows, "b", 3, "new");
    delete_range(&rows, 4, "d", "e");
    let kept = ["a", "b", "c", "d"].map(|key| get(&rows, key, 4).is_some());
    assert_eq!(kept, [true, true, false, false]);
}

#[test]
fn a_deleted_row_stays_invalid_after_many_more_range_deletes() {
    let rows = rows(1 << 20);
    fill(&rows, "a", 1, "kept");
    fill(&rows, "b", 1, "deleted");
    delete_range(&rows, 2, "b", "c");
    for last in 3..100 {
        delete_range(&rows, last, "x", "y");
    }
    assert_eq!(get(&rows, "a", 100).unwrap(), "kept");
    assert_eq!(get(&rows, "b", 100), None);
}

#[test]
fn a_late_step_of_an_abandoned_flush_changes_no_row() {
    let rows = rows(1 << 20);
    fill(&rows, "key", 1, "old");
    let abandoned = begin_flush(&rows, 2);
    flush(&rows, 3, Kind::Put, "new");
    put(&abandoned, "key", 2, "mid");
    assert_eq!(get(&rows, "key", 3).unwrap(), "new");
}

#[test]
fn a_flush_adds_rows_only_on_request_and_evicts_none_for_them() {
    let (rows, value) = (rows(100_000), "v".repeat(1_000));
    fill(&rows, "read", 1, &value);
    let mut updates = begin_flush(&rows, 2);
    put(&updates, "unwanted", 2, &value);
    assert_eq!(get(&rows, "unwanted", 2), None);
    updates.adds_rows = true;
    for number in 0..1_000 {
        put(&updates, &number.to_string(), 2, &value);
    }
    assert_eq!(get(&rows, "0", 1), None);
    assert!(get(&rows, "0", 2).is_some() && get(&rows, "read", 2).is_some());
    assert!((70_000..76_000).contains(&rows.cache.peak_bytes()));
}

#[test]
fn a_full_cache_keeps_its_size_and_its_hot_rows() {
    let (rows, value) = (rows(100_000), "v".repeat(1_000));
    fill(&rows, "hot", 1, &value);
    for number in 0..5_000 {
        fill(&rows, &number.to_string(), 1, &value);
        assert!(get(&rows, "hot", 1).is_some());
    }
    let is_kept = |number: &u32| get(&rows, &number.to_string(), 1).is_some();
    let kept: Vec<u32> = (0..5_000).filter(is_kept).collect();
    assert!(
        (80..100).contains(&kept.len()) && kept[0] > 4_000,
        "{kept:?}"
    );
}

#[test]
fn keys_with_the_same_hash_are_distinguished() {
    let (rows, sequence) = (rows(1 << 20), SequenceNumber::new(1));
    let key = |bytes| HashedKey { bytes, hash: 7 };
    rows.fill(key(b"a"), sequence, b"bc");
    assert_eq!(rows.get(key(b"ab"), sequence), None);
    assert_eq!(rows.get(key(b"a"), sequence).unwrap(), "bc");
}

#[test]
fn rows_that_change_their_lengths_reuse_their_memory() {
    let (rows, value) = (rows(3 << 20), "v".repeat(300));
    let value = |number: usize, round: usize| &value[..100 + (number * 7 + round * 13) % 200];
    for number in 0..1_000 {
        fill(&rows, &number.to_string(), 1, value(number, 0));
    }
    let loaded = rows.cache.peak_bytes();
    assert!(loaded < 1_000 * (203 + 35), "{loaded}");
    let (updates, rng) = (begin_flush(&rows, 2), SeededRng::new(1));
    for round in 0..100_000 {
        let number = index(rng.next_u64() % 1_000);
        put(&updates, &number.to_string(), 2, value(number, round));
        assert_eq!(
            get(&rows, &number.to_string(), 2).unwrap(),
            value(number, round)
        );
    }
    let peak = rows.cache.peak_bytes();
    assert!(peak < loaded + loaded / 4, "{loaded} {peak}");
}

#[test]
fn a_cache_of_any_size_returns_only_the_newest_values_and_keeps_its_size() {
    // The short rows fill the table before the segments. The largest cache uses a slab.
    for (bytes, key_count, length_max) in [
        (0, 10, 10),
        (300, 10, 300),
        (20_000, 1_000, 4),
        (50_000, 100, 2_200),
        (10 << 20, 20_000, 2_200),
    ] {
        let (rows, rng) = (rows(bytes), SeededRng::new(bytes));
        let mut model = vec![String::new(); index(key_count)];
        let updates = begin_flush(&rows, 1);
        for step in 0..100_000 {
            let number = index(rng.next_u64() % key_count);
            let (key, value) = (number.to_string(), &mut model[number]);
            if step % 3 == 0 {
                *value = (step % 10)
                    .to_string()
                    .repeat(index(rng.next_u64() % length_max));
                put(&updates, &key, 1, value);
            }
            match get(&rows, &key, 1) {
                Some(found) => assert_eq!(found, *value),
                None => fill(&rows, &key, 1, value),
            }
        }
        assert_eq!(rows.cache.hit_count() > 5_000, bytes > 0, "{bytes}");
        assert!(rows.cache.peak_bytes() <= bytes);
    }
}
