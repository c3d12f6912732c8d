use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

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
            let found = versions.newest(&[at], SequenceNumber::new(sequence));
            if let Some((_, (start, end))) = &found {
                prop_assert!(*start <= key(at) && key(at) < *end);
            }
            prop_assert_eq!(found.map(|(number, _)| number.get()), expected);
        }
        let set = RangeSet::new(ranges.iter().map(|(start, end)| (key(*start), key(*end))));
        prop_assert_eq!(versions.to_set(), set);
    }
}
