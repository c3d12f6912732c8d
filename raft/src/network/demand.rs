//! What the clients of each follower need from its leader without delay.
//!
//! A follower that asks for a read index needs each entry at once. If the request has waiters, it also
//! needs each commit notice, and a far follower each sync notice. A lost or late request only delays a message by some milliseconds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use futures_util::task::AtomicWaker;
use kelp_state::NodeId;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::base::lock::Lock;
use crate::base::type_config::LogId;
use crate::reads::read_index::RENEWAL_INTERVAL;
use crate::rpc::message::Notices;

/// How long a demand lasts.
const DEMAND_TIME: Duration = RENEWAL_INTERVAL.saturating_mul(2);

/// The demand of each follower that this node has led.
#[derive(Default)]
pub(crate) struct Demands {
    followers: Lock<BTreeMap<NodeId, Arc<Demand>>>,
    /// Wakes the task that sends sync notices.
    pub(super) syncs_demanded: Notify,
}

impl Demands {
    pub(super) fn of(&self, follower: NodeId) -> Arc<Demand> {
        Arc::clone(self.followers.lock().entry(follower).or_default())
    }

    /// Notes a request of `follower` for a read index.
    pub(crate) fn note(&self, follower: NodeId, notices: Notices) {
        let demand = self.of(follower);
        demand.demand_entries();
        if notices != Notices::None {
            demand.demand_notices();
        }
        if notices == Notices::CommitsAndSyncs {
            *demand.syncs_until.lock() = Some(Instant::now() + DEMAND_TIME);
            self.syncs_demanded.notify_one();
        }
    }

    /// The followers that need sync notices.
    pub(super) fn of_syncs(&self) -> Vec<(NodeId, Arc<Demand>)> {
        let (followers, now) = (self.followers.lock(), Some(Instant::now()));
        let lasting = followers
            .iter()
            .filter(|(_, own)| now < *own.syncs_until.lock());
        lasting
            .map(|(node, own)| (*node, Arc::clone(own)))
            .collect()
    }
}

/// The demand of one follower.
#[derive(Default)]
pub(crate) struct Demand {
    entries_until: Lock<Option<Instant>>,
    notices_until: Lock<Option<Instant>>,
    syncs_until: Lock<Option<Instant>>,
    /// The entry of its last sync notice.
    pub(super) announced: Lock<Option<LogId>>,
    /// Wakes the stream that holds a request back.
    holder: AtomicWaker,
}

impl Demand {
    /// Releases withheld entries, and lets the following ones pass for a while.
    pub(crate) fn demand_entries(&self) {
        let now = Instant::now();
        let until = self.entries_until.lock().replace(now + DEMAND_TIME);
        if until.is_none_or(|until| until <= now) {
            self.holder.wake();
        }
    }

    /// Releases the held notice, and lets the following ones pass for a while.
    pub(crate) fn demand_notices(&self) {
        *self.notices_until.lock() = Some(Instant::now() + DEMAND_TIME);
        self.holder.wake();
    }

    /// Whether entries must pass at once. If not, `waker` is woken when that changes.
    pub(super) fn needs_entries(&self, now: Instant, waker: &Waker) -> bool {
        self.holder.register(waker);
        self.entries_until.lock().is_some_and(|until| now < until)
    }

    /// Whether notices must pass at once. If not, `waker` is woken when that changes.
    pub(super) fn needs_notices(&self, now: Instant, waker: &Waker) -> bool {
        self.holder.register(waker);
        self.notices_until.lock().is_some_and(|until| now < until)
    }
}
