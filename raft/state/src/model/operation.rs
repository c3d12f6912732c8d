//! The bodies of the commands that this version executes.
//!
//! Reserved opcodes are specified in `docs/formats/entry.md` and get a variant once implemented.

mod borrowed;
mod codec;

use bytes::{Bytes, BytesMut};

use kelp_storage::DatabaseId;

use super::batch::Batch;
use super::codec::shared;
use super::command::{Command, CommandOpcode, CommandRef};
use super::condition::{self, Condition};
use super::deadline::Deadline;
use super::expiry::Expiry;
use super::ids::{Revision, SessionId};
use super::machine_clock::MachineClock;
use super::transaction::Transaction;
use crate::shard::RuleChange;

pub use borrowed::OperationRef;
pub(super) use codec::put_key;

/// Why a well-formed command cannot be decoded. Every replica replies with the same refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OperationError {
    /// The opcode is reserved for a later version, or unknown.
    #[error("opcode {:#04x} is not executed by this version", .0.get())]
    Opcode(CommandOpcode),
    /// A flag is not one of the opcode's.
    #[error("unknown flags {flags:#04x}")]
    Flags {
        /// All flags of the command.
        flags: u8,
    },
    /// The body is not laid out as the opcode says.
    #[error("the body is malformed")]
    Body,
}

/// An owned, decoded command body.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Operation {
    /// Writes `key` unconditionally.
    Put {
        /// The user's key.
        key: Bytes,
        /// The new value.
        value: Bytes,
        /// When the key expires.
        expiry: Expiry,
    },
    /// Removes `key` and reports whether it existed.
    Delete {
        /// The user's key.
        key: Bytes,
    },
    /// Writes or removes `key` if a condition holds of it; nothing is changed otherwise.
    CompareAndSwap {
        /// The user's key.
        key: Bytes,
        /// The condition.
        condition: Condition,
        /// The new value; `None` removes the key.
        value: Option<Bytes>,
        /// When the written key expires.
        expiry: Expiry,
    },
    /// Several puts and deletes under one revision, all of which are executed or none.
    Batch(Batch),
    /// Adds to the decimal integer in `key`; an absent key counts as 0.
    Increment {
        /// The user's key.
        key: Bytes,
        /// The amount to add.
        delta: i64,
        /// When a newly created key expires; an existing key keeps its deadline.
        expiry: Expiry,
    },
    /// Sets or clears the deadline of `key`, if it exists.
    Expire {
        /// The user's key.
        key: Bytes,
        /// When the key expires.
        expiry: Expiry,
    },
    /// Appends to the value of `key`; an absent key counts as empty.
    Append {
        /// The user's key.
        key: Bytes,
        /// The bytes to append.
        value: Bytes,
    },
    /// Removes the first keys of a range.
    DeleteRange {
        /// The most keys that it removes; it also stops at limits of the format.
        count_max: u32,
        /// Where the range begins; empty: at the first key of the database.
        first: Bytes,
        /// The exclusive end; empty: the end of the database.
        end: Bytes,
    },
    /// Reads `key`.
    Get {
        /// The user's key.
        key: Bytes,
    },
    /// Compares keys and atomically executes one of two lists of operations.
    Transaction(Transaction),
    /// Executes a Redis command or transaction.
    Redis {
        /// An encoded `kelp_redis::Request`.
        request: Bytes,
    },
    /// Changes users or trust decisions, and writes an audit record.
    Access {
        /// An encoded [`AccessCommand`](crate::access::AccessCommand).
        command: Bytes,
    },
    /// Removes keys whose deadline has passed, of one of the two time scales.
    Sweep {
        /// The deadline to start at.
        from: Deadline,
        /// The most index entries to visit; the format's limits also apply.
        count_max: u32,
    },
    /// Makes every replica hash a range of its state as of the entry.
    HashAt {
        /// The byte limit, which the last record may exceed.
        bytes_max: u32,
        /// The engine key to start at; empty: the first key.
        from: Bytes,
    },
    /// Raises the group's feature version; a lower version has no effect.
    RaiseFeatures {
        /// The version, which every member knows.
        version: u32,
    },
    /// Opens a client session; its id is the revision in the reply.
    OpenSession,
    /// Closes a client session.
    CloseSession {
        /// The session.
        session: SessionId,
    },
    /// Records the sending node's data directory; refused if it announced another before.
    Announce {
        /// The id of the directory.
        directory: DatabaseId,
    },
    /// Sets how far Unix time is ahead of the replicated clock.
    SetUnixOffset {
        /// In milliseconds; negative when it is behind.
        millis: i64,
    },
    /// Records the offset of the replicated clock from the sending node's boottime.
    NoteMachine {
        /// The machine's boot id and the offset.
        clock: MachineClock,
    },
    /// Enables, disables or checks the slot rule.
    SlotRule {
        /// Which of these.
        change: RuleChange,
    },
    /// A step of a split, or a copy of what all shards share.
    Shard {
        /// An encoded `ShardCommand`.
        command: Bytes,
    },
    /// Makes the revisions of all later entries higher than `base`.
    RaiseRevisionBase {
        /// It has no effect unless it is higher than the command's own revision.
        base: Revision,
    },
    /// Begins an [`Epoch`](crate::Epoch) with this entry.
    BeginEpoch {
        /// Random bytes.
        random: [u8; 16],
    },
    /// Uses up a number of a relay, and changes no key.
    Cancel {
        /// The slot of the command with that number, if it is in database 0.
        slot: u16,
    },
}

impl Operation {
    /// A put without expiry.
    pub const fn put(key: Bytes, value: Bytes) -> Self {
        let expiry = Expiry::Never;
        Self::Put { key, value, expiry }
    }

    /// The same operation, borrowed.
    pub fn borrow(&self) -> OperationRef<'_> {
        match self {
            Self::Put { key, value, expiry } => OperationRef::Put {
                key,
                value,
                expiry: *expiry,
            },
            Self::Delete { key } => OperationRef::Delete { key },
            Self::CompareAndSwap {
                key,
                condition,
                value,
                expiry,
            } => OperationRef::CompareAndSwap {
                key,
                condition: condition.borrow(),
                value: value.as_deref(),
                expiry: *expiry,
            },
            Self::Batch(batch) => OperationRef::Batch(batch.borrow()),
            Self::Increment { key, delta, expiry } => OperationRef::Increment {
                key,
                delta: *delta,
                expiry: *expiry,
            },
            Self::Expire { key, expiry } => OperationRef::Expire {
                key,
                expiry: *expiry,
            },
            Self::Append { key, value } => OperationRef::Append { key, value },
            Self::DeleteRange {
                count_max,
                first,
                end,
            } => OperationRef::DeleteRange {
                count_max: *count_max,
                first,
                end,
            },
            Self::Get { key } => OperationRef::Get { key },
            Self::Transaction(transaction) => OperationRef::Transaction(transaction.borrow()),
            Self::Sweep { from, count_max } => OperationRef::Sweep {
                from: *from,
                count_max: *count_max,
            },
            Self::HashAt { bytes_max, from } => OperationRef::HashAt {
                bytes_max: *bytes_max,
                from,
            },
            Self::RaiseFeatures { version } => OperationRef::RaiseFeatures { version: *version },
            Self::Redis { request } => OperationRef::Redis { request },
            Self::Access { command } => OperationRef::Access { command },
            Self::OpenSession => OperationRef::OpenSession,
            Self::CloseSession { session } => OperationRef::CloseSession { session: *session },
            Self::Announce { directory } => OperationRef::Announce {
                directory: *directory,
            },
            Self::SetUnixOffset { millis } => OperationRef::SetUnixOffset { millis: *millis },
            Self::NoteMachine { clock } => OperationRef::NoteMachine { clock: *clock },
            Self::SlotRule { change } => OperationRef::SlotRule { change: *change },
            Self::Shard { command } => OperationRef::Shard { command },
            Self::Cancel { slot } => OperationRef::Cancel { slot: *slot },
            Self::RaiseRevisionBase { base } => OperationRef::RaiseRevisionBase { base: *base },
            Self::BeginEpoch { random } => OperationRef::BeginEpoch { random: *random },
        }
    }

    /// A command of `database` that belongs to no session.
    ///
    /// # Panics
    /// If a key is longer than `KEY_BYTES_MAX`; callers must validate it first.
    pub fn command(&self, database: u8) -> Command {
        let operation = self.borrow();
        let mut body = BytesMut::with_capacity(operation.body_bytes());
        operation.encode_body_into(&mut body);
        Command::new(operation.head(database), body.freeze())
    }

    /// Reads the body of `command`; keys and values share its memory.
    pub fn decode(command: &Command) -> Result<Self, OperationError> {
        let body = &command.body;
        let head = command.head();
        Ok(match OperationRef::decode(&CommandRef { head, body })? {
            OperationRef::Put { key, value, expiry } => Self::Put {
                key: shared(body, key),
                value: shared(body, value),
                expiry,
            },
            OperationRef::Delete { key } => Self::Delete {
                key: shared(body, key),
            },
            OperationRef::CompareAndSwap {
                key,
                condition,
                value,
                expiry,
            } => Self::CompareAndSwap {
                key: shared(body, key),
                condition: condition::share(condition, body),
                value: value.map(|value| shared(body, value)),
                expiry,
            },
            OperationRef::Batch(batch) => Self::Batch(Batch {
                bytes: shared(body, batch.as_bytes()),
            }),
            OperationRef::Increment { key, delta, expiry } => Self::Increment {
                key: shared(body, key),
                delta,
                expiry,
            },
            OperationRef::Expire { key, expiry } => Self::Expire {
                key: shared(body, key),
                expiry,
            },
            OperationRef::Append { key, value } => Self::Append {
                key: shared(body, key),
                value: shared(body, value),
            },
            OperationRef::DeleteRange {
                count_max,
                first,
                end,
            } => Self::DeleteRange {
                count_max,
                first: shared(body, first),
                end: shared(body, end),
            },
            OperationRef::Get { key } => Self::Get {
                key: shared(body, key),
            },
            OperationRef::Transaction(transaction) => Self::Transaction(Transaction {
                bytes: shared(body, transaction.as_bytes()),
            }),
            OperationRef::Sweep { from, count_max } => Self::Sweep { from, count_max },
            OperationRef::HashAt { bytes_max, from } => Self::HashAt {
                bytes_max,
                from: shared(body, from),
            },
            OperationRef::RaiseFeatures { version } => Self::RaiseFeatures { version },
            OperationRef::Redis { request } => Self::Redis {
                request: shared(body, request),
            },
            OperationRef::Access { command } => Self::Access {
                command: shared(body, command),
            },
            OperationRef::OpenSession => Self::OpenSession,
            OperationRef::CloseSession { session } => Self::CloseSession { session },
            OperationRef::Announce { directory } => Self::Announce { directory },
            OperationRef::SetUnixOffset { millis } => Self::SetUnixOffset { millis },
            OperationRef::NoteMachine { clock } => Self::NoteMachine { clock },
            OperationRef::SlotRule { change } => Self::SlotRule { change },
            OperationRef::Cancel { slot } => Self::Cancel { slot },
            OperationRef::RaiseRevisionBase { base } => Self::RaiseRevisionBase { base },
            OperationRef::BeginEpoch { random } => Self::BeginEpoch { random },
            OperationRef::Shard { command } => Self::Shard {
                command: shared(body, command),
            },
        })
    }
}
