//! The memory budget that all client connections share.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::observe::ConnectionMetrics;

/// At this multiple of the budget, large output that cannot be refused in advance is not kept either.
const OVERFLOW_FACTOR: usize = 4;

/// Idle connections keep their empty buffers only while less than this part of the budget is held.
/// With the default budget, that covers more than a thousand connections with small requests.
const IDLE_DIVISOR: usize = 8;

/// Bytes held by the connections of a node. Cheap to clone.
///
/// The limit is soft: a connection reports its usage and checks before it allocates, so the sum
/// overshoots by at most one request frame and one reply per connection.
#[derive(Clone)]
pub(crate) struct Budget {
    metrics: Arc<ConnectionMetrics>,
    bytes_max: usize,
}

/// One connection's share of the budget, released on drop.
pub(crate) struct Share {
    budget: Budget,
    bytes: usize,
}

impl Budget {
    pub(crate) fn new(bytes_max: usize, metrics: Arc<ConnectionMetrics>) -> Self {
        Self { metrics, bytes_max }
    }

    /// Whether a connection that waits may keep its empty buffers.
    #[inline]
    pub(crate) fn allows_idle_buffers(&self) -> bool {
        self.metrics.held_bytes().load(Ordering::Relaxed) < self.bytes_max / IDLE_DIVISOR
    }

    pub(crate) fn share(&self) -> Share {
        Share {
            budget: self.clone(),
            bytes: 0,
        }
    }
}

impl Share {
    /// Reports the connection's current usage.
    pub(crate) fn set(&mut self, bytes: usize) {
        let held = self.budget.metrics.held_bytes();
        if bytes > self.bytes {
            held.fetch_add(bytes - self.bytes, Ordering::Relaxed);
        } else if bytes < self.bytes {
            held.fetch_sub(self.bytes - bytes, Ordering::Relaxed);
        }
        self.bytes = bytes;
    }

    /// Whether the connection may allocate more. `bytes` is its usage, reported or not.
    pub(crate) fn has_budget(&self, bytes: usize) -> bool {
        self.is_below(bytes, self.budget.bytes_max)
    }

    /// Whether the node holds several times its budget. `bytes` is as for `has_budget`.
    pub(crate) fn is_overflowing(&self, bytes: usize) -> bool {
        !self.is_below(bytes, self.budget.bytes_max.saturating_mul(OVERFLOW_FACTOR))
    }

    fn is_below(&self, bytes: usize, limit: usize) -> bool {
        let held = self.budget.metrics.held_bytes().load(Ordering::Relaxed);
        held.saturating_add(bytes) < limit.saturating_add(self.bytes)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_one_connection_holds_another_cannot_take() {
        let metrics = Arc::new(ConnectionMetrics::default());
        let budget = Budget::new(100, Arc::clone(&metrics));
        let (mut one, other) = (budget.share(), budget.share());
        one.set(60);
        assert!(other.has_budget(39));
        assert!(!other.has_budget(40));
        assert!(one.has_budget(99), "its own bytes count once");
        assert!(!one.has_budget(100));
        one.set(20);
        assert!(other.has_budget(79));
        drop(one);
        assert_eq!(metrics.held_bytes().load(Ordering::Relaxed), 0);
    }
}
