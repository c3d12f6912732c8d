use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::entries::key_range::key_bounds;

proptest! {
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
    }
}

#[test]
fn reads_of_other_keys_and_of_later_versions_need_no_lock() {
    let (versions, at) = (RangeVersions::default(), SequenceNumber::new);
    versions.insert(&"b1".into(), &"b3".into(), at(5));
    let (all, forward) = ((Bound::Unbounded, Bound::Unbounded), Direction::Forward);
    let mut cursor = versions.cursor(at(9), &all, forward);
    // A reader that took the lock would never return.
    let _writer = versions.parts.write().unwrap();
    assert!(!versions.is_deleted(b"a", at(0), at(9)));
    assert!(!versions.is_deleted(b"b2", at(6), at(9)));
    let other = key_bounds("c".into());
    assert!(versions.cursor(at(9), &other, forward).has_ended());
    let covered = [b"b0", b"b1", b"b2"].map(|key| cursor.newest(&versions, key).is_some());
    assert_eq!(covered, [false, true, true]);
}
