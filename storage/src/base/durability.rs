//! Durability levels of writes.

use std::time::Duration;

/// How durable a write to a logged keyspace is when it returns.
///
/// Readers see a write of `Always` only after its sync, unless a later write of a lower level
/// has returned.
///
/// | | the process is killed | the power fails |
/// |---|---|---|
/// | `Buffered` | the last 20 ms may be lost | the last minute may be lost |
/// | `Os` | nothing is lost | the last minute may be lost |
/// | `Interval` | nothing is lost | at most the interval is lost |
/// | `Always` | nothing is lost | nothing is lost |
///
/// Only a suffix of the writes is lost: if a write survives, so do all earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// Buffered in memory, up to several MiB.
    Buffered,
    /// Written to the operating system.
    Os,
    /// Written to the operating system, and synced within this time.
    Interval(Duration),
    /// Synced to disk. Concurrent writers share one sync.
    #[default]
    Always,
}

impl Durability {
    /// The level that loses less.
    pub(crate) fn strongest(self, other: Self) -> Self {
        match (self, other) {
            (Self::Interval(left), Self::Interval(right)) => Self::Interval(left.min(right)),
            (Self::Always, _) | (_, Self::Buffered) | (Self::Interval(_), Self::Os) => self,
            _ => other,
        }
    }
}

/// Options for a write to a logged keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteOptions {
    /// The durability that the write waits for.
    pub durability: Durability,
    /// Fail with [`StorageError::Stalled`](crate::StorageError::Stalled) instead of waiting for
    /// flushes and compactions to catch up.
    pub no_stall: bool,
}

impl WriteOptions {
    /// Options that wait for `durability`, and through write stalls.
    pub const fn new(durability: Durability) -> Self {
        Self {
            durability,
            no_stall: false,
        }
    }
}
