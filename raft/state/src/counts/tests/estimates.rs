//! Estimates, compared with a scan of all rows.

use std::ops::Bound;
use std::time::Duration;

use kelp_redis::eviction::is_counted;
use kelp_storage::Direction;

use super::*;
use crate::counts::sample::ROW_COUNT_MAX;
use crate::model::Expiry;

fn put_for_an_hour(key: String) -> Operation {
    let (key, value, expiry) = (key.into(), "value".into(), Expiry::After(3_600_000));
    Operation::Put { key, value, expiry }
}

fn long_list(key: &str) -> Operation {
    redis(&format!("RPUSH {key}{}", " element".repeat(200)))
}

impl Counted {
    fn estimate(&self) -> Estimate {
        self.counts.estimate(self.applier.time())
    }

    /// The estimate after the walk that it asks for, if any.
    fn settled(&self) -> Estimate {
        self.estimate();
        self.finish_upkeep();
        let estimate = self.estimate();
        assert!(estimate.is_complete);
        assert_eq!(estimate.awaited_walk, None);
        estimate
    }

    /// The bytes, then the keys and the expiring keys of databases 0 and 1.
    fn scanned(&self) -> [u64; 5] {
        let view = self.counts.view();
        let everything = (Bound::Unbounded, Bound::Unbounded);
        let rows = view.engine().range(everything, Direction::Forward);
        let rows = rows.map(Result::unwrap).filter(|(key, _)| is_counted(key));
        let mut figures = [0; 5];
        figures[0] = rows
            .map(|(key, value)| (key.len() + value.len()) as u64)
            .sum();
        for (database, at) in [(0, 1), (1, 3)] {
            for record in view.scan(ScanRange::all(database)).with_collections() {
                figures[at] += 1;
                figures[at + 1] += u64::from(record.unwrap().1.expire_at.is_some());
            }
        }
        figures
    }

    #[track_caller]
    fn assert_within(&self, estimate: &Estimate, percent: u64) {
        let mut figures = [estimate.bytes, 0, 0, 0, 0];
        for counts in &estimate.databases {
            let at = 1 + 2 * usize::from(counts.database);
            (figures[at], figures[at + 1]) = (counts.keys, counts.expiring_keys);
        }
        let scanned = self.scanned();
        let is_near = |(own, right): (&u64, u64)| own.abs_diff(right) * 100 <= right * percent;
        let are_near = figures.iter().zip(scanned).all(is_near);
        assert!(are_near, "{figures:?} is not {scanned:?}");
    }
}

#[test]
fn a_small_state_is_counted_exactly_without_a_walk() {
    let mut state = Counted::new();
    state.apply(&["list", "gone", "trimmed"].map(long_list));
    for lines in [
        "MSET a 1 b 2 c 3; SET t 1 EX 100; SET u 1 EX 300; HSET h f v",
        "SET a longer; DEL b absent; EXPIRE c 200; MOVE h 1",
        "DEL gone; LTRIM trimmed 0 9",
        "PERSIST t; SET u 2; SWAPDB 0 1",
        "FLUSHDB",
    ] {
        state.run(lines);
        state.apply(&[long_list("trimmed")]);
        let estimate = state.estimate();
        assert_eq!(estimate.awaited_walk, None);
        assert!(estimate.databases.iter().all(|counts| counts.is_exact));
        state.assert_within(&estimate, 0);
    }
    let ttl_mean = state.estimate().databases[1].ttl_mean;
    assert_eq!(ttl_mean, Duration::from_secs(200));
}

#[test]
fn estimates_follow_overwrites_deletes_and_a_restart() {
    let mut state = Counted::new();
    state.for_keys(0..40_000, put);
    state.for_keys(0..40_000, put);
    state.for_keys(0..300, put_for_an_hour);
    state.apply_in(1, &[redis("MSET a 1 b 2")]);
    for _ in 0..30 {
        state.run(&format!("RPUSH uploads {}", "x".repeat(50_000)));
    }
    let estimate = state.estimate();
    assert_eq!(estimate.awaited_walk, None);
    assert!(!estimate.databases[0].is_exact);
    assert_eq!(estimate.databases[0].expiring_keys, 300);
    state.assert_within(&estimate, 10);

    let mut state = state.restarted();
    assert!(!state.estimate().is_complete);
    state.assert_within(&state.settled(), 10);
    state.for_keys(0..30_000, put_for_an_hour);
    state.run("DEL uploads");
    state.assert_within(&state.settled(), 10);

    state.for_keys(20..39_990, remove);
    assert!(state.estimate().awaited_walk.is_some());
    state.assert_within(&state.settled(), 0);
}

#[test]
fn a_flush_of_many_keys_makes_the_estimates_exact_again() {
    let mut state = Counted::new();
    state.for_keys(0..2 * u32::try_from(ROW_COUNT_MAX).unwrap(), put);
    state.apply_in(1, &[redis("SET a 1")]);
    state.run("FLUSHDB; SET key1 again");
    assert_eq!(state.counts.estimate_keys(0), 1);
    state.assert_within(&state.settled(), 0);
}

#[test]
fn the_databases_that_redis_lacks_are_counted_together() {
    let mut state = Counted::new();
    for database in [15, 16, 255] {
        state.apply_in(database, &[put("key".into())]);
    }
    let keys = |estimate: Estimate| -> Vec<_> {
        let databases = estimate.databases.iter();
        databases.map(|it| (it.database, it.keys)).collect()
    };
    assert_eq!(keys(state.estimate()), [(15, 1), (16, 2)]);
    assert_eq!(keys(state.restarted().settled()), [(15, 1), (16, 2)]);
}

#[test]
fn a_walk_does_not_undo_the_writes_during_its_step() {
    let mut state = Counted::new();
    state.run("MSET kept 1 changed 1 removed 1");
    state.apply(&[long_list("list")]);
    let mut state = state.restarted();
    state.counts.complete_estimates();
    let step = state.counts.begin_walk_step().unwrap();
    state.run("SET changed longer EX 9; DEL removed list; SET new 1");
    assert!(!state.counts.finish_walk_step(step).unwrap());
    state.assert_within(&state.estimate(), 0);
}

#[test]
fn a_step_from_before_a_snapshot_is_dropped() {
    let mut state = Counted::new();
    state.run("SET a 1");
    state.counts.restart();
    state.counts.complete_estimates();
    let step = state.counts.begin_walk_step().unwrap();
    state.counts.restart();
    assert!(!state.counts.finish_walk_step(step).unwrap());
    assert!(!state.estimate().is_complete);
    state.assert_within(&state.settled(), 0);
}

#[test]
fn many_range_deletes_and_long_keys_keep_the_estimate() {
    let mut state = Counted::new();
    for _ in 0..500 {
        let elements = " e".repeat(70);
        state.run(&format!(
            "RPUSH capped{elements}{elements}; LTRIM capped -10 -1"
        ));
    }
    state.assert_within(&state.settled(), 0);
    state.for_keys(0..3_000, |key| put(format!("{key:1000}")));
    state.assert_within(&state.settled(), 10);
}

#[test]
fn expired_keys_count_once_whether_the_sweep_or_a_write_removes_them() {
    let mut state = Counted::new();
    state.apply(&[long_list("list")]);
    state.run("SET swept 1 PX 5; PEXPIRE list 5; SET replaced 1 PX 5; SET counter 1 PX 5");
    state.run("SET renewed 1 PX 5; PEXPIRE renewed 500; SET deleted 1 PX 5");
    state.run("DEL deleted");
    assert_eq!(state.counts.totals().expired_keys, 0);
    state.now += 10;
    state.apply(&[put("replaced".into()), redis("INCR counter")]);
    assert_eq!(state.counts.totals().expired_keys, 2);
    state.sweep();
    assert_eq!(state.counts.totals().expired_keys, 4);
}

#[test]
fn the_sample_of_the_expiry_index_outlasts_its_keys_and_a_restart_and_follows_a_prune() {
    let mut counted = Counted::new();
    counted.apply(&[raise(crate::features::EXACT_FEATURES)]);
    counted.for_keys(100..900, |key| redis(&format!("set {key} v ex 9000000")));
    counted.run("flushall");
    let mut counted = counted.restarted();
    counted.counts.complete_estimates();
    counted.finish_upkeep();
    let sample = counted.counts.sample_expiry_index(10);
    assert_eq!((sample.bytes, sample.rows.len()), (800 * 24, 10));
    counted.run("set key100 v ex 9000000; set key101 v ex 9000000");
    let prune = r#"kelp.prune "\x02\x00\x00\x00\x00\x00\x00\x00\x00\x00a" "\x02\xff""#;
    counted.run(prune);
    assert_eq!(counted.counts.sample_expiry_index(10).bytes, 2 * 24);
    counted.run(&format!("del key100; {prune}"));
    counted.apply(&[remove("key101"), redis(prune)]);
    assert_eq!(counted.counts.sample_expiry_index(10).bytes, 0);
    assert_eq!(counted.counts.totals().expired_keys, 0);
}
