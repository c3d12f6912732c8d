use super::*;

fn rows(bytes: u64) -> Rows {
    Rows::new(&Arc::new(RowCache::new(bytes)))
}

fn fill(rows: &Rows, key: &str, sequence: u64, value: &str) {
    let key = HashedKey::new(key.as_bytes());
    rows.fill(key, SequenceNumber::new(sequence), value.as_bytes());
}

fn get(rows: &Rows, key: &str, sequence: u64) -> Option<Bytes> {
    let key = HashedKey::new(key.as_bytes());
    rows.get(key, SequenceNumber::new(sequence))
}

fn flush(rows: &Rows, sequence: u64, kind: Kind, value: &str) {
    let sequence = SequenceNumber::new(sequence);
    rows.begin_flush(sequence, false);
    rows.flushed(b"key", Trailer::new(sequence, kind), value.as_bytes());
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
    one.begin_flush(SequenceNumber::new(2), true);
    assert_eq!(get(&one, "key", 2), None);
    assert_eq!(get(&other, "key", 2).unwrap(), "other");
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
