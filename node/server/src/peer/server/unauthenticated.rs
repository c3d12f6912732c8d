//! Limits the connections that are not authenticated yet.
//!
//! They are counted separately, so that they cannot lock peers out. At the limit a new connection
//! evicts the oldest one: the handshake of a real peer takes milliseconds.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use kelp_admin::lock::lock;
use tokio::sync::oneshot;

use crate::base::source::source_of;
use crate::peer::PeerLimits;

pub(crate) struct UnauthenticatedConnections {
    count_max: usize,
    per_source_max: usize,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    /// By number, which is the order of arrival.
    waiting: BTreeMap<u64, UnauthenticatedConnection>,
    next: u64,
}

struct UnauthenticatedConnection {
    source: IpAddr,
    /// Dropping it evicts the connection.
    _stay: oneshot::Sender<()>,
}

/// The slot of one connection, freed on drop.
pub(crate) struct SlotPermit {
    unauthenticated: Arc<UnauthenticatedConnections>,
    number: u64,
    stay: oneshot::Receiver<()>,
}

impl UnauthenticatedConnections {
    pub(crate) fn new(limits: &PeerLimits) -> Arc<Self> {
        Arc::new(Self {
            count_max: limits.strangers,
            per_source_max: limits.strangers_per_source,
            table: Mutex::default(),
        })
    }

    /// Takes a slot. At a limit, evicts the oldest connection of this source or of all sources.
    pub(crate) fn enter(self: &Arc<Self>, address: IpAddr) -> SlotPermit {
        let source = source_of(address);
        let (sender, stay) = oneshot::channel();
        let mut table = lock(&self.table);
        let of_source = table
            .waiting
            .iter()
            .filter(|(_, connection)| connection.source == source);
        let oldest = of_source.clone().next().map(|(number, _)| *number);
        if of_source.count() >= self.per_source_max {
            oldest.and_then(|number| table.waiting.remove(&number));
        } else if table.waiting.len() >= self.count_max {
            table.waiting.pop_first();
        }
        let number = table.next;
        table.next += 1;
        let connection = UnauthenticatedConnection {
            source,
            _stay: sender,
        };
        table.waiting.insert(number, connection);
        SlotPermit {
            unauthenticated: Arc::clone(self),
            number,
            stay,
        }
    }
}

impl SlotPermit {
    /// Resolves when the connection is evicted.
    pub(crate) async fn lost(&mut self) {
        // The sender is never used, only dropped.
        drop((&mut self.stay).await);
    }
}

impl Drop for SlotPermit {
    fn drop(&mut self) {
        lock(&self.unauthenticated.table)
            .waiting
            .remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    fn unauthenticated(count_max: usize, per_source_max: usize) -> Arc<UnauthenticatedConnections> {
        UnauthenticatedConnections::new(&PeerLimits {
            strangers: count_max,
            strangers_per_source: per_source_max,
            ..PeerLimits::default()
        })
    }

    fn lost(slots: &mut [SlotPermit]) -> Vec<bool> {
        slots
            .iter_mut()
            .map(|slot| slot.stay.try_recv() == Err(TryRecvError::Closed))
            .collect()
    }

    #[test]
    fn newcomer_takes_the_place_of_the_oldest() {
        let unauthenticated = unauthenticated(2, 2);
        let mut slots: Vec<_> = (0..3)
            .map(|host| unauthenticated.enter([10, 0, 0, host].into()))
            .collect();
        assert_eq!(lost(&mut slots), [true, false, false]);
        drop(slots.remove(1));
        let mut newcomer = [unauthenticated.enter([10, 0, 0, 9].into())];
        assert_eq!(
            lost(&mut slots),
            [true, false],
            "a free place is taken first"
        );
        assert_eq!(lost(&mut newcomer), [false]);
    }

    #[test]
    fn one_source_cannot_take_all_places() {
        let unauthenticated = unauthenticated(4, 2);
        let greedy = [10, 0, 0, 1].into();
        let mut slots: Vec<_> = [[10, 0, 0, 2].into(), greedy, greedy, greedy, greedy]
            .map(|address| unauthenticated.enter(address))
            .into();
        assert_eq!(lost(&mut slots), [false, true, true, false, false]);
    }
}
