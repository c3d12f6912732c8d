//! Read-only access to a replica's internals, for test harnesses and debugging.
//!
//! Nothing in Kelp depends on this module, and it costs nothing when unused. An [`Inspection`] is
//! plain data, read from memory in well under a microsecond, so a caller can poll it and do more
//! work only when it changes.
//!
//! The fields come from three sources, which are updated at different times:
//!
//! | source | fields | meaning |
//! |---|---|---|
//! | log | `vote`, `committed`, `last`, `durable`, `purged` | submitted to the write-ahead log; readable immediately, so all five are consistent |
//! | state | `written`, `applied`, `chain`, `stamp`, `flushed` | held by the engine; `applied`, `chain` and `stamp` change together, shortly after `written` |
//! | core | `role`, `term`, `leader`, `durable_vote`, `core_committed`, `snapshot`, `membership` | last reported by the Raft core between two steps; lags while a step waits for the disk; invalid before the first report (`reported`) |
//!
//! `committed` is logged before an entry is applied, so `written <= committed`, except after a
//! snapshot installation: then `written` equals `flushed`, and `committed` catches up with the next
//! entry. `purged` and `snapshot` advance only after `flushed` covers them. `flushed` is read from
//! the tables at startup, at an installation, and shortly after each flush.

use std::collections::BTreeSet;

use bytes::Bytes;
use kelp_state::{ChainHash, LogIndex, NodeId, StampMillis, Term};
use kelp_storage::StorageError;
use kelp_storage::raft::{EntryTerm, LogPosition};

use crate::replica::Role;

/// A vote, ordered as Raft compares votes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InspectedVote {
    /// The leader voted for, in its term.
    pub leader: EntryTerm,
    /// Whether a majority granted the vote.
    pub committed: bool,
}

/// A replica's state at one point in time. The module docs give each field's source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inspection {
    /// This node.
    pub node: NodeId,
    /// Whether the core has reported since startup; until then its fields are meaningless.
    pub reported: bool,
    /// The core's role.
    pub role: Role,
    /// The term that the core is in.
    pub term: Term,
    /// The leader that the core knows, possibly itself.
    pub leader: Option<NodeId>,
    /// The last vote handed to the log.
    pub vote: Option<InspectedVote>,
    /// The last vote that the core knows to be durable, including any vote it sent to peers.
    pub durable_vote: Option<InspectedVote>,
    /// The last entry in the log.
    pub last: Option<LogPosition>,
    /// The last durable entry. Entries found when the log was opened count as durable.
    pub durable: Option<LogPosition>,
    /// The last entry discarded from the log.
    pub purged: Option<LogPosition>,
    /// The last entry that the log records as committed.
    pub committed: Option<LogPosition>,
    /// The last entry that the core considers committed.
    pub core_committed: Option<LogPosition>,
    /// The last entry written to the engine and visible.
    pub written: Option<LogIndex>,
    /// The last entry published to waiters.
    pub applied: Option<LogIndex>,
    /// The hash over everything up to `applied`.
    pub chain: ChainHash,
    /// The replicated clock at `applied`.
    pub stamp: StampMillis,
    /// The last entry that the tables on the disk are known to hold.
    pub flushed: Option<LogIndex>,
    /// The last entry of the core's snapshot.
    pub snapshot: Option<LogPosition>,
    /// The log index of the core's effective membership.
    pub membership: Option<LogIndex>,
}

/// A replica's activity gauges, and counters since startup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct InspectedWork {
    /// Files of the write-ahead log.
    pub log_files: usize,
    /// Memtables of the state that are waiting to be flushed or being flushed.
    pub frozen_memtables: usize,
    /// Snapshots that were installed here.
    pub snapshots_installed: u64,
    /// Bytes of snapshots that were received, those of transfers that failed included.
    pub snapshot_bytes_received: u64,
    /// Reads that had to wait until their entry was applied.
    pub reads_waited: u64,
}

/// A group's membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InspectedMembership {
    /// Its log index; `None` before the first membership.
    pub index: Option<LogIndex>,
    /// The voter sets, each of which needs a majority; two in a joint configuration.
    pub voters: Vec<BTreeSet<NodeId>>,
    /// All members, including voters.
    pub members: BTreeSet<NodeId>,
}

/// An entry of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InspectedEntry {
    /// Its index, term and leader.
    pub position: LogPosition,
    /// XXH3-64 of its bytes in the log.
    pub hash: u64,
    /// Its content.
    pub payload: InspectedPayload,
}

/// The content of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InspectedPayload {
    /// A new leader's first, empty entry.
    Blank,
    /// A membership change.
    Membership(InspectedMembership),
    /// The exact bytes that were proposed: an encoded [`Entry`](kelp_state::Entry).
    Normal(Bytes),
}

/// Where entries may be read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntrySource {
    /// Memory only, which holds the newest entries.
    Memory,
    /// Memory and disk.
    Disk,
}

/// Why entries cannot be inspected.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum InspectError {
    /// The log cannot be read.
    #[error("the log cannot be read")]
    Log(#[from] StorageError),
    /// An entry cannot be decoded.
    #[error("entry {index} is malformed: {reason}")]
    Malformed {
        /// The entry's index.
        index: LogIndex,
        /// The decoding error.
        reason: String,
    },
}
