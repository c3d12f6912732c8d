//! The data model of the replicated log: commands, entries and their outcomes.
//!
//! Pure data and its codecs. Nothing here knows openraft, the engine, a clock or a socket, so the
//! proposer, the peer link and the state machine share these types. Bytes are big endian, versioned
//! and bounded; they are drawn in `docs/formats/entry.md`.
//!
//! ```text
//! Operation -> Command -> SubBatch (one node's commands) -> Entry (one log entry)
//! CommandReply <---------- SubBatchOutcome <--------------- EntryOutcome
//! ```

mod batch;
mod codec;
mod command;
mod condition;
mod deadline;
mod entry;
mod expiry;
mod ids;
mod limits;
mod machine_clock;
mod member;
mod operation;
mod outcome;
mod parts;
mod reply;
mod sub_batch;
mod transaction;

#[cfg(test)]
mod tests;

pub use batch::{Batch, BatchBuilder, BatchRef};
pub use codec::DecodeError;
pub(crate) use codec::SliceReader;
pub(crate) use command::extend_only_command;
pub use command::{Command, CommandHead, CommandIdentity, CommandOpcode, CommandRef, Commands};
pub use condition::{Condition, ConditionRef};
pub use deadline::{Deadline, ReplicatedTime};
pub(crate) use entry::ENTRY_VERSION;
pub use entry::{Entry, EntryBuilder, EntryFull};
pub use expiry::Expiry;
pub use ids::{
    BatchNumber, ChainHash, ClusterId, GroupId, NodeId, ParseClusterIdError, Revision, SessionId,
    StampMillis, Term,
};
pub use kelp_storage::DatabaseId;
pub use kelp_storage::raft::{Boot, LogIndex};
pub use limits::{
    COMMAND_BYTES_MAX, COMMAND_HEAD_BYTES_MAX, ENTRY_BYTES_MAX, KEY_BYTES_MAX,
    LARGE_COMMAND_BYTES_MAX, LARGE_ENTRY_BYTES_MAX, LARGE_VALUE_BYTES_MAX, SWEEP_KEYS_MAX,
    TRANSACTION_RANGE_KEYS_MAX, VALUE_BYTES_MAX,
};
pub(crate) use limits::{
    DELETE_RANGE_BYTES_MAX, DELETE_RANGE_KEYS_MAX, ENTRY_WORK_MAX, SESSION_LONG_BYTES_MAX,
    SESSION_REPLY_BYTES_MAX, SESSION_WINDOW, SESSIONS_MAX,
};
pub use machine_clock::MachineClock;
pub use member::Member;
pub use operation::{Operation, OperationError, OperationRef};
pub use outcome::{EntryOutcome, SubBatchOutcome};
pub use reply::{CommandReply, ReplyStatus, decode_replies, deferred_from, encode_replies};
pub use sub_batch::{AppendError, SubBatch, SubBatchBuilder, SubBatchId};
pub(crate) use transaction::TransactionReply;
pub use transaction::{Transaction, TransactionBuilder, TransactionRef};
