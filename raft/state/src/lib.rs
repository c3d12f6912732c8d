//! Kelp's replicated state machine: what a log entry holds, what it does, and how its result is read.
//!
//! ```text
//!  Operation --> SubBatch --> Entry --> (log) --> EntryApplier --> `state` keyspace --> StateView
//!                                                      '--> EntryOutcome, Changes
//! ```
//!
//! The crate knows nothing of consensus. `kelp-raft` orders the entries, calls
//! [`EntryApplier::apply`] for each, and re-exports the public items of this crate.
//!
//! Invariants:
//! - The result of an entry depends only on the state and the entry, so all replicas agree.
//!   Test: `replicas_agree_however_the_log_is_cut`.
//!   Test: `replicas_agree_however_entries_are_batched_and_flushed`.
//! - What an entry writes, answers and charges is part of the log format (`docs/formats/entry.md`).
//!   A change needs a new feature version.
//!   Test: `operations_of_version_1_leave_their_golden_state`.
//!   Test: `every_data_command_has_its_golden_reply_work_and_writes`.

pub mod access;
mod apply;
mod changes;
mod counts;
mod features;
mod fuzzing;
mod lineage;
mod model;
mod payload;
#[doc(hidden)]
pub mod shard;
mod state;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;

pub use apply::reference;
pub use apply::{AppliedEntry, AppliedSubBatch, ApplyError, EntryApplier, HashRange, is_digest};
pub use changes::in_segments::WholeChanges;
pub use changes::{Change, Changes, Trimmed, TypedChange, Waiter, Watched};
#[doc(hidden)]
pub use counts::{
    AppliedTotals, CountUpkeep, DatabaseCounts, Estimate, IndexSample, KeyScope, KeySize,
    PrefixSize, Sizes, SlotCounts, StateCounts, UsageDeadlines, UsageScope,
};
pub use features::{
    ACCESS_FEATURES, HELD_BYTES_FEATURES, KnownFeatures, PAGES_FEATURES, REDIS_FEATURES,
    RELEASE_0_3_FEATURES, UnknownFeatures, indexed_head_bytes, sstable_format,
};
pub use features::{
    CLOCK_FEATURES, COSTS_FEATURES, EPOCH_FEATURES, EXACT_FEATURES, MIGRATION_FEATURES,
    OPERATION_FEATURES, OWN_COMMANDS_FEATURES, PARTS_FEATURES, RAISED_BASE_MAX, RELAY_FEATURES,
    SHARD_FEATURES, SIZES_FEATURES, SLOT_RULE_FEATURES, command_bytes_max, value_bytes_max,
};
pub use lineage::{Divergence, Lineage, Position, Relation};
pub use model::{
    AppendError, Batch, BatchBuilder, BatchNumber, BatchRef, Boot, COMMAND_BYTES_MAX,
    COMMAND_HEAD_BYTES_MAX, ChainHash, ClusterId, Command, CommandHead, CommandIdentity,
    CommandOpcode, CommandRef, CommandReply, Commands, Condition, ConditionRef, DatabaseId,
    Deadline, DecodeError, ENTRY_BYTES_MAX, ENTRY_BYTES_TARGET, ENTRY_COMMANDS_MAX, Entry,
    EntryBuilder, EntryFull, EntryOutcome, Expiry, GroupId, KEY_BYTES_MAX, LogIndex, MachineClock,
    Member, NodeId, Operation, OperationError, OperationRef, ParseClusterIdError, ReplicatedTime,
    ReplyStatus, Revision, SWEEP_KEYS_MAX, SessionId, StampMillis, SubBatch, SubBatchBuilder,
    SubBatchId, SubBatchOutcome, TRANSACTION_RANGE_KEYS_MAX, Term, Transaction, TransactionBuilder,
    TransactionRef, VALUE_BYTES_MAX, decode_replies, deferred_from, encode_replies,
};
pub use model::{LARGE_COMMAND_BYTES_MAX, LARGE_ENTRY_BYTES_MAX, LARGE_VALUE_BYTES_MAX};
pub use state::{
    AppliedRecord, CachedRecord, CachedRequest, ChainRecord, Epoch, HashPass, Limits,
    MembershipRecord, MetaKey, NodeProgress, NotCached, Page, PageLimits, Record, RedisView, Scan,
    ScanRange, ScanStep, ScanSteps, SessionRecord, StateError, StateKey, StateReader, StateView,
};

/// What only `kelp-raft` needs; not a stable API.
#[doc(hidden)]
pub mod internal {
    pub use crate::access::{AuditCounts, AuditKind, trust_range, users_range};
    pub use crate::apply::RedisEffects;
    pub use crate::features::{CONFIRM_LEADER, DATES};
    pub use crate::fuzzing::state_records;
    pub use crate::payload::{
        BLANK, CodecError, MEMBERSHIP_V1, MEMBERSHIP_V2, MembershipPayload, STRING_BYTES_MAX,
        is_entry, is_membership,
    };
    pub use crate::state::{
        EpochRow, Fetcher, Misses, cluster_ranges, collection_prefix_bytes, encode_newest_node,
        encode_revision_base,
    };
}
