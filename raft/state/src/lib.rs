//! Kelp's replicated state machine: what a log entry holds, what it does, and how its result is read.
//!
//! ```text
//!  Operation --> SubBatch --> Entry --> (log) --> EntryApplier --> `state` keyspace --> StateView
//!                                                      '--> EntryOutcome, Changes
//! ```
//!
//! The crate knows nothing of consensus. `kelp-raft` orders the entries, and calls
//! [`EntryApplier::apply`] for each.
//!
//! Read `model` first, then `state` and `apply`. `access` and `shard` are further parts of the
//! replicated state. `changes` and `counts` are derived from it on each node, and are not
//! replicated.
//!
//! Invariants:
//! - The result of an entry depends only on the state and the entry, so all replicas agree.
//!   Test: `replicas_agree_however_the_log_is_cut`.
//!   Test: `replicas_agree_however_entries_are_batched_and_flushed`.
//! - What an entry writes, answers and charges is part of the log format (`docs/formats/entry.md`).
//!   A change needs a new feature version.
//!   Test: `operations_of_version_1_leave_their_golden_state`.
//!   Test: `every_data_command_has_its_golden_reply_work_and_writes`.

#![expect(
    missing_docs,
    reason = "no user calls this crate, and many fields need only their names"
)]

pub mod access;
mod apply;
mod changes;
mod counts;
mod features;
pub mod fuzzing;
mod lineage;
mod model;
mod payload;
pub mod shard;
mod state;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use apply::{
    AppliedEntry, AppliedSubBatch, ApplyError, EntryApplier, HashRange, RedisEffects, is_digest,
    reference,
};
pub use changes::in_segments::WholeChanges;
pub use changes::{Change, Changes, Trimmed, TypedChange, Waiter, Watched};
pub use counts::{
    AppliedTotals, CountUpkeep, DatabaseCounts, Estimate, IndexSample, KeyScope, KeySize,
    PrefixSize, Sizes, SlotCounts, StateCounts, UsageDeadlines, UsageScope,
};
pub use features::{
    EXACT_FEATURES, KnownFeatures, MIGRATION_FEATURES, RAISED_BASE_MAX, UnknownFeatures,
};
pub use lineage::{Divergence, Lineage, Position, Relation};
pub use model::{
    AppendError, Batch, BatchBuilder, BatchNumber, BatchRef, Boot, COMMAND_BYTES_MAX,
    COMMAND_HEAD_BYTES_MAX, ChainHash, ClusterId, Command, CommandHead, CommandIdentity,
    CommandOpcode, CommandRef, CommandReply, Commands, Condition, ConditionRef, DatabaseId,
    Deadline, DecodeError, ENTRY_BYTES_MAX, Entry, EntryBuilder, EntryFull, EntryOutcome, Expiry,
    GroupId, KEY_BYTES_MAX, LARGE_COMMAND_BYTES_MAX, LARGE_ENTRY_BYTES_MAX, LARGE_VALUE_BYTES_MAX,
    LogIndex, MachineClock, Member, NodeId, Operation, OperationError, OperationRef,
    ParseClusterIdError, ReplicatedTime, ReplyStatus, Revision, SWEEP_KEYS_MAX, SessionId,
    StampMillis, SubBatch, SubBatchBuilder, SubBatchId, SubBatchOutcome,
    TRANSACTION_RANGE_KEYS_MAX, Term, Transaction, TransactionBuilder, TransactionRef,
    VALUE_BYTES_MAX, decode_replies, deferred_from, encode_replies,
};
pub use payload::{
    BLANK, CodecError, MEMBERSHIP_V1, MEMBERSHIP_V2, MembershipPayload, STRING_BYTES_MAX, is_entry,
    is_membership,
};
pub use state::{
    AppliedRecord, CachedRecord, CachedRequest, ChainRecord, Epoch, EpochRow, Fetcher, HashPass,
    INDEXED_HEAD_BYTES, Limits, MembershipRecord, MetaKey, Misses, NodeProgress, NotCached, Record,
    RedisView, Scan, ScanRange, ScanStep, ScanSteps, StateError, StateKey, StateReader, StateView,
    cluster_ranges, collection_prefix_bytes, encode_newest_node, encode_revision_base,
};
