//! The store holds what a map holds.

use std::collections::BTreeMap;

use kelp_seams::WallMillis;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::base::limits::KEY_BYTES_MAX;
use crate::entries::expiring::Expiring;
use crate::tables::stores::hash::extent::slot_bytes_for;
use crate::tables::stores::testing::apply;

#[derive(Clone, Copy, Debug)]
enum Outcome {
    Committed,
    /// Committed, and the state before is kept.
    Viewed,
    Reopened,
    DroppedEarly,
    DroppedFinished,
}

/// For each key, the length of its value; none for a delete.
fn changes() -> impl Strategy<Value = BTreeMap<u64, Option<usize>>> {
    let bytes = prop_oneof![
        3 => 0..40_usize,
        6 => Just(8000),
        3 => Just(16_000),
        1 => 16_300..70_000_usize,
    ];
    btree_map(0..40_u64, proptest::option::weighted(0.7, bytes), 0..30)
}

fn change(version: u64, bytes: Option<usize>) -> Change {
    match bytes {
        None => Change::Delete,
        Some(bytes) if version.is_multiple_of(5) => {
            Change::PutUntil(Expiring::new(WallMillis::new(version), &vec![1; bytes]))
        }
        Some(bytes) => value(version, bytes),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn all_states_hold_what_a_map_holds(
        steps in vec((changes(), select(&[
            Outcome::Committed,
            Outcome::Committed,
            Outcome::Viewed,
            Outcome::Reopened,
            Outcome::DroppedEarly,
            Outcome::DroppedFinished,
        ])), 1..20),
        cache_bytes in select(&[0, 200_000, 8 << 20]),
        tag_mask in select(&[u64::MAX, 0xF << 60, 1 << 63]),
    ) {
        let mut store = store_with(cache_bytes, tag_mask);
        let (mut views, mut version) = (Vec::new(), 0);
        for (changes, outcome) in steps {
            let changes: Model = changes.into_iter().map(|(number, bytes)| {
                version += 1;
                (key(number), change(version, bytes))
            }).collect();
            match outcome {
                Outcome::Committed => store.write(changes),
                Outcome::Viewed => {
                    views.push((Arc::clone(&store.state), store.model.clone()));
                    store.write(changes);
                }
                Outcome::Reopened => {
                    store.write(changes);
                    store.state = open_with(&store, tag_mask);
                }
                Outcome::DroppedEarly => drop(store.begin(&RangeSet::default(), &changes).unwrap()),
                Outcome::DroppedFinished => drop(store.prepare(&changes).unwrap()),
            }
            store.assert_holds_model();
            if views.len() > 2 {
                let (state, model) = views.remove(views.len() - 2);
                assert_holds(&state, &model);
            }
        }
        for (state, model) in &views {
            assert_holds(state, model);
        }
        assert!(store.salvaged() == (store.model, 0));
    }
}

#[test]
fn the_index_grows_and_shrinks_under_an_old_state() {
    let mut store = store_with(8 << 20, u64::MAX);
    store.write(puts(0..1000, 1, 1));
    let (old, old_model) = (Arc::clone(&store.state), store.model.clone());
    store.write(puts(500..25_000, 2, 100));
    store.assert_holds_model();
    store.write(deletes((0..25_000).filter(|number| number % 100 != 0)));
    store.assert_holds_model();
    store.write(deletes(0..25_000));
    assert_holds(&store.reopened().state, &Model::new());
    store.write(puts(0..10, 3, 1));
    store.assert_holds_model();
    assert_holds(&old, &old_model);
}

#[test]
fn keys_and_values_may_be_empty_or_huge() {
    let longest = |last| Bytes::from([vec![7; KEY_BYTES_MAX - 1], vec![last]].concat());
    for tag_mask in [u64::MAX, 0] {
        let mut store = store_with(0, tag_mask);
        let keys = [Bytes::new(), longest(0), longest(1), key(1)];
        for (round, sizes) in [[0, 0, 5, 3 << 20], [1 << 20, 9, 0, 0]].iter().enumerate() {
            let values = sizes.iter().map(|bytes| value(round as u64, *bytes));
            store.write(keys.iter().cloned().zip(values));
            assert_holds(&open_with(&store, tag_mask), &store.model);
        }
        store.write([(longest(1), Change::Delete)]);
        store.assert_holds_model();
    }
}

/// Long keys fill the memory for waiting changes, so slots are freed and taken in one update.
#[test]
fn an_update_reuses_the_slots_that_it_has_freed() {
    let long_key = |number: u64| Bytes::from(key(number).repeat(KEY_BYTES_MAX / 16));
    let mut store = empty_store();
    store.write(puts(0..64, 1, 4000));
    let (old, old_model) = (Arc::clone(&store.state), store.model.clone());
    let freed = deletes((0..64).filter(|number| number % 4 != 0 || *number < 16));
    let absent = (0..256).map(|number| (long_key(number), Change::Delete));
    let mut added = puts(100..160, 2, 4000);
    added.extend(puts([20, 40], 2, 4000));
    let absent = absent.collect();
    let begin = || {
        let mut update = store.begin(&RangeSet::default(), &freed).unwrap();
        for changes in [&absent, &added] {
            apply(&mut *update, changes).unwrap();
        }
        update
    };
    drop(begin().finish().unwrap());
    let update = begin();
    let all = freed.into_iter().chain(added).collect();
    store.install(update.finish().unwrap(), all);
    store.assert_holds_model();
    assert_holds(&old, &old_model);
    let (map, _) = map::load(&store.file, &store.root()).unwrap();
    assert_eq!(map.extents().count(), 5, "72 records were in use at once");
}

#[test]
fn the_file_does_not_depend_on_the_hashes() {
    let run = |tag_mask| {
        let mut store = store_with(0, tag_mask);
        for round in 1..6 {
            store.write(puts((0..200).filter(|at| at % 7 < round), round, 1000));
            store.write(deletes((0..220).filter(|at| at % 5 == round)));
        }
        (
            store.bytes(),
            store.root(),
            scan(&store.state, Direction::Forward).unwrap(),
        )
    };
    assert!(run(u64::MAX) == run(0x3F << 58));
}

#[test]
fn a_size_class_holds_its_record_and_wastes_at_most_a_fifth() {
    for bytes in 0..100_000 {
        let slot_bytes = slot_bytes_for(bytes);
        assert!(slot_bytes >= bytes);
        assert!(
            bytes < 32 || (slot_bytes - bytes) * 5 < slot_bytes,
            "{bytes}"
        );
        assert_eq!(slot_bytes_for(slot_bytes), slot_bytes);
    }
}
