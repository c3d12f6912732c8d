//! Metrics of the write path.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Counters of the outbox, the packer and the sweep.
#[derive(Debug, Default)]
pub(crate) struct OutboxMetrics {
    unanswered: AtomicUsize,
    sent_again: AtomicU64,
    packed_entries: AtomicU64,
    packed_commands: AtomicU64,
    expired_keys: AtomicU64,
}

impl OutboxMetrics {
    /// Notes how many sub-batches have been closed and not answered yet.
    pub(crate) fn set_unanswered(&self, count: usize) {
        self.unanswered.store(count, Ordering::Relaxed);
    }

    /// Counts resent sub-batches.
    pub(crate) fn count_sent_again(&self, count: u64) {
        self.sent_again.fetch_add(count, Ordering::Relaxed);
    }

    /// Counts a packed log entry and its commands.
    pub(crate) fn count_packed(&self, commands: u64) {
        self.packed_entries.fetch_add(1, Ordering::Relaxed);
        self.packed_commands.fetch_add(commands, Ordering::Relaxed);
    }

    /// Counts keys that were removed because their deadline had passed.
    pub(crate) fn count_expired(&self, keys: u64) {
        self.expired_keys.fetch_add(keys, Ordering::Relaxed);
    }

    /// Keys that sweeps of this node have removed.
    pub(crate) fn expired_keys(&self) -> u64 {
        self.expired_keys.load(Ordering::Relaxed)
    }

    /// Log entries that this node has packed.
    pub(crate) fn packed_entries(&self) -> u64 {
        self.packed_entries.load(Ordering::Relaxed)
    }

    /// Commands in the log entries that this node has packed.
    pub(crate) fn packed_commands(&self) -> u64 {
        self.packed_commands.load(Ordering::Relaxed)
    }

    /// Sub-batches closed and not answered yet.
    pub(crate) fn unanswered(&self) -> usize {
        self.unanswered.load(Ordering::Relaxed)
    }

    pub(crate) fn sent_again(&self) -> u64 {
        self.sent_again.load(Ordering::Relaxed)
    }
}
