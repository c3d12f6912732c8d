//! Identifiers shared between parts of the engine.

use std::fmt;

/// One incarnation of a keyspace. A name is bound to one at a time; a clear or an install binds it
/// to a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyspaceId(u32);

impl KeyspaceId {
    /// The id of a state that belongs to no keyspace.
    pub(crate) const NONE: Self = Self(0);

    pub(crate) const FIRST: Self = Self(1);

    /// The highest ID that can be given: the manifest also stores its successor.
    pub(crate) const LAST: Self = Self(u32::MAX - 2);

    pub(crate) const fn get(self) -> u32 {
        self.0
    }

    /// Rejects 0, and `u32::MAX`, which has no successor.
    pub(crate) fn from_encoded(number: u32) -> Option<Self> {
        (number != 0 && number < u32::MAX).then_some(Self(number))
    }

    pub(crate) fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// The index of an entry in its log; 0 is a real index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogIndex(u64);

impl LogIndex {
    /// The index `index`.
    pub const fn new(index: u64) -> Self {
        Self(index)
    }

    /// The bare index.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// The index after this one.
    ///
    /// # Panics
    /// On 64-bit overflow.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(
            self.0
                .checked_add(1)
                .expect("a log never holds 2^64 entries"),
        )
    }

    /// The index before this one; none before 0.
    #[must_use]
    pub const fn previous(self) -> Option<Self> {
        match self.0.checked_sub(1) {
            Some(index) => Some(Self(index)),
            None => None,
        }
    }
}

impl fmt::Display for LogIndex {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// A byte position in the write-ahead log, across all files. Not stored; restarts at each open.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lsn(pub(crate) u64);
