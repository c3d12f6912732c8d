//! The state of a node for courses of its commit and applied indexes.

use super::*;

fn sample(committed: Option<u64>, applied: u64) -> Sample {
    Sample {
        committed: committed.map(LogIndex::new),
        applied: Some(LogIndex::new(applied)),
        awaits_snapshot: false,
    }
}

fn at(tenths: u64) -> Monotonic {
    Monotonic::from_nanos(tenths * 100_000_000)
}

/// The changes of state in a minute, with their times in tenths of a second.
fn changes(course: impl Fn(u64) -> Sample) -> Vec<(u64, Option<Behind>)> {
    let mut lag = ApplyLag::default();
    let states = (0..600).map(|time| (time, lag.observe(at(time), course(time))));
    let mut states: Vec<_> = states.collect();
    states.dedup_by_key(|(_, state)| *state);
    states
}

#[test]
fn a_busy_node_that_never_reaches_the_commit_index_stays_ready() {
    // It applies in bursts, up to two seconds and 100,000 entries late.
    let course = |time: u64| sample(Some(5_000 * (time + 1)), 5_000 * (time - time % 20));
    assert_eq!(changes(course), [(0, Some(Behind::Joining)), (20, None)]);
}

#[test]
fn one_entry_that_is_not_applied_makes_a_node_slow_and_then_stuck() {
    let course = |time| sample(Some(u64::from(time >= 100)), u64::from(time >= 300));
    let (slow, stuck) = (Some(Behind::Slow), Some(Behind::Stuck));
    assert_eq!(
        changes(course),
        [(0, None), (125, slow), (149, stuck), (300, None)]
    );
}

#[test]
fn a_lag_around_the_limit_does_not_flap() {
    let course = |time: u64| {
        let lag = match time {
            0 | 400.. => 0,
            _ => 22 + time % 8,
        };
        sample(Some(100 + time), (100 + time - lag).max(100))
    };
    assert_eq!(
        changes(course),
        [(0, None), (28, Some(Behind::Slow)), (400, None)]
    );
}

#[test]
fn a_node_that_finds_a_leader_again_must_first_apply_its_commits() {
    let course = |time| match time {
        0..10 => sample(Some(5), 5),
        10..200 => sample(None, 5),
        200..210 => sample(Some(900), 5),
        _ => sample(Some(900), 900),
    };
    assert_eq!(
        changes(course),
        [(0, None), (10, Some(Behind::Joining)), (210, None)]
    );
}

#[test]
fn a_pause_of_the_process_is_no_lag() {
    let mut lag = ApplyLag::default();
    lag.observe(at(0), sample(Some(1), 1));
    lag.observe(at(1), sample(Some(2), 1));
    assert_eq!(lag.observe(at(600), sample(Some(2), 1)), None);
}
