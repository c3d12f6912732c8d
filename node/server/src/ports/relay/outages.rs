//! The shards of which no node is ready, with one clock and one probing task for each.
//!
//! Streams to such a shard fail at once. Their commands are sent again until that clock reaches
//! their time limit, so later ones do not wait at all.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kelp_admin::lock::lock;
use kelp_state::GroupId;
use tokio::time::{Instant, sleep, timeout};

use super::destination::Destination;
use super::outbound::SHORT_TIME_MAX;

/// A fraction of an election.
const PROBE_PAUSE: Duration = Duration::from_millis(50);

/// By shard, and by whether only a Redis port is missing there.
#[derive(Default)]
pub(super) struct Outages(Mutex<BTreeMap<(GroupId, bool), Outage>>);

#[derive(Clone)]
pub(super) struct Outage {
    pub(super) since: Instant,
    pub(super) cause: String,
}

impl Outages {
    pub(super) fn of(&self, shard: GroupId, needs_redis: bool) -> Option<Outage> {
        let all = lock(&self.0);
        all.get(&(shard, false))
            .or_else(|| all.get(&(shard, needs_redis)))
            .cloned()
    }

    /// Starts the clock, unless it runs. It stops when a node is ready, or this one stops.
    pub(super) fn begin(&self, destination: Destination, outage: Outage) {
        let (mut all, key) = (lock(&self.0), (destination.shard, destination.needs_redis));
        if all.get(&key).is_some() {
            return;
        }
        all.insert(key, outage);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = destination.outbound.inbound.stopped() => {}
                () = any_ready(&destination) => {}
            }
            lock(&destination.outbound.outages.0).remove(&key);
        });
    }
}

/// Each node is asked at its own pace, so a silent one delays no other.
async fn any_ready(destination: &Destination) {
    loop {
        let mut nodes = FuturesUnordered::new();
        for node in destination.nodes() {
            nodes.push(async move {
                sleep(PROBE_PAUSE).await;
                while !destination.is_ready(node, SHORT_TIME_MAX).await {
                    sleep(PROBE_PAUSE).await;
                }
            });
        }
        // The members may have changed by then.
        match timeout(SHORT_TIME_MAX, nodes.next()).await {
            Ok(Some(())) => return,
            Ok(None) => sleep(PROBE_PAUSE).await,
            Err(_) => {}
        }
    }
}
