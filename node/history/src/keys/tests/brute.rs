//! Compares the search with brute force.

use bytes::Bytes;
use proptest::prelude::*;

use crate::CallId;
use crate::keys::project::KeyCall;
use crate::keys::search::{Outcome, search};
use crate::keys::stale;
use crate::keys::step::Step;
use crate::operation::Condition;

/// Whether there is an order of all calls with an end and any of the others.
fn is_linearizable(calls: &[KeyCall], taken: &mut Vec<bool>, value: Option<&Bytes>) -> bool {
    let left = |place: &usize| !taken[*place];
    let places: Vec<usize> = (0..calls.len()).filter(left).collect();
    if places.iter().all(|place| calls[*place].ended.is_none()) {
        return true;
    }
    let ends = places.iter().filter_map(|place| calls[*place].ended);
    let first_end = ends.min().expect("one of them has an end");
    for place in places {
        if calls[place].began > first_end {
            continue;
        }
        if let Ok(after) = calls[place].step.run(value) {
            taken[place] = true;
            if is_linearizable(calls, taken, after.as_ref()) {
                return true;
            }
            taken[place] = false;
        }
    }
    false
}

fn value() -> impl Strategy<Value = Bytes> {
    (0..3_u8).prop_map(|number| number.to_string().into())
}

fn step() -> impl Strategy<Value = Step> {
    let condition = prop_oneof![
        Just(Condition::Exists),
        Just(Condition::Absent),
        value().prop_map(Condition::Value),
    ];
    prop_oneof![
        4 => proptest::option::of(value()).prop_map(Step::Read),
        3 => value().prop_map(Step::Put),
        1 => any::<Option<bool>>().prop_map(|existed| Step::Delete { existed }),
        2 => (condition, proptest::option::of(value()), any::<Option<bool>>()).prop_map(
            |(condition, value, applied)| Step::CompareAndSwap {
                condition,
                value,
                applied,
            }
        ),
        1 => (1..3_i64, proptest::option::of(0..4_i64))
            .prop_map(|(delta, sum)| Step::Increment { delta, sum }),
        1 => (value(), proptest::option::of(1..3_i64))
            .prop_map(|(value, length)| Step::Append { value, length }),
    ]
}

/// Up to seven calls, in start order.
fn calls() -> impl Strategy<Value = Vec<KeyCall>> {
    let call = (step(), 0..12_u64, 1..8_u64, any::<bool>());
    proptest::collection::vec((call, 0..4_u8), 0..8).prop_map(|parts| {
        let mut parts: Vec<_> = parts
            .into_iter()
            .map(|((step, began, length, is_late), open)| {
                // Events are unique: begins are even, ends odd, and no two calls share a tenth.
                let length = if is_late { length } else { 1 };
                (step, began, (open > 0).then_some(began + length))
            })
            .collect();
        parts.sort_by_key(|(_, began, _)| *began);
        let count = parts.len() as u64;
        parts
            .into_iter()
            .zip(0..)
            .map(|((step, began, ended), number)| KeyCall {
                call: CallId::new(usize::try_from(number).unwrap()),
                step,
                began: (began * 2) * count + number,
                ended: ended.map(|ended: u64| (ended * 2 + 1) * count + number),
            })
            .collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3_000))]

    #[test]
    fn a_stale_read_is_found_only_where_there_is_no_order(calls in calls()) {
        let has_order = is_linearizable(&calls, &mut vec![false; calls.len()], None);
        prop_assert!(!has_order || stale::find(b"k", &calls).is_none());
    }

    #[test]
    fn the_search_finds_an_order_exactly_when_there_is_one(calls in calls()) {
        let expected = is_linearizable(&calls, &mut vec![false; calls.len()], None);
        match search(&calls, u64::MAX).outcome {
            Outcome::Linearizable => prop_assert!(expected),
            Outcome::Stuck(stuck) => {
                prop_assert!(!expected);
                prop_assert!(calls[stuck.refused].ended.is_some());
                prop_assert!(!stuck.order.contains(&stuck.refused));
                prop_assert!(stuck.pending.contains(&stuck.refused));
            }
            Outcome::GivenUp => prop_assert!(false),
        }
    }
}
