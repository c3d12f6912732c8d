//! The memory shares of a node, their use, and what the node did when one was exhausted.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use kelp_storage::StorageMetrics;

use super::metrics;
use super::samples::{Samples, count, number};
use crate::base::memory_plan::MemoryPlan;

/// The gauges are also what the limits are checked against.
#[derive(Debug, Default)]
pub struct MemoryMetrics {
    pub(crate) plan: MemoryPlan,
    /// Bytes of large requests that are arriving, and of pipelines that were read ahead.
    pub(crate) input: AtomicUsize,
    /// The part of `input` that is on the client port.
    pub(crate) frames: AtomicUsize,
    /// Bytes of unsent messages.
    pub(crate) subscribers: AtomicUsize,
    pub(crate) tracking: AtomicUsize,
    refused: AtomicU64,
    closed: AtomicU64,
}

impl MemoryMetrics {
    pub(crate) fn new(plan: MemoryPlan) -> Self {
        Self {
            plan,
            ..Self::default()
        }
    }

    /// Counts a request that got an error for lack of memory.
    pub fn count_refusal(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a connection that was closed for lack of memory.
    pub(crate) fn count_closed(&self) {
        self.closed.fetch_add(1, Ordering::Relaxed);
    }

    /// `held_bytes` is what the connections hold of the share for replies.
    pub(super) fn samples(&self, held_bytes: usize, storage: &StorageMetrics) -> [Samples; 4] {
        let plan = &self.plan;
        let gauge = |gauge: &AtomicUsize| gauge.load(Ordering::Relaxed);
        let mut used = Samples::new(metrics::MEMORY_USED);
        let mut shares = Samples::new(metrics::MEMORY_SHARE);
        used.add(&["caches"], number(storage.block_cache_bytes));
        used.add(&["memtables"], count(storage.memtable_bytes));
        for (name, bytes, share) in [
            ("tables", storage.table_memory_bytes, plan.tables),
            ("replies", held_bytes, plan.replies),
            ("input", gauge(&self.input), plan.input),
            ("subscribers", gauge(&self.subscribers), plan.subscribers),
            ("tracking", gauge(&self.tracking), plan.tracking),
        ] {
            used.add(&[name], count(bytes));
            if plan.ceiling.is_some() {
                shares.add(&[name], count(share));
            }
        }
        let mut shortages = Samples::new(metrics::MEMORY_SHORTAGES);
        for (action, total) in [("refused", &self.refused), ("closed", &self.closed)] {
            shortages.add(&[action], number(total.load(Ordering::Relaxed)));
        }
        let limit = Samples::optional(metrics::MEMORY_LIMIT, plan.ceiling.map(count));
        [limit, used, shares, shortages]
    }
}
