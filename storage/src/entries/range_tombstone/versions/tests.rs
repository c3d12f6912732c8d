use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::entries::key_range::key_bounds;

proptest! {
    #[test]
    fn each_view_is_the_same_if_emptied_ranges_are_not_deleted_again(
        writes in vec((vec(0..4_u8, 0..3), proptest::option::of(vec(0..4_u8, 0..3))), 1..30),
    ) {
        let (all, few) = (RangeVersions::default(), RangeVersions::default());
        few.emptied.get_or_init(Mutex::default);
        let writes: Vec<_> = writes.into_iter().zip((1..).map(SequenceNumber::new)).collect();
        for ((key, end), at) in writes.clone() {
            for versions in [&all, &few] {
                match &end {
                    Some(end) => versions.insert(&key.clone().into(), &end.clone().into(), at),
                    None => versions.note_put(&key),
                };
            }
        }
        prop_assert_eq!(few.to_set(), all.to_set());
        for ((key, _), _) in &writes {
            let mut put_at = SequenceNumber::ZERO;
            for ((written, end), at) in &writes {
                if written == key && end.is_none() {
                    put_at = *at;
                }
                prop_assert_eq!(few.is_deleted(key, put_at, *at), all.is_deleted(key, put_at, *at));
            }
        }
    }

    #[test]
    fn each_key_has_the_newest_deletion_up_to_a_sequence(
        ranges in vec((0..30_u8, 0..30_u8), 1..20),
        questions in vec((0..30_u8, 0..22_u64), 20),
    ) {
        let versions = RangeVersions::default();
        let key = |byte: u8| Bytes::from(vec![byte]);
        for ((start, end), number) in ranges.iter().zip(1..) {
            versions.insert(&key(*start), &key(*end), SequenceNumber::new(number));
        }
        for (at, sequence) in questions {
            let deleted = ranges.iter().zip(1..).filter(|((start, end), number)| {
                *start <= at && at < *end && *number <= sequence
            });
            let expected = deleted.map(|(_, number)| number).max();
            let (sequence, only) = (SequenceNumber::new(sequence), key_bounds(key(at)));
            for direction in [Direction::Forward, Direction::Reverse] {
                let mut cursor = versions.cursor(sequence, &only, direction);
                let found = cursor.newest(&versions, &[at]);
                if let Some((_, (start, end))) = found {
                    prop_assert!(*start <= key(at) && key(at) < *end);
                }
                prop_assert_eq!(found.map(|(number, _)| number.get()), expected);
            }
            for written in 0..22 {
                let is_deleted = versions.is_deleted(&[at], SequenceNumber::new(written), sequence);
                prop_assert_eq!(is_deleted, expected > Some(written));
            }
        }
        let set = RangeSet::new(ranges.iter().map(|(start, end)| (key(*start), key(*end))));
        prop_assert_eq!(versions.to_set(), set);
        prop_assert_eq!(versions.newest_only().0.to_set(), versions.to_set());
    }

    #[test]
    fn a_scan_is_unchanged_by_later_deletes_and_by_boundaries_of_unfinished_ones(
        ranges in vec((0..30_u8, 0..30_u8), 1..8),
        later in vec((0..30_u8, proptest::option::of(0..30_u8)), 30),
        is_forward: bool,
    ) {
        let (versions, at) = (RangeVersions::default(), SequenceNumber::new);
        let key = |byte: u8| Bytes::from(vec![byte]);
        for ((start, end), number) in ranges.iter().zip(1..) {
            versions.insert(&key(*start), &key(*end), at(number));
        }
        let direction = if is_forward { Direction::Forward } else { Direction::Reverse };
        let mut cursor = versions.cursor(at(9), &(Bound::Unbounded, Bound::Unbounded), direction);
        for ((start, end), step) in later.into_iter().zip(0..) {
            match end {
                Some(end) => versions.insert(&key(start), &key(end), at(10 + u64::from(step))),
                None => versions.split_at(versions.boundaries.get_or_init(Box::default), &key(start)),
            };
            let byte: u8 = if is_forward { step } else { 29 - step };
            let expected = ranges.iter().rposition(|(start, end)| (*start..*end).contains(&byte));
            let found = cursor.newest(&versions, &[byte]).map(|(number, _)| number.get());
            prop_assert_eq!(found, expected.map(|index| index as u64 + 1));
        }
    }
}

#[test]
fn reads_of_the_newest_state_need_no_lock() {
    let (versions, at) = (RangeVersions::default(), SequenceNumber::new);
    versions.insert(&"b1".into(), &"b3".into(), at(5));
    let (all, forward) = ((Bound::Unbounded, Bound::Unbounded), Direction::Forward);
    let part = versions.in_order().next().unwrap();
    // A reader that took the lock would never return.
    let _writer = part.value().older.lock().unwrap();
    let mut cursor = versions.cursor(at(9), &all, forward);
    assert!(versions.is_deleted(b"b2", at(4), at(9)));
    assert!(!versions.is_deleted(b"a", at(0), at(9)));
    assert!(!versions.is_deleted(b"b2", at(6), at(9)));
    let other = key_bounds("c".into());
    assert!(versions.cursor(at(9), &other, forward).has_ended());
    let covered = [b"b0", b"b1", b"b2"].map(|key| cursor.newest(&versions, key).is_some());
    assert_eq!(covered, [false, true, true]);
}

#[test]
fn retention_from_the_first_key_costs_about_as_much_as_that_of_the_last() {
    let key = |series: u64, number: u64| Bytes::from(format!("{series}:{number:06}"));
    let [whole, last] = [0, 1].map(|factor| {
        let versions = RangeVersions::default();
        let step = |at: u64| {
            let (series, number) = (at % 3, at / 3);
            let (start, end) = (key(series, factor * number), key(series, number + 1));
            versions.note_put(&key(series, number + 100))
                + versions.insert(&start, &end, SequenceNumber::new(at + 1))
        };
        (0..3_000).map(step).sum::<usize>()
    });
    assert!(whole < last / 10 * 11, "{whole} and {last} bytes");
}
