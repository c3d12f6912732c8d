//! Tests of fact detection with fake observations.

use kelp_raft::{InspectedWork, Inspection, Role};
use kelp_seams::Monotonic;
use kelp_state::{ChainHash, LogIndex, NodeId, StampMillis, Term};
use kelp_storage::raft::{EntryTerm, LogPosition};

use super::*;

fn at(index: u64, term: u64) -> LogPosition {
    LogPosition {
        index: LogIndex::new(index),
        term: EntryTerm { term, leader: 1 },
    }
}

/// A node in its first boot that has committed up to entry 5 of term 1.
fn sample(node: u16, role: Role) -> Sample {
    let replica = Inspection {
        node: NodeId::new(node),
        reported: true,
        role,
        term: Term::new(1),
        leader: None,
        vote: None,
        durable_vote: None,
        last: Some(at(5, 1)),
        durable: Some(at(5, 1)),
        purged: None,
        committed: Some(at(5, 1)),
        core_committed: Some(at(5, 1)),
        written: Some(LogIndex::new(5)),
        applied: Some(LogIndex::new(5)),
        chain: ChainHash::START,
        stamp: StampMillis::new(0),
        flushed: Some(LogIndex::new(5)),
        snapshot: None,
        membership: Some(LogIndex::new(0)),
    };
    Sample {
        node: NodeId::new(node),
        incarnation: 1,
        replica,
        work: InspectedWork::default(),
        torn_writes: 0,
    }
}

/// The facts detected in `samples`, which are 10 ms apart.
fn facts_of(is_cut: bool, samples: &[&[Sample]]) -> Vec<Fact> {
    let mut finder = Finder::default();
    for (nodes, time) in samples.iter().zip(1..) {
        finder.observe(Monotonic::from_nanos(time * 10_000_000), is_cut, nodes);
    }
    finder.facts.0.into_keys().collect()
}

#[test]
fn each_fact_has_a_name_of_its_own() {
    let listed: Vec<usize> = NAMES.iter().map(|(fact, _)| *fact as usize).collect();
    let last = Fact::ForwardedBatchRetriedUnderNextLeader as usize;
    assert_eq!(listed, (0..=last).collect::<Vec<_>>());
    assert_eq!(Facts::default().named().len(), NAMES.len());
}

#[test]
fn an_idle_group_has_no_facts() {
    let group = [sample(1, Role::Leader), sample(2, Role::Follower)];
    assert_eq!(facts_of(true, &[&group, &group]), []);
}

#[test]
fn the_death_of_a_busy_leader_gives_detailed_facts() {
    let mut leader = sample(1, Role::Leader);
    leader.replica.last = Some(at(7, 1));
    leader.work.frozen_memtables = 1;
    let before = sample(2, Role::Follower);
    let mut receiver = before;
    receiver.work.snapshot_bytes_received = 100;
    let samples: [&[Sample]; 3] = [&[leader, before], &[leader, receiver], &[receiver]];
    let expected = [
        Fact::LeaderDied,
        Fact::LeaderDiedWithTail,
        Fact::LeaderDiedFlushing,
        Fact::LeaderDiedDuringTransfer,
    ];
    assert_eq!(facts_of(false, &samples), expected);
}

#[test]
fn a_leader_is_elected_during_a_transfer_only_until_it_ends() {
    let first = [sample(1, Role::Leader), sample(3, Role::Follower)];
    let mut receiving = first;
    receiving[1].work.snapshot_bytes_received = 100;
    let mut elected = receiving;
    elected[0].replica.term = Term::new(2);
    let expected = [Fact::LeaderChanged, Fact::LeaderElectedDuringTransfer];
    assert_eq!(facts_of(false, &[&first, &receiving, &elected]), expected);
    let mut installed = receiving;
    installed[1].work.snapshots_installed = 1;
    let mut elected = installed;
    elected[0].replica.term = Term::new(2);
    let expected = [Fact::LeaderChanged, Fact::SnapshotInstalled];
    let samples: [&[Sample]; 4] = [&first, &receiving, &installed, &elected];
    assert_eq!(facts_of(false, &samples), expected);
}

#[test]
fn what_a_blackout_took_is_seen_at_the_next_start() {
    let mut before = sample(1, Role::Follower);
    before.replica.last = Some(at(9, 1));
    let mut after = sample(1, Role::Follower);
    after.incarnation = 2;
    after.torn_writes = 1;
    after.replica.flushed = Some(LogIndex::new(3));
    let expected = [
        Fact::UnsyncedTailLost,
        Fact::BlackoutLostUnsynced,
        Fact::TornWriteRecovered,
        Fact::StateReapplied,
        Fact::AllNodesDown,
    ];
    assert_eq!(facts_of(false, &[&[before], &[], &[after]]), expected);
}

#[test]
fn replaced_entries_are_no_snapshot_and_the_other_way_round() {
    let mut before = sample(2, Role::Follower);
    before.replica.last = Some(at(7, 1));
    let mut after = before;
    after.replica.last = Some(at(6, 2));
    assert_eq!(
        facts_of(false, &[&[before], &[after]]),
        [Fact::TailReplaced]
    );
    let mut after = before;
    after.replica.last = None;
    after.replica.purged = Some(at(20, 2));
    after.work.snapshots_installed = 1;
    after.work.snapshot_bytes_received = 9;
    let expected = [Fact::SnapshotInstalled, Fact::SnapshotReplacedEntries];
    assert_eq!(facts_of(false, &[&[before], &[after]]), expected);
}

#[test]
fn entries_that_a_snapshot_makes_committed_before_it_is_installed_are_replaced_by_it() {
    let mut before = sample(2, Role::Follower);
    before.replica.last = Some(at(7, 1));
    let mut received = before;
    received.work.snapshot_bytes_received = 9;
    received.replica.core_committed = Some(at(20, 2));
    let mut after = received;
    after.replica.last = None;
    after.replica.purged = Some(at(20, 2));
    after.work.snapshots_installed = 1;
    let expected = [Fact::SnapshotInstalled, Fact::SnapshotReplacedEntries];
    let samples: [&[Sample]; 3] = [&[before], &[received], &[after]];
    assert_eq!(facts_of(false, &samples), expected);
}

#[test]
fn what_happens_under_a_cut_counts_for_itself() {
    let before = sample(2, Role::Follower);
    let mut after = before;
    after.work.log_files = 2;
    after.replica.flushed = Some(LogIndex::new(6));
    after.work.reads_waited = 1;
    let expected = [
        Fact::FlushedDuringPartition,
        Fact::LogFileRolled,
        Fact::LogFileRolledDuringPartition,
        Fact::ReadWaited,
        Fact::FollowerReadWaited,
    ];
    assert_eq!(facts_of(true, &[&[before], &[after]]), expected);
}

#[test]
fn two_that_lead_or_ask_at_once_are_one_fact_as_long_as_it_lasts() {
    let mut finder = Finder::default();
    let leaders = [sample(1, Role::Leader), sample(2, Role::Leader)];
    let asking = [sample(1, Role::Candidate), sample(2, Role::Candidate)];
    for (nodes, time) in [leaders, leaders, asking, asking].iter().zip(1..) {
        finder.observe(Monotonic::from_nanos(time), false, nodes);
    }
    assert_eq!(finder.facts.count(Fact::TwoLeaders), 1);
    assert_eq!(finder.facts.count(Fact::TwoCandidates), 1);
    assert_eq!(finder.facts.count(Fact::LeaderSteppedDown), 2);
}
