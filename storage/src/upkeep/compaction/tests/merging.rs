//! The parts of a merge, each on its own.

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::super::merge::Merge;
use super::super::output::Cutter;
use super::super::pick::{Compaction, rewrite};
use super::super::retention::{Decision, OlderTables, OutOfOrder, Retention};
use super::*;
use crate::entries::internal_key::{Kind, compare};

fn put(sequence: u64) -> Trailer {
    Trailer::new(SequenceNumber::new(sequence), Kind::Put)
}

fn delete(sequence: u64) -> Trailer {
    Trailer::new(SequenceNumber::new(sequence), Kind::Delete)
}

proptest! {
    #[test]
    fn a_merge_gives_every_version_once_by_key_and_those_of_newer_sources_first(
        sources in vec(btree_set((vec(0..3_u8, 0..3), 0..6_u64), 0..12), 0..7),
    ) {
        let mut expected = Vec::new();
        let mut listed = Vec::new();
        for (number, source) in (0_u8..).zip(sources) {
            let versions = source.into_iter().map(|(key, sequence)| (key, put(sequence)));
            let mut versions: Vec<_> = versions.collect();
            versions.sort_by(|left, right| compare((&left.0, left.1), (&right.0, right.1)));
            expected.extend(versions.iter().cloned().map(|version| (version, number)));
            // Each value names its source.
            let entries = versions.into_iter().map(|(key, trailer)| {
                (Bytes::from(key), trailer, Bytes::from(vec![number]))
            });
            listed.push(entries.collect::<VecDeque<Entry>>());
        }
        expected.sort_by(|(left, one), (right, other)| {
            let version = compare((&left.0, left.1), (&right.0, right.1));
            left.0.cmp(&right.0).then(one.cmp(other)).then(version)
        });
        let mut merge = Merge::new(listed);
        let mut found = Vec::new();
        while let Some(source) = merge.head() {
            let (key, trailer) = source.entry().unwrap();
            found.push(((key.to_vec(), trailer), source.value().unwrap()[0]));
            merge.advance().unwrap();
        }
        merge.advance().unwrap();
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn an_older_table_of_l0_outside_the_merge_keeps_tombstones_and_numbers() {
    let mut plan = Plan::default();
    plan[0] = vec![
        Arc::new(table(9, "a", "z", 1)),
        Arc::new(table(5, "b", "p", 1)),
        Arc::new(table(2, "m", "n", 1)),
    ];
    let compaction = Compaction {
        output_level: 6,
        ..rewrite(0, vec![Arc::clone(&plan[0][1])])
    };
    let mut retention = Retention::new(OlderTables::new(&levels(&plan), &compaction));
    let mut decision = |key: &str, trailer| retention.decision(key.as_bytes(), trailer).unwrap();
    assert_eq!(decision("b", delete(51)), Decision::Drop);
    assert_eq!(
        decision("c", put(52)),
        Decision::Keep(put(0)),
        "what is newer says nothing"
    );
    assert_eq!(decision("m", delete(53)), Decision::Keep(delete(53)));
    assert_eq!(decision("n", put(54)), Decision::Keep(put(54)));
    assert_eq!(decision("n", put(20)), Decision::Drop, "an older version");
    assert_eq!(decision("o", delete(55)), Decision::Drop);
    assert_eq!(retention.decision(b"n", put(1)), Err(OutOfOrder));
}

#[test]
fn a_table_ends_when_it_is_full_or_overlaps_too_much() {
    let grandparents = [
        table(1, "b", "c", 60),
        table(2, "d", "e", 60),
        table(3, "f", "g", 60),
    ];
    let grandparents: Vec<_> = grandparents.into_iter().map(Arc::new).collect();
    let mut cutter = Cutter::new(10, &grandparents);
    let mut cut = |key: &str, bytes| cutter.must_cut(key.as_bytes(), bytes);
    assert!(!cut("a", 0));
    assert!(!cut("b", 9));
    assert!(cut("c", 10), "full");
    assert!(!cut("d", 1), "one table of 60 is passed");
    assert!(cut("f", 2), "two tables are more than 100");
    assert!(!cut("x", 3));
    assert!(!cut("y", 0), "nothing ends before it began");
}

#[test]
fn tables_that_are_passed_before_the_first_key_do_not_count() {
    let grandparents: Vec<_> = (1..=5)
        .map(|number| {
            let key = number.to_string();
            Arc::new(table(number, &key, &key, 90))
        })
        .collect();
    let mut cutter = Cutter::new(10, &grandparents);
    assert!(!cutter.must_cut(b"4", 0));
    assert!(!cutter.must_cut(b"5", 1));
    assert!(cutter.must_cut(b"6", 2));
}
