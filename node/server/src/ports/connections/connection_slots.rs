//! Limits of the connections on a client port.
//!
//! A connection is unauthenticated until its hello, then takes a client slot. The limits are
//! separate, so silent connections use no client slots, and a rejected client gets the reason.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::observe::{ConnectionMetrics, HandshakeRefusal};

/// How long a new connection waits for a slot before its hello. Clients that reconnect all at once need less; after it,
/// further ones are refused at once.
const SLOT_TIME_MAX: Duration = Duration::from_secs(1);

/// The slots of a port.
pub(crate) struct ConnectionSlots {
    client_count_max: usize,
    unauthenticated: Arc<Semaphore>,
    /// No slot became free within [`SLOT_TIME_MAX`]; the next ones need not wait.
    crowded: AtomicBool,
    metrics: Arc<ConnectionMetrics>,
}

/// A permit for one unauthenticated connection.
pub(crate) struct SlotPermit {
    _permit: OwnedSemaphorePermit,
}

/// The slot of a connection before its hello.
pub(crate) struct UnauthenticatedSlot {
    _permit: SlotPermit,
    _counted: Counted,
}

pub(crate) struct ClientSlot {
    _counted: Counted,
}

/// One connection in a gauge, until it is dropped.
struct Counted {
    metrics: Arc<ConnectionMetrics>,
    gauge: fn(&ConnectionMetrics) -> &AtomicUsize,
}

impl Drop for Counted {
    fn drop(&mut self) {
        (self.gauge)(&self.metrics).fetch_sub(1, Ordering::Relaxed);
    }
}

impl ConnectionSlots {
    pub(crate) fn new(
        client_count_max: usize,
        unauthenticated_max: usize,
        metrics: Arc<ConnectionMetrics>,
    ) -> Self {
        Self {
            client_count_max,
            unauthenticated: Arc::new(Semaphore::new(unauthenticated_max)),
            crowded: AtomicBool::new(false),
            metrics,
        }
    }

    pub(crate) fn client_count_max(&self) -> usize {
        self.client_count_max
    }

    /// The open connections, with those before their login.
    pub(crate) fn connection_count(&self) -> usize {
        let gauges = [self.metrics.greeted(), self.metrics.unauthenticated()];
        gauges
            .iter()
            .map(|gauge| gauge.load(Ordering::Relaxed))
            .sum()
    }

    pub(crate) fn metrics(&self) -> &ConnectionMetrics {
        &self.metrics
    }

    /// Counts a rejected connection.
    pub(crate) fn refused(&self, reason: HandshakeRefusal) {
        self.metrics.refused(reason);
    }

    /// Waits for an unauthenticated permit, unless the last wait timed out. Cancel-safe.
    pub(crate) async fn wait_for_permit(&self) -> Option<SlotPermit> {
        let permit = self.try_permit();
        if permit.is_some() || self.crowded.load(Ordering::Relaxed) {
            return permit;
        }
        let permit = Arc::clone(&self.unauthenticated).acquire_owned();
        let Ok(Ok(permit)) = tokio::time::timeout(SLOT_TIME_MAX, permit).await else {
            self.crowded.store(true, Ordering::Relaxed);
            return None;
        };
        Some(SlotPermit { _permit: permit })
    }

    /// Takes an unauthenticated permit without waiting.
    pub(crate) fn try_permit(&self) -> Option<SlotPermit> {
        let permit = Arc::clone(&self.unauthenticated).try_acquire_owned().ok()?;
        self.crowded.store(false, Ordering::Relaxed);
        Some(SlotPermit { _permit: permit })
    }

    /// Takes a client slot. If none is free, counts a refusal and returns `None`.
    pub(crate) fn slot(&self) -> Option<ClientSlot> {
        let slot = ClientSlot {
            _counted: self.counted(ConnectionMetrics::greeted),
        };
        let taken = self.metrics.greeted().load(Ordering::Relaxed);
        if taken <= self.client_count_max {
            return Some(slot);
        }
        self.refused(HandshakeRefusal::Full);
        None
    }

    /// Assigns a permit to a new connection.
    pub(crate) fn unauthenticated(&self, permit: SlotPermit) -> UnauthenticatedSlot {
        UnauthenticatedSlot {
            _permit: permit,
            _counted: self.counted(ConnectionMetrics::unauthenticated),
        }
    }

    fn counted(&self, gauge: fn(&ConnectionMetrics) -> &AtomicUsize) -> Counted {
        gauge(&self.metrics).fetch_add(1, Ordering::Relaxed);
        Counted {
            metrics: Arc::clone(&self.metrics),
            gauge,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn slots(clients: usize, unauthenticated: usize) -> (ConnectionSlots, Arc<ConnectionMetrics>) {
        let metrics = Arc::new(ConnectionMetrics::default());
        (
            ConnectionSlots::new(clients, unauthenticated, Arc::clone(&metrics)),
            metrics,
        )
    }

    #[test]
    fn a_client_without_a_slot_is_refused_and_counted_until_one_leaves() {
        let (slots, metrics) = slots(2, 1);
        let (first, _second) = (slots.slot().unwrap(), slots.slot().unwrap());
        assert!(slots.slot().is_none());
        assert_eq!(metrics.refused_count(HandshakeRefusal::Full), 1);
        assert_eq!(metrics.greeted().load(Ordering::Relaxed), 2);
        drop(first);
        assert!(slots.slot().is_some());
    }

    #[test]
    fn a_connection_counts_as_unauthenticated_until_it_has_a_slot() {
        let (slots, metrics) = slots(1, 1);
        let permit = slots.try_permit().unwrap();
        assert_eq!(metrics.unauthenticated().load(Ordering::Relaxed), 0);
        let unauthenticated = slots.unauthenticated(permit);
        assert_eq!(metrics.unauthenticated().load(Ordering::Relaxed), 1);
        drop(unauthenticated);
        assert_eq!(metrics.unauthenticated().load(Ordering::Relaxed), 0);
        assert!(slots.try_permit().is_some());
    }

    #[tokio::test]
    async fn silent_connections_take_no_slot_and_make_the_next_wait_only_once() {
        let (slots, _) = slots(1, 2);
        let silent = (slots.try_permit().unwrap(), slots.try_permit().unwrap());
        assert!(slots.slot().is_some());
        assert!(slots.wait_for_permit().await.is_none());
        let again = slots.wait_for_permit();
        assert!(matches!(again.now_or_never(), Some(None)));
        drop(silent);
        assert!(slots.wait_for_permit().await.is_some());
    }
}
