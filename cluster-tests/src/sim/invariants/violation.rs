//! Invariant violations, one variant per invariant.

use kelp_raft::InspectedVote;
use kelp_state::{ChainHash, LogIndex, NodeId};
use kelp_storage::raft::{EntryTerm, LogPosition};

/// A mark of a replica that must not go back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// The vote, durable or not.
    Vote,
    /// The term.
    Term,
    /// The vote that is known to be durable.
    DurableVote,
    /// The committed position.
    Committed,
    /// The applied entry.
    Applied,
    /// The replicated clock.
    Stamp,
    /// The last flushed entry.
    Flushed,
    /// The discarded part of the log.
    Purged,
}

/// A pair of marks of which one is never beyond the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Nothing is discarded that the tables do not hold.
    PurgedFlushed,
    /// The core's snapshot index is at most the flushed index.
    SnapshotFlushed,
    /// The tables hold nothing that the engine was not given.
    FlushedWritten,
    /// The tables hold nothing that the log could still lose.
    FlushedDurable,
    /// No entry is reported as applied before it is written to the engine.
    AppliedWritten,
    /// Nothing is applied that is not committed.
    WrittenCommitted,
    /// Nothing is committed that the log never had.
    CommittedLast,
}

/// A broken invariant.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvariantViolation {
    /// A restarted node leads in a term again, though it may have lost what it did in it.
    #[error("node {node} leads as {leader:?} in boot {found}, as it did in boot {expected}")]
    LedTwice {
        /// The node.
        node: NodeId,
        /// The leadership.
        leader: EntryTerm,
        /// The process run in which it led first.
        expected: u64,
        /// The process run in which it leads again.
        found: u64,
    },
    /// A node leads without having recorded a vote for itself.
    #[error("node {node} leads as {leader:?} under the vote {found:?}")]
    LeadsWithoutVote {
        /// The node.
        node: NodeId,
        /// The leadership.
        leader: EntryTerm,
        /// Its vote.
        found: Option<InspectedVote>,
    },
    /// A leader lacks an entry that was committed before its term began.
    #[error("leader {leader:?} has {found:?} where {expected:?} was committed before its term")]
    IncompleteLeader {
        /// The leader.
        leader: EntryTerm,
        /// The committed entry.
        expected: LogPosition,
        /// The leader's entry at that index.
        found: Option<LogPosition>,
    },
    /// A removed node id is a member again, so its old promises count for the new node.
    #[error("node {node} left, and is a member again since entry {index}")]
    IdReused {
        /// The node.
        node: NodeId,
        /// The membership entry that adds it again.
        index: LogIndex,
    },
    /// An entry was committed by a leader after a majority had turned to a newer one without it.
    #[error("node {node} committed {expected:?} under {leader:?}, which {newer:?} had overtaken")]
    StaleCommit {
        /// The node that reports the commit.
        node: NodeId,
        /// The entry.
        expected: LogPosition,
        /// The newest leader that can have committed it.
        leader: EntryTerm,
        /// The newer leader, whose log lacked it.
        newer: EntryTerm,
    },
    /// Two nodes have committed different entries at one index, or one node two of them.
    #[error("node {node} committed {found:?} where {expected:?} is committed (hashes {hashes:x?})")]
    Diverged {
        /// The node.
        node: NodeId,
        /// The committed entry.
        expected: LogPosition,
        /// This node's entry at that index.
        found: LogPosition,
        /// The hashes of both, if they were compared.
        hashes: Option<(u64, u64)>,
    },
    /// A node lacks an entry that it committed itself.
    #[error("node {node} lacks entry {index}, which it committed")]
    CommittedMissing {
        /// The node.
        node: NodeId,
        /// The missing entry.
        index: LogIndex,
    },
    /// An entry is committed, but too few nodes have it.
    #[error("{expected:?} is committed (says node {node}), durable are the logs before {ends:?}")]
    NotOnMajority {
        /// The node whose inspection triggered the check.
        node: NodeId,
        /// The entry.
        expected: LogPosition,
        /// The end of the durable committed entries on each node.
        ends: Vec<(NodeId, LogIndex)>,
        /// The sets of voters of which a majority must have it.
        voters: Vec<Vec<NodeId>>,
    },
    /// A mark decreased within one process run.
    #[error("{mark:?} of node {node} went back from {expected} to {found}")]
    WentBack {
        /// The node.
        node: NodeId,
        /// The mark.
        mark: Mark,
        /// Its previous value.
        expected: String,
        /// Its current value.
        found: String,
    },
    /// A new process begins below what was durable in an earlier one.
    #[error("{mark:?} of node {node} is {found} after a restart, {expected} was durable")]
    Forgotten {
        /// The node.
        node: NodeId,
        /// The mark.
        mark: Mark,
        /// Its durable value before the restart.
        expected: String,
        /// Its value after the restart.
        found: String,
    },
    /// An entry that the disk had acknowledged is not there after a restart.
    #[error("node {node} has {found:?} after a restart where {expected:?} was durable")]
    LostEntry {
        /// The node.
        node: NodeId,
        /// The entry that was durable.
        expected: LogPosition,
        /// The entry at that index after the restart.
        found: Option<LogPosition>,
    },
    /// The boot number did not increase.
    #[error("node {node} counts its start as {found}, an earlier one was {expected}")]
    BootReused {
        /// The node.
        node: NodeId,
        /// The highest number that it had.
        expected: u64,
        /// The number that it has now.
        found: u64,
    },
    /// Two marks of a node are the wrong way round.
    #[error("{order:?} does not hold on node {node}: {lower:?} and {upper:?}")]
    OutOfOrder {
        /// The node.
        node: NodeId,
        /// The violated order.
        order: Order,
        /// The mark that must not be beyond the other.
        lower: Option<LogIndex>,
        /// The other.
        upper: Option<LogIndex>,
    },
    /// Applying the same entries gave different states, on two nodes or in two boots.
    #[error(
        "node {node} has the chain hash {found} at entry {index}, node {first} had {expected} there"
    )]
    ChainDiffers {
        /// The node.
        node: NodeId,
        /// The last applied entry.
        index: LogIndex,
        /// The first node seen at that entry.
        first: NodeId,
        /// The hash of that node.
        expected: ChainHash,
        /// The hash of this one.
        found: ChainHash,
    },
    /// The engine's consistency check failed.
    #[error("the engine of node {node} is inconsistent: {found}")]
    Engine {
        /// The node.
        node: NodeId,
        /// The error message.
        found: String,
    },
    /// A replicated clock deviates from elapsed time, so keys expire early or late.
    #[error("the replicated clock of node {node} is off by {by_millis} ms within seconds")]
    ClockJumped {
        /// The node.
        node: NodeId,
        /// By how much it has gained on the true time; negative when it has lost.
        by_millis: i64,
    },
    /// Committed entries were discarded by every node before the harness had seen them. Nothing is
    /// wrong with the cluster.
    #[error("harness: entry {index} was discarded everywhere before it was gathered")]
    NotGathered {
        /// The first of them.
        index: LogIndex,
    },
}
