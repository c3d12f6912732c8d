use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;

/// Short keys from a small alphabet, so that ranges overlap.
fn key() -> impl Strategy<Value = Bytes> {
    vec(select(&[0_u8, 1, 0xFF]), 0..4).prop_map(Bytes::from)
}

fn set() -> impl Strategy<Value = RangeSet> {
    vec((key(), key()), 0..6).prop_map(RangeSet::new)
}

/// All keys of the strategy and their successors.
fn keys() -> Vec<Bytes> {
    let mut keys = vec![Bytes::new()];
    for _ in 0..4 {
        let longer: Vec<_> = keys
            .iter()
            .flat_map(|key| [0, 1, 0xFF].map(|byte| Bytes::from([key, &[byte][..]].concat())))
            .collect();
        keys.extend(longer);
    }
    keys.sort();
    keys.dedup();
    keys
}

fn has(set: &RangeSet, key: &[u8]) -> bool {
    set.covering(key).is_some()
}

proptest! {
    #[test]
    fn a_set_has_what_its_ranges_have(ranges in vec((key(), key()), 0..6)) {
        let set = RangeSet::new(ranges.clone());
        for key in keys() {
            let expected = ranges.iter().any(|(start, end)| *start <= key && key < *end);
            prop_assert_eq!(has(&set, &key), expected, "{:?}", key);
        }
        prop_assert_eq!(RangeSet::decode(&set.encode()), Some(set));
    }

    #[test]
    fn a_split_loses_and_doubles_nothing(set in set(), last in key()) {
        let mut rest = set.clone();
        let taken = rest.split_through(&last);
        for key in keys() {
            prop_assert_eq!(has(&taken, &key), has(&set, &key) && key <= last);
            prop_assert_eq!(has(&rest, &key), has(&set, &key) && key > last);
        }
        prop_assert!(taken.largest().is_none_or(|largest| largest <= last));
        prop_assert!(rest.smallest().is_none_or(|smallest| *smallest > last));
    }

    #[test]
    fn union_and_spans_are_those_of_sets_of_keys(left in set(), right in set(), spans in vec((key(), key()), 0..4)) {
        let union = left.union(&right);
        let within = left.within(spans.iter().map(|(first, last)| (first, last)));
        for key in keys() {
            prop_assert_eq!(has(&union, &key), has(&left, &key) || has(&right, &key));
            let spanned = spans.iter().any(|(first, last)| *first <= key && key <= *last);
            prop_assert_eq!(has(&within, &key), has(&left, &key) && spanned, "{:?}", key);
        }
    }

    #[test]
    fn a_whole_span_is_covered_or_not(set in set(), first in key(), last in key()) {
        prop_assume!(first <= last);
        let mut between = keys();
        between.retain(|key| first <= *key && *key <= last);
        let expected = between.iter().all(|key| has(&set, key));
        // Keys longer than those may lie in a gap.
        prop_assert!(!set.covers_all(&first, &last) || expected);
        prop_assert!(first != last || set.covers_all(&first, &last) == expected);
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in vec(any::<u8>(), 0..60)) {
        if let Some(set) = RangeSet::decode(&bytes) {
            prop_assert_eq!(RangeSet::new(set.0.clone()), set);
        }
    }
}
