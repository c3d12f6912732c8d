//! Newtypes for ids and positions, so that they cannot be mixed up.

use std::fmt;

pub use kelp_wire::{ClusterId, NodeId, ParseClusterIdError, Revision, SessionId};

/// Declares a `Copy` wrapper around an integer with `new`, `get` and a decimal `Display`.
macro_rules! number {
    ($(#[$attribute:meta])* $name:ident($inner:ty)) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name($inner);

        impl $name {
            /// Wraps a raw number.
            pub const fn new(number: $inner) -> Self {
                Self(number)
            }

            /// The raw number.
            pub const fn get(self) -> $inner {
                self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(formatter)
            }
        }
    };
}

number! {
    /// A Raft group: one replicated log and its state machine.
    GroupId(u32)
}
number! {
    /// A Raft term.
    Term(u64)
}
number! {
    /// The number of a sub-batch within one boot of one node; the first one is 1.
    BatchNumber(u64)
}
number! {
    /// A time on the replicated clock, in milliseconds. The clock starts at Unix time, then counts
    /// elapsed time and ignores wall clock changes.
    StampMillis(u64)
}

impl BatchNumber {
    /// The first batch of a boot.
    pub const FIRST: Self = Self(1);

    /// The next number. Saturates at `u64::MAX`, which is never reached in practice.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// The hash of everything that a replica has applied so far, and of what it answered.
///
/// Two replicas that have applied the same entries have equal hashes; a difference at one index
/// means that one of them is broken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ChainHash(u128);

impl ChainHash {
    /// The hash before the first entry.
    pub const START: Self = Self(0);

    /// Wraps a raw hash.
    pub const fn new(hash: u128) -> Self {
        Self(hash)
    }

    /// The raw hash.
    pub const fn get(self) -> u128 {
        self.0
    }
}

impl fmt::Display for ChainHash {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:032x}", self.0)
    }
}
