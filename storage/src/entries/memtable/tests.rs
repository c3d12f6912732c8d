use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::cursor::MemtableCursor;
use super::{COPIED_BYTES_MAX, ENTRY_OVERHEAD_BYTES, HashedKey, Memtable, MemtableMerge};
use crate::base::direction::Direction;
use crate::entries::batch::{Change, WriteBatch};
use crate::entries::key_range::{Bounds, prefix_bounds};
use crate::entries::sequence_number::SequenceNumber;

/// Keys that often share eight bytes, or are each other's prefix.
fn key() -> impl Strategy<Value = Vec<u8>> {
    let byte = || select(&[0, 0xFF, b'a']);
    let lengths = select(&[13, 14, 33, COPIED_BYTES_MAX - 4, COPIED_BYTES_MAX - 3]);
    let long =
        (vec(byte(), 4), lengths).prop_map(|(end, length)| [vec![0xFF; length], end].concat());
    prop_oneof![3 => vec(byte(), 0..11), 1 => long]
}

fn memtable(start: u64) -> Memtable {
    Memtable::new(SequenceNumber::new(start), Arc::default())
}

fn write(memtable: &Memtable, batch: &WriteBatch) {
    let published = memtable.published();
    let count = u64::try_from(batch.len()).unwrap();
    memtable.insert(published.advanced_by(1), batch);
    memtable.publish(published.advanced_by(count));
}

fn stops(memtable: &Arc<Memtable>, sequence: u64, direction: Direction) -> Vec<(Bytes, Change)> {
    let bounds = (Bound::Unbounded, Bound::Unbounded);
    stops_within(memtable, sequence, &bounds, direction)
}

fn stops_within(
    memtable: &Arc<Memtable>,
    sequence: u64,
    bounds: &Bounds,
    direction: Direction,
) -> Vec<(Bytes, Change)> {
    let sequence = SequenceNumber::new(sequence);
    let (mut cursor, mut stops) = (
        MemtableCursor::new(memtable, sequence, bounds, direction),
        Vec::new(),
    );
    while let Some(cursor) = &mut cursor
        && cursor.advance(bounds)
    {
        let change = Change::from_stored(cursor.kind(), cursor.shared_value());
        stops.push((Bytes::copy_from_slice(cursor.key()), change));
    }
    stops
}

fn merged(mut merge: MemtableMerge) -> Vec<(Vec<u8>, Vec<u8>)> {
    let next = || {
        merge
            .next()
            .map(|(key, _, value)| (key.to_vec(), value.to_vec()))
    };
    std::iter::from_fn(next).collect()
}

/// A memtable with the even `numbers` as keys, which all have the value `start`.
fn ascending(start: u64, numbers: std::ops::Range<u16>) -> Arc<Memtable> {
    let (memtable, mut batch) = (memtable(start), WriteBatch::new());
    for number in numbers.step_by(2) {
        batch.insert(number.to_be_bytes(), start.to_string());
    }
    write(&memtable, &batch);
    Arc::new(memtable)
}

fn has(memtable: &Memtable, number: u16) -> bool {
    let found = memtable.get(HashedKey::new(&number.to_be_bytes()), SequenceNumber::MAX);
    found.is_some()
}

/// A memtable in which a group is named by everything up to the first byte 0xFF.
fn grouped() -> Arc<Memtable> {
    let memtable = memtable(0);
    memtable.group_keys_by(|key| Some(key.iter().position(|byte| *byte == 0xFF)? + 1));
    Arc::new(memtable)
}

fn bounds() -> impl Strategy<Value = Bounds> {
    let key = || key().prop_map(Bytes::from);
    let bound = || {
        let (included, excluded) = (
            key().prop_map(Bound::Included),
            key().prop_map(Bound::Excluded),
        );
        prop_oneof![included, excluded, Just(Bound::Unbounded)]
    };
    let prefix = key().prop_map(|key| prefix_bounds(&key[..key.len().min(2)]));
    prop_oneof![(bound(), bound()), prefix]
}

proptest! {
    #[test]
    fn a_merge_yields_the_newest_version_of_each_key_in_order(
        tables in vec(vec(key(), 1..80), 1..4),
        shared_bytes in select(&[0, 7, 60]),
        ascends in any::<bool>(),
    ) {
        let (mut memtables, mut model, mut sequence) = (Vec::new(), BTreeMap::new(), 0_u64);
        for mut keys in tables {
            if ascends {
                keys.sort();
                keys.dedup();
            }
            let (memtable, mut batch) = (memtable(sequence), WriteBatch::new());
            for key in keys {
                let key = [vec![0; shared_bytes], key].concat();
                sequence += 1;
                batch.put(key.clone(), sequence.to_string());
                model.insert(key, sequence.to_string().into_bytes());
            }
            write(&memtable, &batch);
            memtables.insert(0, Arc::new(memtable));
        }
        let expected: Vec<_> = model.into_iter().collect();
        prop_assert_eq!(&merged(MemtableMerge::new(&memtables)), &expected);
        let mut unordered = merged(MemtableMerge::unordered(&memtables));
        unordered.sort();
        prop_assert_eq!(unordered, expected);
    }

    #[test]
    fn scans_between_writes_find_the_keys_within_their_bounds(
        rounds in vec((vec(key(), 0..300), bounds()), 1..12),
    ) {
        let (memtable, mut model) = (grouped(), BTreeMap::new());
        for (round, (keys, bounds)) in rounds.into_iter().enumerate() {
            let (mut batch, value) = (WriteBatch::new(), Bytes::from(round.to_string()));
            for key in keys {
                batch.put(key.clone(), value.clone());
                model.insert(Bytes::from(key), Change::Put(value.clone()));
            }
            write(&memtable, &batch);
            let within = model.clone().into_iter().filter(|(key, _)| bounds.contains(key));
            let mut expected: Vec<_> = within.collect();
            for direction in [Direction::Forward, Direction::Reverse] {
                let found = stops_within(&memtable, memtable.published().get(), &bounds, direction);
                prop_assert_eq!(&found, &expected);
                expected.reverse();
            }
        }
    }
}

#[test]
fn a_cursor_leaps_over_any_number_of_versions() {
    let memtable = Arc::new(memtable(0));
    for version in 1..=1_000_u64 {
        let batch = WriteBatch::of_put("hot", version.to_be_bytes().to_vec());
        write(&memtable, &batch);
    }
    let mut batch = WriteBatch::new();
    batch.put("a", "first");
    batch.put("z", "last");
    write(&memtable, &batch);
    for sequence in [1, 2, 8, 9, 500, 991, 992, 1_000] {
        let hot = (
            Bytes::from("hot"),
            Change::Put(Bytes::copy_from_slice(&u64::to_be_bytes(sequence))),
        );
        for direction in [Direction::Forward, Direction::Reverse] {
            assert_eq!(
                stops(&memtable, sequence, direction),
                std::slice::from_ref(&hot),
                "{sequence}"
            );
        }
    }
    for direction in [Direction::Forward, Direction::Reverse] {
        assert_eq!(stops(&memtable, 0, direction), []);
        assert_eq!(stops(&memtable, 1_002, direction).len(), 3);
    }
}

#[test]
fn usage_counts_every_version() {
    let memtable = memtable(0);
    let mut batch = WriteBatch::new();
    batch.put("key", "value");
    batch.put("key", "value");
    batch.delete("key");
    write(&memtable, &batch);
    assert_eq!(memtable.entries(), 3);
    assert_eq!(memtable.bytes(), 19 + 3 * ENTRY_OVERHEAD_BYTES);
}

#[test]
#[should_panic(expected = "published went back")]
fn publishing_never_goes_back() {
    let memtable = memtable(7);
    memtable.publish(SequenceNumber::new(6));
}

#[test]
fn a_lookup_finds_every_version_while_the_index_grows() {
    let memtable = memtable(0);
    for number in 1..=1_000_u64 {
        let mut batch = WriteBatch::new();
        batch.put(number.to_string(), number.to_string());
        batch.put("hot", number.to_string());
        write(&memtable, &batch);
    }
    let get = |key: &str, sequence| {
        memtable.get(
            HashedKey::new(key.as_bytes()),
            SequenceNumber::new(sequence),
        )
    };
    assert_eq!(get("hot", 1), None);
    for number in 1..=1_000_u64 {
        let expected = Some(Change::Put(number.to_string().into()));
        assert_eq!(get("hot", 2 * number), expected);
        assert_eq!(get(&number.to_string(), 2_000), expected);
        assert_eq!(get(&number.to_string(), 2 * number - 2), None);
    }
}

#[test]
fn a_scan_sorts_only_the_keys_with_its_first_bytes_and_each_once() {
    let memtable = Arc::new(memtable(0));
    let mut batch = WriteBatch::new();
    for key in ["", "a1", "b1", "b2", "b2", "c1"] {
        batch.put(key, "");
    }
    write(&memtable, &batch);
    let sorted_after = |start: &'static str, end: &'static str| {
        let bounds = (Bound::Included(start.into()), Bound::Excluded(end.into()));
        stops_within(&memtable, 6, &bounds, Direction::Forward);
        memtable.order.sorted_count()
    };
    assert_eq!(sorted_after("c", "a"), 0);
    assert_eq!(sorted_after("b", "c"), 2);
    assert_eq!(sorted_after("b", "c0"), 3);
    assert_eq!(stops(&memtable, 6, Direction::Forward).len(), 5);
}

#[test]
fn a_scan_within_a_group_sorts_no_other_key() {
    let (memtable, mut batch) = (grouped(), WriteBatch::new());
    for number in 0..1_000_u16 {
        for group in [b"ka\xFF", b"kc\xFF"] {
            batch.put([&group[..], &number.to_le_bytes()].concat(), "");
        }
    }
    for row in [&b"kb\xFF2"[..], b"kb\xFF", b"kb\xFF1"] {
        batch.put(row, "");
    }
    write(&memtable, &batch);
    for direction in [Direction::Forward, Direction::Reverse] {
        let count =
            |prefix: &[u8]| stops_within(&memtable, 2_003, &prefix_bounds(prefix), direction).len();
        assert_eq!(
            [count(b"kb\xFF"), count(b"kb\xFF1"), count(b"kd\xFF")],
            [3, 1, 0]
        );
    }
    assert_eq!(memtable.order.sorted_count(), 3);
}

#[test]
fn keys_that_are_added_one_by_one_between_scans_stay_in_order() {
    let (memtable, mut model) = (Arc::new(memtable(0)), std::collections::BTreeSet::new());
    for number in 0..700_u16 {
        let key = Bytes::from([&b"k"[..], &number.wrapping_mul(40_503).to_be_bytes()].concat());
        write(&memtable, &WriteBatch::of_put(key.clone(), ""));
        model.insert(key.clone());
        let keys = |bounds, direction| {
            let stops = stops_within(&memtable, 700, &bounds, direction);
            stops.into_iter().map(|(key, _)| key)
        };
        let (from, to) = (Bound::Included(key.clone()), Bound::Excluded(key.clone()));
        let forward = keys((from, Bound::Unbounded), Direction::Forward);
        assert!(forward.eq(model.range(key.clone()..).cloned()));
        let reverse = keys((Bound::Unbounded, to), Direction::Reverse);
        assert!(reverse.eq(model.range(..key).rev().cloned()));
    }
}

#[test]
fn ascending_keys_get_an_index_only_once_lookups_pay_for_it() {
    let memtable = ascending(0, 1_000..5_000);
    assert!(
        !(0..1_000)
            .chain(4_999..6_000)
            .any(|number| has(&memtable, number))
    );
    let found = [1_000, 1_001, 3_000, 4_997, 4_998].map(|number| has(&memtable, number));
    assert_eq!(found, [true, false, true, false, true]);
    assert!(memtable.versions.ascends());
    let indexed_bytes = 2_000 * (3 + ENTRY_OVERHEAD_BYTES);
    assert!(memtable.bytes() < indexed_bytes);
    assert!((1_000..5_000).all(|number| has(&memtable, number) == (number % 2 == 0)));
    assert!(!memtable.versions.ascends());
    assert_eq!(memtable.bytes(), indexed_bytes);
}

#[test]
fn the_first_key_out_of_order_builds_the_index() {
    for (number, key_count) in [(198_u16, 100), (7, 101)] {
        let memtable = ascending(0, 0..200);
        write(
            &memtable,
            &WriteBatch::of_put(number.to_be_bytes().to_vec(), ""),
        );
        assert!(!memtable.versions.ascends());
        assert_eq!(memtable.key_count(), key_count);
        assert!((0..200).all(|other| has(&memtable, other) == (other % 2 == 0 || other == number)));
    }
}

#[test]
fn ascending_memtables_that_share_one_key_yield_it_once() {
    for merge in [MemtableMerge::new, MemtableMerge::unordered] {
        for (first, expected) in [(4, "0099"), (2, "0999")] {
            let entries = merged(merge(&[ascending(9, first..8), ascending(0, 0..4)]));
            let values: Vec<_> = entries.into_iter().flat_map(|(_, value)| value).collect();
            assert_eq!(values, expected.as_bytes());
        }
    }
}

#[test]
fn values_of_each_length_outlive_the_memtable_and_its_rebuild() {
    let value = |length: usize| Bytes::from(vec![length.to_le_bytes()[0]; length]);
    let (memtable, lengths) = (memtable(0), 0..COPIED_BYTES_MAX + 9);
    let shared: Vec<_> = lengths.clone().map(value).collect();
    for length in lengths.clone() {
        let mut batch = WriteBatch::new();
        batch.insert(format!("a{length}"), value(length));
        batch.put(format!("b{length}"), value(length));
        batch.put(format!("c{length}"), shared[length].clone());
        write(&memtable, &batch);
    }
    for memtable in [memtable.rebuilt(), memtable] {
        let found = stops(&Arc::new(memtable), 1 << 20, Direction::Forward);
        assert_eq!(found.len(), 3 * lengths.len());
        for (key, change) in found {
            let length = str::from_utf8(&key[1..]).unwrap().parse().unwrap();
            assert_eq!(change, Change::Put(value(length)));
        }
    }
}

#[test]
fn a_memtable_that_grows_into_huge_pages_keeps_all_values() {
    let (memtable, mut batch) = (memtable(0), WriteBatch::new());
    for number in 0..9_000_u16 {
        batch.insert(number.to_le_bytes(), number.to_le_bytes().repeat(500));
    }
    write(&memtable, &batch);
    let found = stops(&Arc::new(memtable), 9_000, Direction::Forward);
    assert_eq!(found.len(), 9_000);
    for (key, change) in found {
        assert_eq!(change, Change::Put(key.repeat(500).into()));
    }
}

#[test]
fn the_values_of_a_large_batch_are_not_copied() {
    for (other_bytes, is_kept) in [(1, false), (super::LARGE_BATCH_BYTES, true)] {
        let (memtable, mut batch) = (memtable(0), crate::IndexedBatch::sharing_buffers());
        let value = Bytes::from(vec![7; 200]);
        batch.put("key", value.clone());
        batch.put("other", vec![0; other_bytes]);
        write(&memtable, &batch.into_batch());
        assert_eq!(!value.is_unique(), is_kept);
        let found = memtable.get(HashedKey::new(b"key"), memtable.published());
        assert_eq!(found, Some(Change::Put(value)));
    }
}
