//! Exact counts. A count that may not scan proves that it needed no scan.

use std::cell::Cell;

use bytes::Bytes;
use kelp_redis::cluster::slot_of;
use proptest::prelude::*;

use super::*;
use crate::counts::exact::{LOOKUP_COUNT_MIN, SCOPE_COUNT_MAX};
use crate::counts::journal::JOURNAL_BYTES_MAX;
use crate::model::{Expiry, StampMillis};

fn all(database: u8) -> KeyScope {
    KeyScope::of_ranges(database, vec![(Bytes::new(), None)])
}

impl Counted {
    fn count(&self, scope: &KeyScope) -> u64 {
        let count = self.counts.count(&self.counts.view(), scope, &|| true);
        count.unwrap().unwrap()
    }

    fn count_without_scan(&self, scope: &KeyScope) -> Option<u64> {
        self.counts
            .count(&self.counts.view(), scope, &|| false)
            .unwrap()
    }
}

#[test]
fn a_counted_database_is_not_scanned_again() {
    let mut state = Counted::new();
    state.for_keys(0..6_000, put);
    let mut state = state.restarted();
    assert_eq!(state.count(&all(0)), 6_000);
    state.for_keys(5_900..6_200, put);
    state.for_keys(0..50, remove);
    state.run("RPUSH list a; DEL absent; RENAME key70 key71");
    state.state.flush();
    assert_eq!(state.count_without_scan(&all(0)), Some(6_150));
    state.apply_in(1, &[redis("MSET a 1 b 2")]);
    state.finish_upkeep();
    assert_eq!(state.count_without_scan(&all(0)), Some(6_150));
}

#[test]
fn an_older_view_gets_its_own_count() {
    let mut state = Counted::new();
    state.run("SET a 1; SET brief 1 PX 5");
    assert_eq!(state.count(&all(0)), 2);
    state.now += 10;
    state.run("SET b 1");
    let older = state.counts.view();
    state.sweep();
    state.run("SET c 1; SET d 1");
    assert_eq!(state.count_without_scan(&all(0)), Some(4));
    assert_eq!(
        state.counts.count(&older, &all(0), &|| false).unwrap(),
        Some(2)
    );
    assert_eq!(state.count_without_scan(&all(0)), Some(4));
}

#[test]
fn a_view_from_before_the_journal_is_not_kept() {
    let mut state = Counted::new();
    state.run("SET a 1");
    let older = state.counts.view();
    state.run("SET b 1");
    assert_eq!(
        state.counts.count(&older, &all(0), &|| true).unwrap(),
        Some(1)
    );
    assert_eq!(state.count_without_scan(&all(0)), None);
    state.finish_upkeep();
    assert_eq!(state.count_without_scan(&all(0)), Some(2));
}

#[test]
fn a_flush_of_many_keys_leaves_the_counts_of_other_databases() {
    let mut state = Counted::new();
    state.for_keys(0..2_000, put);
    state.apply_in(1, &[redis("SET a 1")]);
    assert_eq!([0, 1].map(|at| state.count(&all(at))), [2_000, 1]);
    state.run("FLUSHDB; SET a 1");
    assert_eq!(state.count_without_scan(&all(1)), Some(1));
    assert_eq!(state.count(&all(0)), 1);
}

#[test]
fn a_large_database_is_counted_in_the_background_while_it_changes() {
    let mut state = Counted::new();
    state.for_keys(0..9_000, put);
    let is_first = Cell::new(true);
    let one_step = || is_first.replace(false);
    let count = state.counts.count(&state.counts.view(), &all(0), &one_step);
    assert_eq!(count.unwrap(), None);
    let mut upkeep = CountUpkeep::default();
    assert!(upkeep.step(&state.counts).unwrap());
    state.run("DEL key0 key999; SET a 1");
    while upkeep.step(&state.counts).unwrap() {}
    assert_eq!(state.count_without_scan(&all(0)), Some(8_999));
}

#[test]
fn a_count_that_is_not_asked_for_ends_with_its_journal() {
    let mut state = Counted::new();
    assert!(!state.counts.needs_upkeep());
    state.count(&all(0));
    let limit = u32::try_from(LOOKUP_COUNT_MIN).unwrap();
    state.for_keys(0..limit, put);
    state.finish_upkeep();
    assert!(state.counts.needs_upkeep());
    state.run("SET a 1");
    state.finish_upkeep();
    assert!(!state.counts.needs_upkeep());
    assert_eq!(state.count(&all(0)), LOOKUP_COUNT_MIN + 1);
}

#[test]
fn the_journal_and_the_scopes_are_limited() {
    let mut state = Counted::new();
    state.count(&all(0));
    let key_count = JOURNAL_BYTES_MAX / 30_000 + 1;
    for number in 0..key_count {
        state.apply(&[put(format!("{number:030000}"))]);
    }
    assert_eq!(state.count_without_scan(&all(0)), None);
    assert_eq!(state.count(&all(0)), key_count as u64);
    for slot in 0..SCOPE_COUNT_MAX {
        state.count(&all(1).within_slots(slot..slot + 1));
    }
    assert_eq!(state.count_without_scan(&all(0)), None);
}

#[test]
fn a_replaced_state_is_counted_again() {
    let mut state = Counted::new();
    state.run("SET a 1");
    assert_eq!(state.count(&all(0)), 1);
    // As a snapshot does, this changes the state without a write through the counts.
    let unaware = StateCounts::new(state.state.keyspace.clone());
    let counts = std::mem::replace(&mut state.counts, unaware);
    state.run("SET b 1");
    state.counts = counts;
    assert_eq!(state.count(&all(0)), 2);
    state.counts.restart();
    state.run("SET c 1");
    assert_eq!(state.count(&all(0)), 3);
}

#[derive(Clone, Debug)]
enum Step {
    /// A command line in a database. `#` and `@` stand for two keys.
    Redis(u8, &'static str, [u8; 2]),
    /// A blind put with a date this many milliseconds ahead.
    PutUntil(u8, u64),
    Wait(u64),
    ShiftDates(i64),
    Sweep,
    Flush,
    Upkeep,
    /// Counts the view from this many steps ago.
    Count(usize),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    const LINES: &[&str] = &[
        "SET # v",
        "SET # v PX 20",
        "SET # v PX 50",
        "PEXPIRE # 10",
        "PEXPIRE # 60",
        "PERSIST #",
        "DEL # @",
        "HSET # f v",
        "HPEXPIRE # 15 FIELDS 1 f",
        "RENAME # @",
        "MOVE # 1",
        "SWAPDB 0 1",
        "FLUSHDB",
    ];
    let command = (0..2_u8, prop::sample::select(LINES), [0..8_u8, 0..8_u8]);
    let step = prop_oneof![
        12 => command.prop_map(|(database, line, keys)| Step::Redis(database, line, keys)),
        2 => (0..8_u8, 1..40_u64).prop_map(|(key, millis)| Step::PutUntil(key, millis)),
        4 => (1..30_u64).prop_map(Step::Wait),
        1 => (-60..60_i64).prop_map(Step::ShiftDates),
        1 => Just(Step::Sweep),
        1 => Just(Step::Flush),
        1 => Just(Step::Upkeep),
        6 => (0..4_usize).prop_map(Step::Count),
    ];
    prop::collection::vec(step, 1..80)
}

fn assert_counts_equal_scans(counts: &StateCounts, view: &StateView) {
    let keys = |database| -> Vec<Bytes> {
        let records = view.scan(ScanRange::all(database)).with_collections();
        records.map(|record| record.unwrap().0).collect()
    };
    let count = |scope| counts.count(view, &scope, &|| true).unwrap();
    let expected = |database, is_in: &dyn Fn(&Bytes) -> bool| {
        Some(keys(database).iter().filter(|key| is_in(key)).count() as u64)
    };
    assert_eq!(count(all(0)), expected(0, &|_| true));
    assert_eq!(count(all(1)), expected(1, &|_| true));
    let ranges = vec![("1".into(), Some("3".into())), ("6".into(), None)];
    let is_readable = |key: &Bytes| matches!(key[0], b'1' | b'2' | b'6'..);
    let some = KeyScope::of_ranges(0, ranges);
    assert_eq!(count(some), expected(0, &is_readable));
    let half = all(0).within_slots(0..8_192);
    assert_eq!(count(half), expected(0, &|key| slot_of(key) < 8_192));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::testing::seed_count(300)))]

    #[test]
    fn counts_equal_scans(steps in steps()) {
        let (mut state, mut views) = (Counted::new(), Vec::new());
        for step in steps {
            views.push(state.counts.view());
            match step {
                Step::Redis(database, line, [one, other]) => {
                    let line = line.replace('#', &one.to_string()).replace('@', &other.to_string());
                    state.apply_in(database, &[redis(&line)]);
                }
                Step::PutUntil(key, millis) => {
                    let date = state.applier.time().unix_millis() + millis;
                    let (key, expiry) = (key.to_string().into(), Expiry::At(StampMillis::new(date)));
                    state.apply(&[Operation::Put { key, value: "v".into(), expiry }]);
                }
                Step::Wait(millis) => {
                    state.now += millis;
                    state.apply(&[raise(1)]);
                }
                Step::ShiftDates(millis) => state.apply(&[Operation::SetUnixOffset { millis }]),
                Step::Sweep => state.sweep(),
                Step::Flush => state.state.flush(),
                Step::Upkeep => state.finish_upkeep(),
                Step::Count(age) => {
                    let view = &views[(views.len() - 1).saturating_sub(age)];
                    assert_counts_equal_scans(&state.counts, view);
                }
            }
        }
    }
}

#[test]
fn walks_over_keys_read_no_large_record_whose_head_is_indexed() {
    let walk = |head_bytes| {
        let mut state = Counted::new();
        state.state.database.index_value_heads(head_bytes);
        let value = "v".repeat(6_000);
        for number in 0..30 {
            let ttl = ["", " px 5", " px 5000"][number % 3];
            state.run(&format!("set key{number} {value}{ttl}"));
        }
        state.now += 10;
        state.run("hset small field value");
        let state = state.restarted();
        let reads = || {
            let metrics = state.state.database.metrics();
            metrics.block_cache_hits + metrics.block_cache_misses
        };
        let scan = || {
            state
                .counts
                .view()
                .scan(ScanRange::all(0))
                .with_collections()
        };
        let before = reads();
        let found: Vec<_> = scan().without_values().map(Result::unwrap).collect();
        let scanned = reads();
        assert_eq!((found.len(), state.count(&all(0))), (21, 21));
        let counts = [scanned - before, reads() - scanned];
        let mut expected: Vec<_> = scan().map(Result::unwrap).collect();
        for (_, record) in &mut expected {
            record.value.clear();
        }
        assert_eq!(found, expected);
        counts
    };
    let [old, new] = [0, crate::INDEXED_HEAD_BYTES].map(walk);
    assert!(
        new[0] + 30 <= old[0] && new[1] + 30 <= old[1],
        "{old:?} {new:?}"
    );
}
