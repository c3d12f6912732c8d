//! The bodies of commands as apply reads them, without a copy.

use kelp_storage::DatabaseId;

use crate::model::batch::BatchRef;
use crate::model::condition::ConditionRef;
use crate::model::deadline::Deadline;
use crate::model::expiry::Expiry;
use crate::model::ids::{Revision, SessionId};
use crate::model::machine_clock::MachineClock;
use crate::model::transaction::TransactionRef;
use crate::shard::RuleChange;

/// A decoded command body that borrows from a socket buffer or the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OperationRef<'a> {
    /// Writes `key` unconditionally.
    Put {
        /// The user's key.
        key: &'a [u8],
        /// The new value.
        value: &'a [u8],
        /// When the key expires.
        expiry: Expiry,
    },
    /// Removes `key` and reports whether it existed.
    Delete {
        /// The user's key.
        key: &'a [u8],
    },
    /// Writes or removes `key` if a condition holds of it; nothing is changed otherwise.
    CompareAndSwap {
        /// The user's key.
        key: &'a [u8],
        /// The condition.
        condition: ConditionRef<'a>,
        /// The new value; `None` removes the key.
        value: Option<&'a [u8]>,
        /// When the written key expires.
        expiry: Expiry,
    },
    /// Several puts and deletes under one revision, all of which are executed or none.
    Batch(BatchRef<'a>),
    /// Adds to the decimal integer in `key`; an absent key counts as 0.
    Increment {
        /// The user's key.
        key: &'a [u8],
        /// The amount to add.
        delta: i64,
        /// When a newly created key expires; an existing key keeps its deadline.
        expiry: Expiry,
    },
    /// Sets or clears the deadline of `key`, if it exists.
    Expire {
        /// The user's key.
        key: &'a [u8],
        /// When the key expires.
        expiry: Expiry,
    },
    /// Appends to the value of `key`; an absent key counts as empty.
    Append {
        /// The user's key.
        key: &'a [u8],
        /// The bytes to append.
        value: &'a [u8],
    },
    /// Removes the first keys of a range.
    DeleteRange {
        /// The most keys that it removes; it also stops at limits of the format.
        count_max: u32,
        /// Where the range begins; empty: at the first key of the database.
        first: &'a [u8],
        /// The exclusive end; empty: the end of the database.
        end: &'a [u8],
    },
    /// Reads `key`.
    Get {
        /// The user's key.
        key: &'a [u8],
    },
    /// Compares keys and atomically executes one of two lists of operations.
    Transaction(TransactionRef<'a>),
    /// Executes a Redis command or transaction.
    Redis {
        /// An encoded `kelp_redis::Request`.
        request: &'a [u8],
    },
    /// Changes users or trust decisions, and writes an audit record.
    Access {
        /// An encoded [`AccessCommand`](crate::access::AccessCommand).
        command: &'a [u8],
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
        from: &'a [u8],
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
        command: &'a [u8],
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

impl<'a> OperationRef<'a> {
    /// Whether the operation may add data and must be refused on a full disk. Opening a session is
    /// allowed, because deletes may need one. A Redis request carries the disk state to apply.
    pub fn may_add_data(&self) -> bool {
        self.may_write(true)
    }

    /// Whether it may store a value, which `maxmemory` refuses. As in Redis, a new deadline is none.
    pub fn may_store(&self) -> bool {
        self.may_write(false)
    }

    fn may_write(&self, counts_deadlines: bool) -> bool {
        let writes = |part: OperationRef<'_>| part.may_write(counts_deadlines);
        match self {
            Self::Put { .. }
            | Self::Increment { .. }
            | Self::Append { .. }
            | Self::CompareAndSwap { value: Some(_), .. } => true,
            Self::Expire { .. } => counts_deadlines,
            Self::Batch(batch) => batch.parts().any(writes),
            Self::Transaction(transaction) => [true, false]
                .into_iter()
                .any(|holds| transaction.operations(holds).any(writes)),
            _ => false,
        }
    }

    /// A put without expiry.
    pub const fn put(key: &'a [u8], value: &'a [u8]) -> Self {
        let expiry = Expiry::Never;
        Self::Put { key, value, expiry }
    }
}
