//! Compaction counters.

use crate::base::metrics::StorageMetrics;
use crate::base::sync::atomic::{AtomicU64, Ordering};

/// Statistics only, so relaxed ordering is enough.
#[derive(Debug, Default)]
pub(crate) struct CompactionCounters {
    compactions: AtomicU64,
    read_bytes: AtomicU64,
    written_bytes: AtomicU64,
    failures: AtomicU64,
    debt: AtomicU64,
}

impl CompactionCounters {
    pub(super) fn done(&self, read_bytes: u64, written_bytes: u64) {
        self.compactions.fetch_add(1, Ordering::Relaxed);
        self.read_bytes.fetch_add(read_bytes, Ordering::Relaxed);
        self.written_bytes
            .fetch_add(written_bytes, Ordering::Relaxed);
    }

    pub(super) fn failed(&self) {
        self.failures.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn set_debt(&self, bytes: u64) {
        self.debt.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn fill(&self, metrics: &mut StorageMetrics) {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        metrics.compactions = read(&self.compactions);
        metrics.compaction_read_bytes = read(&self.read_bytes);
        metrics.compaction_written_bytes = read(&self.written_bytes);
        metrics.compaction_failures = read(&self.failures);
        metrics.compaction_debt_bytes = read(&self.debt);
    }
}
