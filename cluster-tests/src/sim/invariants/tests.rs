//! Each invariant is broken once by a fake; a group that only does what Raft does passes.

mod fixture;

use std::assert_matches;

use kelp_raft::Inspection;
use kelp_state::{ChainHash, StampMillis, Term};

use super::*;
use fixture::{FIRST, Fixture, index, leader, node, position, vote};

/// Makes one mark of a node wrong.
type Change = fn(&mut Inspection);

#[test]
fn a_group_at_work_passes() {
    let mut fixture = Fixture::new();
    // An entry is appended, replicated to a majority, committed, then known to all.
    fixture.append(&[1], FIRST, b"one");
    fixture.check().unwrap();
    fixture.append(&[2], FIRST, b"one");
    fixture.commit(&[1], 2);
    fixture.check().unwrap();
    fixture.append(&[3], FIRST, b"one");
    fixture.commit(&[2, 3], 2);
    fixture.check().unwrap();
    // The leader dies with an entry that nobody else has.
    fixture.append(&[1], FIRST, b"lost");
    fixture.check().unwrap();
    fixture.fake(1).is_down = true;
    let second = leader(2, 2);
    for id in [2, 3] {
        fixture.fake(id).turn_to(second);
    }
    fixture.append(&[2, 3], second, b"blank");
    fixture.check().unwrap();
    fixture.commit(&[2, 3], 3);
    fixture.check().unwrap();
    // It comes back with that entry, which the new leader replaces.
    fixture.fake(1).is_down = false;
    fixture.fake(1).restart();
    fixture.check().unwrap();
    fixture.fake(1).turn_to(second);
    fixture.fake(1).truncate(3);
    fixture.append(&[1], second, b"blank");
    fixture.commit(&[1], 3);
    fixture.check().unwrap();
    assert_eq!(fixture.invariants.committed().end(), index(4));
}

#[test]
fn a_node_that_installs_a_snapshot_passes() {
    let mut fixture = Fixture::new();
    // Node 3 has an entry of a former leader where the others continue.
    let (stray, second) = (leader(2, 3), leader(3, 2));
    fixture.append(&[3], stray, b"stray");
    for id in [1, 2] {
        fixture.fake(id).turn_to(second);
    }
    fixture.append(&[1, 2], second, b"blank");
    fixture.append(&[1, 2], second, b"more");
    fixture.commit(&[1, 2], 3);
    fixture.check().unwrap();
    for id in [1, 2] {
        fixture.fake(id).purge(2);
    }
    fixture.check().unwrap();
    // The core takes the snapshot for committed before the log is gone.
    fixture.fake(3).turn_to(second);
    fixture.fake(3).now.core_committed = Some(position(2, second));
    fixture.check().unwrap();
    let log = fixture.fake(2).log.clone();
    let fake = fixture.fake(3);
    fake.log = log[..3].to_vec();
    fake.now.written = Some(index(2));
    fake.now.applied = Some(index(2));
    fake.now.chain = ChainHash::new(2);
    fake.now.last = None;
    fake.now.durable = None;
    fake.purge(2);
    fixture.check().unwrap();
    fixture.append(&[3], second, b"more");
    fixture.commit(&[3], 3);
    fixture.check().unwrap();
}

#[test]
fn an_unchanged_node_is_not_read() {
    let mut fixture = Fixture::new();
    let reads =
        |fixture: &Fixture| -> u64 { fixture.fakes.values().map(|fake| fake.reads.get()).sum() };
    let before = reads(&fixture);
    for _ in 0..100 {
        fixture.check().unwrap();
    }
    assert_eq!(reads(&fixture), before);
}

#[test]
fn a_restarted_leader_that_keeps_leading_is_found() {
    let mut fixture = Fixture::new();
    fixture.fake(1).incarnation = 2;
    fixture.fake(1).boot = 2;
    let expected = InvariantViolation::LedTwice {
        node: node(1),
        leader: FIRST,
        expected: 1,
        found: 2,
    };
    assert_eq!(fixture.check(), Err(expected));
}

#[test]
fn a_leader_without_a_vote_for_itself_is_found() {
    let mut fixture = Fixture::new();
    let fake = fixture.fake(2);
    fake.turn_to(leader(2, 2));
    fake.now.vote = Some(vote(FIRST));
    let expected = InvariantViolation::LeadsWithoutVote {
        node: node(2),
        leader: leader(2, 2),
        found: Some(vote(FIRST)),
    };
    assert_eq!(fixture.check(), Err(expected));
}

#[test]
fn a_leader_that_lacks_a_committed_entry_is_found() {
    let mut fixture = Fixture::new();
    fixture.append(&[1, 2], FIRST, b"one");
    fixture.commit(&[1], 2);
    fixture.check().unwrap();
    fixture.fake(3).turn_to(leader(2, 3));
    let expected = InvariantViolation::IncompleteLeader {
        leader: leader(2, 3),
        expected: position(2, FIRST),
        found: None,
    };
    assert_eq!(fixture.check(), Err(expected));
}

#[test]
fn a_commit_behind_the_back_of_a_newer_leader_is_found() {
    let mut fixture = Fixture::new();
    fixture.fake(3).turn_to(leader(2, 3));
    fixture.check().unwrap();
    fixture.append(&[1, 2], FIRST, b"one");
    fixture.commit(&[1], 2);
    let expected = InvariantViolation::StaleCommit {
        node: node(1),
        expected: position(2, FIRST),
        leader: FIRST,
        newer: leader(2, 3),
    };
    assert_eq!(fixture.check(), Err(expected));
}

#[test]
fn a_leader_that_is_late_to_hear_of_the_next_one_passes() {
    let mut fixture = Fixture::new();
    fixture.append(&[1, 2], FIRST, b"one");
    fixture.check().unwrap();
    fixture.fake(2).turn_to(leader(2, 2));
    fixture.check().unwrap();
    fixture.commit(&[1], 2);
    fixture.check().unwrap();
}

#[test]
fn another_entry_at_a_committed_index_is_found() {
    let mut fixture = Fixture::new();
    fixture.append(&[1, 2], FIRST, b"one");
    fixture.append(&[3], leader(0, 3), b"one");
    fixture.commit(&[1, 3], 2);
    let found = fixture.check();
    assert_matches!(found, Err(InvariantViolation::Diverged { node: who, .. }) if who == node(3));
}

#[test]
fn other_bytes_at_a_committed_index_are_found() {
    let mut fixture = Fixture::new();
    fixture.append(&[1, 2], FIRST, b"one");
    fixture.append(&[3], FIRST, b"two");
    fixture.commit(&[1, 2, 3], 2);
    let found = fixture.check();
    assert_matches!(found, Err(InvariantViolation::Diverged { hashes, .. }) if hashes.is_some());
}

#[test]
fn a_committed_entry_that_was_replaced_is_found() {
    let mut fixture = Fixture::new();
    let fake = fixture.fake(2);
    fake.truncate(1);
    fake.append(leader(1, 2), b"other");
    let expected = InvariantViolation::CommittedMissing {
        node: node(2),
        index: index(1),
    };
    assert_eq!(fixture.check(), Err(expected));
}

#[test]
fn a_commit_that_too_few_disks_hold_is_found() {
    let mut fixture = Fixture::new();
    fixture.append(&[1, 2, 3], FIRST, b"one");
    for id in [2, 3] {
        // The entry is in their logs, not on their disks.
        fixture.fake(id).now.durable = Some(position(1, FIRST));
    }
    fixture.commit(&[1], 2);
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
    assert_eq!(fixture.check(), Err(expected));
}

#[test]
fn a_node_without_a_process_counts_with_what_it_had() {
    let mut fixture = Fixture::new();
    fixture.append(&[1, 2], FIRST, b"one");
    fixture.check().unwrap();
    fixture.fake(2).is_down = true;
    fixture.fake(3).is_down = true;
    fixture.check().unwrap();
    fixture.commit(&[1], 2);
    fixture.check().unwrap();
    fixture.append(&[1], FIRST, b"two");
    fixture.commit(&[1], 3);
    let found = fixture.check();
    assert_matches!(found, Err(InvariantViolation::NotOnMajority { .. }));
}

#[test]
fn a_mark_that_decreases_within_a_boot_is_found() {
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
        let mut fixture = Fixture::new();
        fixture.fake(2).now.flushed = Some(index(0));
        fixture.check().unwrap();
        change(&mut fixture.fake(2).now);
        let found = fixture.check();
        let Err(InvariantViolation::WentBack { mark, .. }) = found else {
            panic!("{expected:?}: {found:?}");
        };
        assert_eq!(mark, expected);
    }
    let mut fixture = Fixture::new();
    fixture.fake(2).purge(0);
    fixture.check().unwrap();
    fixture.fake(2).now.purged = None;
    let found = fixture.check();
    assert_matches!(found, Err(InvariantViolation::WentBack { mark, .. }) if mark == Mark::Purged);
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
        let mut fixture = Fixture::new();
        change(&mut fixture.fake(2).now);
        let found = fixture.check();
        let Err(InvariantViolation::OutOfOrder { order, .. }) = found else {
            panic!("{expected:?}: {found:?}");
        };
        assert_eq!(order, expected);
    }
}

#[test]
fn an_installed_snapshot_may_be_ahead_of_the_log() {
    let mut fixture = Fixture::new();
    let now = &mut fixture.fake(2).now;
    now.written = Some(index(5));
    now.applied = now.written;
    now.flushed = now.written;
    now.chain = ChainHash::new(5);
    fixture.check().unwrap();
}

#[test]
fn a_start_that_is_counted_as_an_earlier_one_is_found() {
    for boot in [1, 2] {
        let mut fixture = Fixture::new();
        fixture.fake(2).restart();
        fixture.check().unwrap();
        fixture.fake(2).restart();
        fixture.fake(2).boot = boot;
        let expected = InvariantViolation::BootReused {
            node: node(2),
            expected: 2,
            found: boot,
        };
        assert_eq!(fixture.check(), Err(expected));
    }
}

#[test]
fn a_vote_forgotten_by_a_restart_is_found() {
    let mut fixture = Fixture::new();
    let fake = fixture.fake(2);
    fake.restart();
    fake.now.vote = None;
    fake.now.durable_vote = None;
    let found = fixture.check();
    assert_matches!(found, Err(InvariantViolation::Forgotten { mark, .. }) if mark == Mark::Vote);
}

#[test]
fn a_flushed_state_forgotten_by_a_restart_is_found() {
    let mut fixture = Fixture::new();
    fixture.fake(2).now.flushed = Some(index(1));
    fixture.check().unwrap();
    let fake = fixture.fake(2);
    fake.restart();
    fake.now.flushed = Some(index(0));
    fake.now.written = Some(index(0));
    fake.now.applied = Some(index(0));
    fake.now.chain = ChainHash::new(0);
    let found = fixture.check();
    assert_matches!(found, Err(InvariantViolation::Forgotten { mark, .. }) if mark == Mark::Applied);
}

#[test]
fn a_durable_entry_lost_by_a_restart_is_found() {
    let mut fixture = Fixture::new();
    fixture.append(&[2], FIRST, b"one");
    fixture.check().unwrap();
    let fake = fixture.fake(2);
    fake.restart();
    fake.truncate(2);
    let expected = InvariantViolation::LostEntry {
        node: node(2),
        expected: position(2, FIRST),
        found: None,
    };
    assert_eq!(fixture.check(), Err(expected));
}

#[test]
fn an_excused_node_may_lose_what_it_had() {
    let mut fixture = Fixture::new();
    fixture.append(&[2], FIRST, b"one");
    fixture.check().unwrap();
    fixture.invariants.exempt(node(2));
    let fake = fixture.fake(2);
    fake.restart();
    fake.truncate(2);
    fake.now.vote = None;
    fixture.check().unwrap();
}

#[test]
fn entries_that_were_never_durable_may_be_lost() {
    let mut fixture = Fixture::new();
    fixture.append(&[2], FIRST, b"one");
    fixture.fake(2).now.durable = Some(position(1, FIRST));
    fixture.check().unwrap();
    let fake = fixture.fake(2);
    fake.restart();
    fake.truncate(2);
    fixture.check().unwrap();
}

#[test]
fn different_states_after_the_same_entry_are_found() {
    let mut fixture = Fixture::new();
    fixture.fake(3).now.chain = ChainHash::new(7);
    let expected = InvariantViolation::ChainDiffers {
        node: node(3),
        index: index(1),
        first: node(1),
        expected: ChainHash::new(1),
        found: ChainHash::new(7),
    };
    assert_eq!(fixture.check(), Err(expected));
}

#[test]
fn another_state_after_the_same_entry_in_a_later_boot_is_found() {
    let mut fixture = Fixture::new();
    fixture.fake(1).restart();
    fixture.fake(1).now.chain = ChainHash::new(7);
    let found = fixture.check();
    assert_matches!(found, Err(InvariantViolation::ChainDiffers { .. }));
}

#[test]
fn a_failed_engine_self_check_is_reported() {
    let mut fixture = Fixture::new();
    fixture.fake(2).fault = Some("levels overlap".to_owned());
    fixture.fake(2).now.flushed = Some(index(1));
    let expected = InvariantViolation::Engine {
        node: node(2),
        found: "levels overlap".to_owned(),
    };
    assert_eq!(fixture.check(), Err(expected));
}

#[test]
fn entries_that_nobody_shows_any_more_are_an_error_of_the_harness() {
    let mut fixture = Fixture::new();
    fixture.append(&[1, 2, 3], FIRST, b"one");
    fixture.append(&[1, 2, 3], FIRST, b"two");
    fixture.commit(&[1, 2, 3], 3);
    for id in 1..=3 {
        fixture.fake(id).purge(2);
    }
    let expected = InvariantViolation::NotGathered { index: index(2) };
    assert_eq!(fixture.check(), Err(expected));
}

#[test]
fn entries_that_are_committed_and_discarded_within_one_tick_are_gathered() {
    let mut fixture = Fixture::new();
    for bytes in [&b"one"[..], b"two"] {
        fixture.append(&[1, 2, 3], FIRST, bytes);
        fixture.check().unwrap();
    }
    fixture.commit(&[1, 2, 3], 3);
    for id in 1..=3 {
        fixture.fake(id).purge(2);
    }
    fixture.check().unwrap();
    assert_eq!(fixture.invariants.committed().end(), index(4));
}
