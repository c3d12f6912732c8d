//! Brings this node's counts of subscribers into the log, and removes those of absent nodes (ADR 38).
//!
//! ```text
//! session --add, remove--> SubscriberCounts --report: one update in flight--> log
//! supervise: compares the state's directory with this node and, on the leader, with the members
//! ```
//!
//! Invariant: the log has each subscription that was acknowledged, until
//! it ends. A node that finds its counts removed closes its subscribers.
//! Transcript: `subscriber_counts`.
//! Test: `a_node_whose_counts_were_removed_closes_its_subscribers_and_counts_new_ones`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kelp_admin::lock::lock;
use kelp_raft::PeerBus;
use kelp_redis::Reply;
use kelp_redis::subscribers::{Listed, Tally, Topic, Update};
use kelp_seams::Executor;
use kelp_state::NodeId;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use super::{Replica, features, maintenance};

/// How often the directory is checked, which takes one point read.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The leader removes the counts of a member that misses this many checks in a row. That is twice the
/// time after which a node without a leader closes its subscribers.
const MISSED_CHECKS_MAX: u32 = 10;

/// The pause after an update has failed: a part of an election.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The subscriptions of this node that are to be written to the log.
#[derive(Default)]
pub(crate) struct SubscriberCounts {
    state: Mutex<State>,
    has_work: Notify,
    /// The changes of the tally that the log has.
    logged: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    tally: Tally,
    /// Whether the directory has the counts of this boot, as far as the node knows.
    is_listed: bool,
    /// Whether the applied directory has said otherwise. It may lag, so only the log can decide.
    is_in_doubt: bool,
}

pub(crate) struct SubscriberParts {
    pub(crate) node: NodeId,
    pub(crate) replica: Arc<Replica>,
    pub(crate) bus: Arc<dyn PeerBus>,
    pub(crate) executor: Arc<dyn Executor>,
    pub(crate) counts: Arc<SubscriberCounts>,
}

impl SubscriberCounts {
    pub(crate) fn add(&self, topic: Topic, name: &Bytes) {
        lock(&self.state).tally.add(topic, name);
        self.has_work.notify_one();
    }

    pub(crate) fn remove(&self, topic: Topic, name: &Bytes) {
        lock(&self.state).tally.remove(topic, name);
        self.has_work.notify_one();
    }

    /// Ready when the log has all changes up to this call.
    pub(crate) fn logged(self: &Arc<Self>) -> impl Future<Output = ()> + use<> {
        let (counts, needed) = (Arc::clone(self), lock(&self.state).tally.change_count());
        async move {
            let mut logged = counts.logged.subscribe();
            let reached = logged.wait_for(|logged| *logged >= needed).await;
            drop(reached.expect("`counts` holds the sender"));
        }
    }
}

/// Runs until the node stops. `close_subscribers` is called when the leader has removed the counts.
pub(crate) async fn run(parts: SubscriberParts, close_subscribers: impl Fn() + Sync) {
    tokio::join!(parts.report(&close_subscribers), parts.supervise());
}

impl SubscriberParts {
    async fn report(&self, close_subscribers: &(impl Fn() + Sync)) {
        let counts = &self.counts;
        loop {
            let (update, is_in_doubt) = {
                let mut state = lock(&counts.state);
                let is_in_doubt = std::mem::take(&mut state.is_in_doubt);
                (state.tally.take_update(), is_in_doubt)
            };
            let has_work = is_in_doubt || !update.is_empty();
            if has_work {
                self.send(&update, close_subscribers).await;
            }
            counts.logged.send_replace(update.through());
            if !has_work {
                counts.has_work.notified().await;
            }
        }
    }

    /// Repeats an update until it is executed. The proposer keeps the order of a node's commands, so
    /// a copy with an unknown outcome cannot overwrite a later update.
    async fn send(&self, update: &Update, close_subscribers: &(impl Fn() + Sync)) {
        let state = &self.counts.state;
        loop {
            let command = update.command(self.node.get(), lock(state).is_listed);
            match maintenance::propose(&self.replica, command).await {
                Some(Reply::Integer(0)) => {
                    lock(state).is_listed = false;
                    close_subscribers();
                }
                Some(_) => {
                    lock(state).is_listed |= !update.is_empty();
                    return;
                }
                None => sleep(RETRY_PAUSE).await,
            }
        }
    }

    async fn supervise(&self) {
        let mut missed = BTreeMap::new();
        loop {
            let next_check = self.replica.raft.ticks().next(CHECK_INTERVAL);
            let view = self.replica.raft.state().view();
            let load = move || view.redis(0)?.read(Listed::load);
            if let Some(mut nodes) = maintenance::read(&*self.executor, load).await {
                let own = nodes.iter().position(|own| own.node == self.node.get());
                self.compare(own.map(|at| nodes.remove(at)).is_some());
                nodes.retain(|_| self.replica.leads());
                missed = self.remove_absent(&nodes, &missed).await;
            }
            next_check.await;
        }
    }

    /// The directory may have the counts of an earlier boot, or lack those of this one.
    fn compare(&self, is_listed: bool) {
        let mut state = lock(&self.counts.state);
        if state.is_listed != is_listed {
            state.is_in_doubt = true;
            self.counts.has_work.notify_one();
        }
    }

    /// Takes and returns the checks that nodes have missed, by node and revision of its counts.
    async fn remove_absent(
        &self,
        nodes: &[Listed],
        missed: &BTreeMap<(u16, u64), u32>,
    ) -> BTreeMap<(u16, u64), u32> {
        let checks = nodes.iter().map(|listed| async move {
            let (node, key) = (NodeId::new(listed.node), (listed.node, listed.revision));
            let is_member = self.replica.raft.status().members.contains_key(&node);
            if is_member && features::answers(&self.replica, &*self.bus, node).await {
                return None;
            }
            let count = missed.get(&key).map_or(1, |count| count.saturating_add(1));
            if !is_member || count > MISSED_CHECKS_MAX {
                let reply = maintenance::propose(&self.replica, listed.removal()).await;
                if reply == Some(Reply::Integer(1)) {
                    tracing::info!(peer = %node, "an absent node's subscribers no longer count");
                }
            }
            Some((key, count))
        });
        join_all(checks).await.into_iter().flatten().collect()
    }
}
