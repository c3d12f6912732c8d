//! Coverage counters for rare situations, which show what the simulator actually reaches.
//!
//! The [`Finder`] detects most facts by inspecting every node after each tick, and every committed
//! entry. The world [records](Facts::record) the others. Recording does not affect the run.

mod finder;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

pub(crate) use finder::{Finder, Sample};

/// A situation that a run can reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fact {
    /// A node leads, and another one or an earlier term of it was seen leading before.
    LeaderChanged,
    /// Two running nodes took themselves for the leader at the same time.
    TwoLeaders,
    /// Two nodes asked for votes in one term at the same time.
    TwoCandidates,
    /// A leader became something else while its process went on.
    LeaderSteppedDown,
    /// The process of a leader ended.
    LeaderDied,
    /// The process of a leader ended while its log held entries that it did not know committed.
    LeaderDiedWithTail,
    /// The process of a leader ended while a memtable of it was being flushed.
    LeaderDiedFlushing,
    /// A leader was cut off from a majority while a memtable of it was being flushed.
    LeaderCutFlushing,
    /// The process of a leader ended while another node was receiving a snapshot.
    LeaderDiedDuringTransfer,
    /// A new leader was seen while a node was receiving a snapshot.
    LeaderElectedDuringTransfer,
    /// A process ended while it was receiving a snapshot.
    ReceiverDied,
    /// A node put a snapshot in the place of its state.
    SnapshotInstalled,
    /// A snapshot was installed on a node whose log held entries that it did not know committed.
    SnapshotReplacedEntries,
    /// A snapshot was installed while some node acted by a membership not known committed.
    SnapshotDuringMembershipChange,
    /// A process ended, or did not start, since data of its disk was damaged.
    DamageFound,
    /// The same in a process whose scrub had found it.
    DamageFoundByScrub,
    /// A running node removed entries from the end of its log, since a leader had others.
    TailReplaced,
    /// An entry was first shown as committed under a newer leader than the one that proposed it.
    TailCommittedByNextLeader,
    /// A node started with a shorter log than it had, but for what was discarded.
    UnsyncedTailLost,
    /// After no node had a process, one started with a shorter log than it had.
    BlackoutLostUnsynced,
    /// A node started on a disk on which a power cut had torn a write.
    TornWriteRecovered,
    /// A node started and applied entries again that were applied and not flushed.
    StateReapplied,
    /// A node discarded entries from the front of its log.
    LogDiscarded,
    /// No node had a process, though some had one before.
    AllNodesDown,
    /// A node finished a flush while some way of the network was cut.
    FlushedDuringPartition,
    /// A node began another file of its write-ahead log.
    LogFileRolled,
    /// A node began another file of its write-ahead log while some way of the network was cut.
    LogFileRolledDuringPartition,
    /// A read waited until the entry was applied that it must see.
    ReadWaited,
    /// The same on a node that does not lead.
    FollowerReadWaited,
    /// Commands that one node took were committed in an entry of another one.
    BatchForwarded,
    /// A sub-batch was committed twice, so that the second one was answered from the record.
    BatchCommittedTwice,
    /// A sub-batch of another node was committed under two leaders.
    ForwardedBatchRetriedUnderNextLeader,
}

/// Each fact with its name in reports, which never changes.
const NAMES: &[(Fact, &str)] = &[
    (Fact::LeaderChanged, "leader-changed"),
    (Fact::TwoLeaders, "two-leaders"),
    (Fact::TwoCandidates, "two-candidates"),
    (Fact::LeaderSteppedDown, "leader-stepped-down"),
    (Fact::LeaderDied, "leader-died"),
    (Fact::LeaderDiedWithTail, "leader-died-with-tail"),
    (Fact::LeaderDiedFlushing, "leader-died-flushing"),
    (Fact::LeaderCutFlushing, "leader-cut-flushing"),
    (
        Fact::LeaderDiedDuringTransfer,
        "leader-died-during-transfer",
    ),
    (
        Fact::LeaderElectedDuringTransfer,
        "leader-elected-during-transfer",
    ),
    (Fact::ReceiverDied, "receiver-died-during-transfer"),
    (Fact::SnapshotInstalled, "snapshot-installed"),
    (Fact::SnapshotReplacedEntries, "snapshot-replaced-entries"),
    (
        Fact::SnapshotDuringMembershipChange,
        "snapshot-during-membership-change",
    ),
    (Fact::DamageFound, "damage-found"),
    (Fact::DamageFoundByScrub, "damage-found-by-scrub"),
    (Fact::TailReplaced, "tail-replaced"),
    (
        Fact::TailCommittedByNextLeader,
        "tail-committed-by-next-leader",
    ),
    (Fact::UnsyncedTailLost, "unsynced-tail-lost"),
    (Fact::BlackoutLostUnsynced, "blackout-lost-unsynced"),
    (Fact::TornWriteRecovered, "torn-write-recovered"),
    (Fact::StateReapplied, "state-reapplied"),
    (Fact::LogDiscarded, "log-discarded"),
    (Fact::AllNodesDown, "all-nodes-down"),
    (Fact::FlushedDuringPartition, "flushed-during-partition"),
    (Fact::LogFileRolled, "log-file-rolled"),
    (
        Fact::LogFileRolledDuringPartition,
        "log-file-rolled-during-partition",
    ),
    (Fact::ReadWaited, "read-waited"),
    (Fact::FollowerReadWaited, "follower-read-waited"),
    (Fact::BatchForwarded, "batch-forwarded"),
    (Fact::BatchCommittedTwice, "batch-committed-twice"),
    (
        Fact::ForwardedBatchRetriedUnderNextLeader,
        "forwarded-batch-retried-under-next-leader",
    ),
];

/// How often each fact was reached in a run.
#[derive(Debug, Default)]
pub(crate) struct Facts(BTreeMap<Fact, u64>);

impl Facts {
    /// Counts one occurrence of `fact`.
    pub(crate) fn record(&mut self, fact: Fact) {
        *self.0.entry(fact).or_default() += 1;
    }

    /// The number of occurrences of `fact`.
    pub(crate) fn count(&self, fact: Fact) -> u64 {
        self.0.get(&fact).copied().unwrap_or(0)
    }

    /// The names of all facts with their counts, those that were never reached included.
    pub(crate) fn named(&self) -> BTreeMap<String, u64> {
        let row = |&(fact, name): &(Fact, &str)| (name.to_owned(), self.count(fact));
        NAMES.iter().map(row).collect()
    }
}
