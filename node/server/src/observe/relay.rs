//! Counters of the relay to other shards.

use std::sync::atomic::{AtomicU64, Ordering};

use super::metrics;
use super::samples::{Samples, number};

#[derive(Debug, Default)]
pub(crate) struct RelayMetrics {
    requests: AtomicU64,
    failures: AtomicU64,
}

impl RelayMetrics {
    pub(crate) fn count_request(&self) {
        self.requests.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_failure(&self) {
        self.failures.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn samples(&self) -> [Samples; 2] {
        let total = |counter: &AtomicU64| number(counter.load(Ordering::Relaxed));
        [
            Samples::single(metrics::RELAY_REQUESTS, total(&self.requests)),
            Samples::single(metrics::RELAY_FAILURES, total(&self.failures)),
        ]
    }
}
