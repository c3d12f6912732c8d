//! Each invariant is broken once by a fake; a group that only does what Raft does passes.

mod stage;

use kelp_raft::{ChainHash, Inspection, StampMillis, Term};

use super::*;
use stage::{FIRST, Stage, index, leader, node, position, vote};

/// Makes one mark of a node wrong.
type Change = fn(&mut Inspection);

#[test]
fn a_group_at_work_passes() {
    let mut stage = Stage::new();
    // An entry is appended, replicated to a majority, committed, then known to all.
    stage.append(&[1], FIRST, b"one");
    stage.check().unwrap();
    stage.append(&[2], FIRST, b"one");
    stage.commit(&[1], 2);
    stage.check().unwrap();
    stage.append(&[3], FIRST, b"one");
    stage.commit(&[2, 3], 2);
    stage.check().unwrap();
    // The leader dies with an entry that nobody else has.
    stage.append(&[1], FIRST, b"lost");
    stage.check().unwrap();
    stage.fake(1).is_down = true;
    let second = leader(2, 2);
    for id in [2, 3] {
        stage.fake(id).turn_to(second);
    }
    stage.append(&[2, 3], second, b"blank");
    stage.check().unwrap();
    stage.commit(&[2, 3], 3);
    stage.check().unwrap();
    // It comes back with that entry, which the new leader replaces.
    stage.fake(1).is_down = false;
    stage.fake(1).restart();
    stage.check().unwrap();
    stage.fake(1).turn_to(second);
    stage.fake(1).truncate(3);
    stage.append(&[1], second, b"blank");
    stage.commit(&[1], 3);
    stage.check().unwrap();
    assert_eq!(stage.invariants.committed().end(), index(4));
}

#[test]
fn a_node_that_installs_a_snapshot_passes() {
    let mut stage = Stage::new();
    // Node 3 has an entry of a former leader where the others go on.
    let (stray, second) = (leader(2, 3), leader(3, 2));
    stage.append(&[3], stray, b"stray");
    for id in [1, 2] {
        stage.fake(id).turn_to(second);
    }
    stage.append(&[1, 2], second, b"blank");
    stage.append(&[1, 2], second, b"more");
    stage.commit(&[1, 2], 3);
    stage.check().unwrap();
    for id in [1, 2] {
        stage.fake(id).purge(2);
    }
    stage.check().unwrap();
    // The core takes the snapshot for committed before the log is gone.
    stage.fake(3).turn_to(second);
    stage.fake(3).now.core_committed = Some(position(2, second));
    stage.check().unwrap();
    let log = stage.fake(2).log.clone();
    let fake = stage.fake(3);
    fake.log = log[..3].to_vec();
    fake.now.written = Some(index(2));
    fake.now.applied = Some(index(2));
    fake.now.chain = ChainHash::new(2);
    fake.now.last = None;
    fake.now.durable = None;
    fake.purge(2);
    stage.check().unwrap();
    stage.append(&[3], second, b"more");
    stage.commit(&[3], 3);
    stage.check().unwrap();
}

#[test]
fn an_unchanged_node_is_not_looked_into() {
    let mut stage = Stage::new();
    let looks = |stage: &Stage| -> u64 { stage.fakes.values().map(|fake| fake.looks.get()).sum() };
    let before = looks(&stage);
    for _ in 0..100 {
        stage.check().unwrap();
    }
    assert_eq!(looks(&stage), before);
}

#[test]
fn a_restarted_leader_that_goes_on_leading_is_found() {
    let mut stage = Stage::new();
    stage.fake(1).life = 2;
    stage.fake(1).boot = 2;
    let expected = InvariantViolation::LedTwice {
        node: node(1),
        leader: FIRST,
        expected: 1,
        found: 2,
    };
    assert_eq!(stage.check(), Err(expected));
}

#[test]
fn a_leader_without_a_vote_for_itself_is_found() {
    let mut stage = Stage::new();
    let fake = stage.fake(2);
    fake.turn_to(leader(2, 2));
    fake.now.vote = Some(vote(FIRST));
    let expected = InvariantViolation::LeadsWithoutVote {
        node: node(2),
        leader: leader(2, 2),
        found: Some(vote(FIRST)),
    };
    assert_eq!(stage.check(), Err(expected));
}

#[test]
fn a_leader_that_lacks_a_committed_entry_is_found() {
    let mut stage = Stage::new();
    stage.append(&[1, 2], FIRST, b"one");
    stage.commit(&[1], 2);
    stage.check().unwrap();
    stage.fake(3).turn_to(leader(2, 3));
    let expected = InvariantViolation::IncompleteLeader {
        leader: leader(2, 3),
        expected: position(2, FIRST),
        found: None,
    };
    assert_eq!(stage.check(), Err(expected));
}

#[test]
fn a_commit_behind_the_back_of_a_newer_leader_is_found() {
    let mut stage = Stage::new();
    stage.fake(3).turn_to(leader(2, 3));
    stage.check().unwrap();
    stage.append(&[1, 2], FIRST, b"one");
    stage.commit(&[1], 2);
    let expected = InvariantViolation::StaleCommit {
        node: node(1),
        expected: position(2, FIRST),
        leader: FIRST,
        newer: leader(2, 3),
    };
    assert_eq!(stage.check(), Err(expected));
}

#[test]
fn a_leader_that_is_late_to_hear_of_the_next_one_passes() {
    let mut stage = Stage::new();
    stage.append(&[1, 2], FIRST, b"one");
    stage.check().unwrap();
    stage.fake(2).turn_to(leader(2, 2));
    stage.check().unwrap();
    stage.commit(&[1], 2);
    stage.check().unwrap();
}

#[test]
fn another_entry_at_a_committed_index_is_found() {
    let mut stage = Stage::new();
    stage.append(&[1, 2], FIRST, b"one");
    stage.append(&[3], leader(0, 3), b"one");
    stage.commit(&[1, 3], 2);
    let found = stage.check();
    let Err(InvariantViolation::Diverged { node: who, .. }) = found else {
        panic!("{found:?}");
    };
    assert_eq!(who, node(3));
}

#[test]
fn other_bytes_at_a_committed_index_are_found() {
    let mut stage = Stage::new();
    stage.append(&[1, 2], FIRST, b"one");
    stage.append(&[3], FIRST, b"two");
    stage.commit(&[1, 2, 3], 2);
    let found = stage.check();
    let Err(InvariantViolation::Diverged { hashes, .. }) = found else {
        panic!("{found:?}");
    };
    assert!(hashes.is_some());
}

#[test]
fn a_committed_entry_that_was_replaced_is_found() {
    let mut stage = Stage::new();
    let fake = stage.fake(2);
    fake.truncate(1);
    fake.append(leader(1, 2), b"other");
    let expected = InvariantViolation::CommittedMissing {
        node: node(2),
        index: index(1),
    };
    assert_eq!(stage.check(), Err(expected));
}

#[test]
fn a_commit_that_too_few_disks_hold_is_found() {
    let mut stage = Stage::new();
    stage.append(&[1, 2, 3], FIRST, b"one");
    for id in [2, 3] {
        // The entry is in their logs, not on their disks.
        stage.fake(id).now.durable = Some(position(1, FIRST));
    }
    stage.commit(&[1], 2);
    let expected = InvariantViolation::NotOnMajority {
        node: node(1),
        expected: position(2, FIRST),
        ends: vec![
            (node(1), index(3)),
            (node(2), index(2)),
            (node(3), index(2)),
        ],
        voters: vec![vec![node(1), node(2), node(3)]],
    };
    assert_eq!(stage.check(), Err(expected));
}

#[test]
fn a_node_without_a_process_counts_with_what_it_had() {
    let mut stage = Stage::new();
    stage.append(&[1, 2], FIRST, b"one");
    stage.check().unwrap();
    stage.fake(2).is_down = true;
    stage.fake(3).is_down = true;
    stage.check().unwrap();
    stage.commit(&[1], 2);
    stage.check().unwrap();
    stage.append(&[1], FIRST, b"two");
    stage.commit(&[1], 3);
    let found = stage.check();
    assert!(
        matches!(found, Err(InvariantViolation::NotOnMajority { .. })),
        "{found:?}"
    );
}

#[test]
fn a_mark_that_goes_back_within_a_life_is_found() {
    let changes: [(Mark, Change); 7] = [
        (Mark::Vote, |now| now.vote = Some(vote(leader(0, 3)))),
        (Mark::DurableVote, |now| now.durable_vote = None),
        (Mark::Term, |now| now.term = Term::new(0)),
        (Mark::Committed, |now| {
            now.core_committed = Some(position(0, leader(0, 0)));
        }),
        (Mark::Applied, |now| now.applied = Some(index(0))),
        (Mark::Stamp, |now| now.stamp = StampMillis::new(0)),
        (Mark::Flushed, |now| now.flushed = None),
    ];
    for (expected, change) in changes {
        let mut stage = Stage::new();
        stage.fake(2).now.flushed = Some(index(0));
        stage.check().unwrap();
        change(&mut stage.fake(2).now);
        let found = stage.check();
        let Err(InvariantViolation::WentBack { mark, .. }) = found else {
            panic!("{expected:?}: {found:?}");
        };
        assert_eq!(mark, expected);
    }
    let mut stage = Stage::new();
    stage.fake(2).purge(0);
    stage.check().unwrap();
    stage.fake(2).now.purged = None;
    let found = stage.check();
    let Err(InvariantViolation::WentBack { mark, .. }) = found else {
        panic!("{found:?}");
    };
    assert_eq!(mark, Mark::Purged);
}

#[test]
fn marks_in_the_wrong_order_are_found() {
    let changes: [(Order, Change); 7] = [
        (Order::PurgedFlushed, |now| {
            now.purged = Some(position(0, leader(0, 0)));
        }),
        (Order::SnapshotFlushed, |now| {
            now.snapshot = Some(position(1, FIRST));
        }),
        (Order::FlushedWritten, |now| now.flushed = Some(index(2))),
        (Order::FlushedDurable, |now| {
            now.flushed = Some(index(1));
            now.durable = Some(position(0, leader(0, 0)));
        }),
        (Order::AppliedWritten, |now| now.applied = Some(index(2))),
        (Order::WrittenCommitted, |now| now.written = Some(index(2))),
        (Order::CommittedLast, |now| {
            now.committed = Some(position(2, FIRST));
        }),
    ];
    for (expected, change) in changes {
        let mut stage = Stage::new();
        change(&mut stage.fake(2).now);
        let found = stage.check();
        let Err(InvariantViolation::OutOfOrder { order, .. }) = found else {
            panic!("{expected:?}: {found:?}");
        };
        assert_eq!(order, expected);
    }
}

#[test]
fn an_installed_snapshot_may_be_ahead_of_the_log() {
    let mut stage = Stage::new();
    let now = &mut stage.fake(2).now;
    now.written = Some(index(5));
    now.applied = now.written;
    now.flushed = now.written;
    now.chain = ChainHash::new(5);
    stage.check().unwrap();
}

#[test]
fn a_start_that_is_counted_as_an_earlier_one_is_found() {
    for boot in [1, 2] {
        let mut stage = Stage::new();
        stage.fake(2).restart();
        stage.check().unwrap();
        stage.fake(2).restart();
        stage.fake(2).boot = boot;
        let expected = InvariantViolation::BootReused {
            node: node(2),
            expected: 2,
            found: boot,
        };
        assert_eq!(stage.check(), Err(expected));
    }
}

#[test]
fn a_vote_forgotten_by_a_restart_is_found() {
    let mut stage = Stage::new();
    let fake = stage.fake(2);
    fake.restart();
    fake.now.vote = None;
    fake.now.durable_vote = None;
    let found = stage.check();
    let Err(InvariantViolation::Forgotten { mark, .. }) = found else {
        panic!("{found:?}");
    };
    assert_eq!(mark, Mark::Vote);
}

#[test]
fn a_flushed_state_forgotten_by_a_restart_is_found() {
    let mut stage = Stage::new();
    stage.fake(2).now.flushed = Some(index(1));
    stage.check().unwrap();
    let fake = stage.fake(2);
    fake.restart();
    fake.now.flushed = Some(index(0));
    fake.now.written = Some(index(0));
    fake.now.applied = Some(index(0));
    fake.now.chain = ChainHash::new(0);
    let found = stage.check();
    let Err(InvariantViolation::Forgotten { mark, .. }) = found else {
        panic!("{found:?}");
    };
    assert_eq!(mark, Mark::Applied);
}

#[test]
fn a_durable_entry_lost_by_a_restart_is_found() {
    let mut stage = Stage::new();
    stage.append(&[2], FIRST, b"one");
    stage.check().unwrap();
    let fake = stage.fake(2);
    fake.restart();
    fake.truncate(2);
    let expected = InvariantViolation::LostEntry {
        node: node(2),
        expected: position(2, FIRST),
        found: None,
    };
    assert_eq!(stage.check(), Err(expected));
}

#[test]
fn an_excused_node_may_lose_what_it_had() {
    let mut stage = Stage::new();
    stage.append(&[2], FIRST, b"one");
    stage.check().unwrap();
    stage.invariants.excuse(node(2));
    let fake = stage.fake(2);
    fake.restart();
    fake.truncate(2);
    fake.now.vote = None;
    stage.check().unwrap();
}

#[test]
fn entries_that_were_never_durable_may_be_lost() {
    let mut stage = Stage::new();
    stage.append(&[2], FIRST, b"one");
    stage.fake(2).now.durable = Some(position(1, FIRST));
    stage.check().unwrap();
    let fake = stage.fake(2);
    fake.restart();
    fake.truncate(2);
    stage.check().unwrap();
}

#[test]
fn different_states_after_the_same_entry_are_found() {
    let mut stage = Stage::new();
    stage.fake(3).now.chain = ChainHash::new(7);
    let expected = InvariantViolation::ChainDiffers {
        node: node(3),
        index: index(1),
        first: node(1),
        expected: ChainHash::new(1),
        found: ChainHash::new(7),
    };
    assert_eq!(stage.check(), Err(expected));
}

#[test]
fn another_state_after_the_same_entry_in_a_later_life_is_found() {
    let mut stage = Stage::new();
    stage.fake(1).restart();
    stage.fake(1).now.chain = ChainHash::new(7);
    let found = stage.check();
    assert!(
        matches!(found, Err(InvariantViolation::ChainDiffers { .. })),
        "{found:?}"
    );
}

#[test]
fn what_an_engine_finds_wrong_with_itself_is_told() {
    let mut stage = Stage::new();
    stage.fake(2).fault = Some("levels overlap".to_owned());
    stage.fake(2).now.flushed = Some(index(1));
    let expected = InvariantViolation::Engine {
        node: node(2),
        found: "levels overlap".to_owned(),
    };
    assert_eq!(stage.check(), Err(expected));
}

#[test]
fn entries_that_nobody_shows_any_more_are_an_error_of_the_harness() {
    let mut stage = Stage::new();
    stage.append(&[1, 2, 3], FIRST, b"one");
    stage.append(&[1, 2, 3], FIRST, b"two");
    stage.commit(&[1, 2, 3], 3);
    for id in 1..=3 {
        stage.fake(id).purge(2);
    }
    let expected = InvariantViolation::NotGathered { index: index(2) };
    assert_eq!(stage.check(), Err(expected));
}
