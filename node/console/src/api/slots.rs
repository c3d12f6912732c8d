//! The share of the port's connections that the console and the API may use.
//!
//! A connection takes a slot with its first such request and holds it until it is closed.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kelp_server::ports::http::connections::CONNECTION_TIME_MAX;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

/// A quarter of the port's connections. A tab polls on one, and loads its files on up to six.
const SLOT_COUNT: usize = 16;

/// With more slots taken, a connection is closed after its answer, so idle ones never hold all.
const KEPT_COUNT_MAX: usize = 8;

/// The wait for a slot: most requests need theirs for milliseconds.
const WAIT_MAX: Duration = Duration::from_millis(500);

pub(super) struct Slots(Arc<Semaphore>);

/// The slot of one connection, once it has taken one.
pub(crate) struct ConnectionSlot {
    permit: OnceLock<OwnedSemaphorePermit>,
    opened: Instant,
}

impl ConnectionSlot {
    pub(crate) fn new() -> Self {
        Self {
            permit: OnceLock::new(),
            opened: Instant::now(),
        }
    }
}

impl Slots {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(SLOT_COUNT)))
    }

    /// Returns whether the connection has a slot now.
    pub(super) async fn acquire(&self, slot: &ConnectionSlot) -> bool {
        if slot.permit.get().is_none()
            && let Ok(Ok(permit)) = timeout(WAIT_MAX, Arc::clone(&self.0).acquire_owned()).await
        {
            slot.permit.get_or_init(|| permit);
        }
        slot.permit.get().is_some()
    }

    /// Whether the connection may stay open. An old one may not: the port would close it in the
    /// middle of a later request, whose outcome would then be unknown.
    pub(super) fn may_keep(&self, slot: &ConnectionSlot) -> bool {
        let taken = SLOT_COUNT - self.0.available_permits();
        taken <= KEPT_COUNT_MAX && slot.opened.elapsed() < CONNECTION_TIME_MAX / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn sixteen_connections_are_served_and_eight_young_ones_are_kept() {
        let slots = Slots::new();
        let mut open: Vec<_> = (0..17).map(|_| ConnectionSlot::new()).collect();
        for (before, slot) in open.iter().enumerate() {
            assert_eq!(slots.acquire(slot).await, before < 16);
            assert_eq!(slots.may_keep(slot), before < 8);
        }
        assert!(slots.acquire(&open[0]).await, "it has its slot");
        open.drain(..15);
        assert!(slots.acquire(&open[1]).await && slots.may_keep(&open[1]));
        tokio::time::sleep(CONNECTION_TIME_MAX / 2).await;
        assert!(!slots.may_keep(&open[1]));
    }
}
