//! Coverage counters for rare situations, which show what the simulator actually reaches.
//!
//! A [`Fact`] has a stable name and a description. The [`Finder`] detects most facts by inspecting
//! every node after each tick, and every committed entry. Other code, such as a scenario, may
//! [record](Facts::record) them too. Recording does not affect the run.

mod finder;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub use finder::{Finder, Sample};

/// A situation that a run can reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
#[expect(
    missing_docs,
    reason = "the sentence of each stands in the table below"
)]
pub enum Fact {
    LeaderChanged,
    TwoLeaders,
    TwoCandidates,
    LeaderSteppedDown,
    LeaderDied,
    LeaderDiedWithTail,
    LeaderDiedFlushing,
    LeaderCutFlushing,
    LeaderDiedDuringTransfer,
    LeaderElectedDuringTransfer,
    ReceiverDied,
    SnapshotInstalled,
    SnapshotReplacedEntries,
    SnapshotDuringMembershipChange,
    DamageFound,
    DamageFoundByScrub,
    TailReplaced,
    TailCommittedByNextLeader,
    UnsyncedTailLost,
    BlackoutLostUnsynced,
    TornWriteRecovered,
    StateReapplied,
    LogDiscarded,
    AllNodesDown,
    FlushedDuringPartition,
    LogFileRolled,
    LogFileRolledDuringPartition,
    ReadWaited,
    FollowerReadWaited,
    BatchForwarded,
    BatchCommittedTwice,
    ForwardedBatchRetriedUnderNextLeader,
}

/// Each fact with its name and description.
const TABLE: &[(Fact, &str, &str)] = &[
    (
        Fact::LeaderChanged,
        "leader-changed",
        "A node leads, and another one or an earlier term of it was seen leading before.",
    ),
    (
        Fact::TwoLeaders,
        "two-leaders",
        "Two running nodes took themselves for the leader at the same time.",
    ),
    (
        Fact::TwoCandidates,
        "two-candidates",
        "Two nodes asked for votes in one term at the same time.",
    ),
    (
        Fact::LeaderSteppedDown,
        "leader-stepped-down",
        "A leader became something else while its process went on.",
    ),
    (
        Fact::LeaderDied,
        "leader-died",
        "The process of a leader ended.",
    ),
    (
        Fact::LeaderDiedWithTail,
        "leader-died-with-tail",
        "The process of a leader ended while its log held entries that it did not know committed.",
    ),
    (
        Fact::LeaderDiedFlushing,
        "leader-died-flushing",
        "The process of a leader ended while a memtable of it was being flushed.",
    ),
    (
        Fact::LeaderCutFlushing,
        "leader-cut-flushing",
        "A leader was cut off from a majority while a memtable of it was being flushed.",
    ),
    (
        Fact::LeaderDiedDuringTransfer,
        "leader-died-during-transfer",
        "The process of a leader ended while another node was receiving a snapshot.",
    ),
    (
        Fact::LeaderElectedDuringTransfer,
        "leader-elected-during-transfer",
        "A new leader was seen while a node was receiving a snapshot.",
    ),
    (
        Fact::ReceiverDied,
        "receiver-died-during-transfer",
        "A process ended while it was receiving a snapshot.",
    ),
    (
        Fact::SnapshotInstalled,
        "snapshot-installed",
        "A node put a snapshot in the place of its state.",
    ),
    (
        Fact::SnapshotReplacedEntries,
        "snapshot-replaced-entries",
        "A snapshot was installed on a node whose log held entries that it did not know committed.",
    ),
    (
        Fact::SnapshotDuringMembershipChange,
        "snapshot-during-membership-change",
        "A snapshot was installed while some node acted by a membership not known committed.",
    ),
    (
        Fact::DamageFound,
        "damage-found",
        "A process ended, or did not start, since data of its disk was damaged.",
    ),
    (
        Fact::DamageFoundByScrub,
        "damage-found-by-scrub",
        "The same in a process whose scrub had found it.",
    ),
    (
        Fact::TailReplaced,
        "tail-replaced",
        "A running node removed entries from the end of its log, since a leader had others.",
    ),
    (
        Fact::TailCommittedByNextLeader,
        "tail-committed-by-next-leader",
        "An entry was first shown as committed under a newer leader than the one that proposed it.",
    ),
    (
        Fact::UnsyncedTailLost,
        "unsynced-tail-lost",
        "A node started with a shorter log than it had, but for what was discarded.",
    ),
    (
        Fact::BlackoutLostUnsynced,
        "blackout-lost-unsynced",
        "After no node had a process, one started with a shorter log than it had.",
    ),
    (
        Fact::TornWriteRecovered,
        "torn-write-recovered",
        "A node started on a disk on which a power cut had torn a write.",
    ),
    (
        Fact::StateReapplied,
        "state-reapplied",
        "A node started and applied entries again that were applied and not flushed.",
    ),
    (
        Fact::LogDiscarded,
        "log-discarded",
        "A node discarded entries from the front of its log.",
    ),
    (
        Fact::AllNodesDown,
        "all-nodes-down",
        "No node had a process, though some had one before.",
    ),
    (
        Fact::FlushedDuringPartition,
        "flushed-during-partition",
        "A node finished a flush while some way of the network was cut.",
    ),
    (
        Fact::LogFileRolled,
        "log-file-rolled",
        "A node began another file of its write-ahead log.",
    ),
    (
        Fact::LogFileRolledDuringPartition,
        "log-file-rolled-during-partition",
        "A node began another file of its write-ahead log while some way of the network was cut.",
    ),
    (
        Fact::ReadWaited,
        "read-waited",
        "A read waited until the entry was applied that it must see.",
    ),
    (
        Fact::FollowerReadWaited,
        "follower-read-waited",
        "The same on a node that does not lead.",
    ),
    (
        Fact::BatchForwarded,
        "batch-forwarded",
        "Commands that one node took were committed in an entry of another one.",
    ),
    (
        Fact::BatchCommittedTwice,
        "batch-committed-twice",
        "A sub-batch was committed twice, so that the second one was answered from the record.",
    ),
    (
        Fact::ForwardedBatchRetriedUnderNextLeader,
        "forwarded-batch-retried-under-next-leader",
        "A sub-batch of another node was committed under two leaders.",
    ),
];

impl Fact {
    /// All of them, in the order of tables.
    pub fn all() -> impl Iterator<Item = Self> {
        TABLE.iter().map(|(fact, _, _)| *fact)
    }

    /// Its name; it never changes.
    pub fn name(self) -> &'static str {
        self.entry().1
    }

    /// Its description.
    pub fn about(self) -> &'static str {
        self.entry().2
    }

    fn entry(self) -> &'static (Self, &'static str, &'static str) {
        let mut entries = TABLE.iter();
        entries
            .find(|(fact, _, _)| *fact == self)
            .expect("a test finds each fact in the table")
    }
}

/// How often each fact was reached in a run. Clones share the counts.
#[derive(Clone, Debug, Default)]
pub struct Facts(Arc<Mutex<BTreeMap<Fact, u64>>>);

impl Facts {
    /// Counts one occurrence of `fact`.
    pub fn record(&self, fact: Fact) {
        *self.lock().entry(fact).or_default() += 1;
    }

    /// The number of occurrences of `fact`.
    pub fn count(&self, fact: Fact) -> u64 {
        self.lock().get(&fact).copied().unwrap_or(0)
    }

    /// The names of all facts with their counts, those that were never reached included.
    pub fn named(&self) -> BTreeMap<String, u64> {
        Fact::all()
            .map(|fact| (fact.name().to_owned(), self.count(fact)))
            .collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Fact, u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
