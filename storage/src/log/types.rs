//! Log numbers, positions and entries.

use std::fmt;

use bytes::Bytes;

use crate::base::error::StorageError;
use crate::base::ids::LogIndex;

/// Names a log of a database; Raft groups use their group number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogNumber(u32);

impl LogNumber {
    /// The log `number`.
    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// The bare number.
    pub const fn get(self) -> u32 {
        self.0
    }
}

impl fmt::Display for LogNumber {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// The term and leader of an entry; opaque to storage, compared for equality only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntryTerm {
    /// Raft's term.
    pub term: u64,
    /// The leader of that term.
    pub leader: u64,
}

/// The index and term of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogPosition {
    /// The index.
    pub index: LogIndex,
    /// The entry's term and leader.
    pub term: EntryTerm,
}

/// An entry of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogEntry {
    /// Its index.
    pub index: LogIndex,
    /// Its term and leader.
    pub term: EntryTerm,
    /// Its content; opaque to storage.
    pub payload: Bytes,
}

impl LogEntry {
    pub(super) fn at(position: LogPosition, payload: Bytes) -> Self {
        Self {
            index: position.index,
            term: position.term,
            payload,
        }
    }

    /// Its index and term.
    pub const fn position(&self) -> LogPosition {
        LogPosition {
            index: self.index,
            term: self.term,
        }
    }
}

/// Runs exactly once: with `Ok` when the data is durable, with an error when that will never be
/// known. Callbacks run in submission order on the flusher's thread. If the call itself fails, its
/// callback gets the same error before the call returns. A panic on a database thread aborts the
/// process, since waiters would hang; panics in callbacks of [`Logged`](crate::Logged) are logged.
pub type Durable = Box<dyn FnOnce(Result<(), StorageError>) + Send>;
