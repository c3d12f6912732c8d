//! Answers as Redis Sentinel does, so that a client with Sentinel settings finds a node (ADR 56).
//!
//! Every node takes writes, so the "master" is only a recommendation, and no read or write depends
//! on it. The nodes exchange reports about themselves, and `choice` picks one node from them.
//! Nothing is sent before a client's first SENTINEL command to some node, unless a node has the
//! Sentinel port. That port and the ordinary one both name an ordinary port as the master.
//!
//! With shards, all nodes name one of shard 0, which has the databases besides 0. While that is
//! down, they name one of the lowest shard that is not.

mod choice;
pub(crate) mod commands;
mod events;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::join;
use kelp_admin::lock::lock;
use kelp_redis::Reply;
use kelp_seams::Monotonic;
use kelp_state::shard::FIRST_SHARD;
use kelp_state::{GroupId, NodeId};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};

use crate::ports::redis_port::node::clients::Client;
use crate::ports::redis_port::peers::call_node;
use crate::ports::redis_port::subscriptions::{MATCH_STEPS_MAX, Subscriptions};
use crate::ports::redis_port::{Endpoint, RedisContext, shard_health};
use crate::replica::leadership::LeaderLocation;
use crate::replica::shard::shard_nodes;
use choice::{Health, Report, View};
use commands::quorum;
use events::Switch;

pub(crate) use commands::NO_MASTER;
pub(crate) use commands::check_master_name;
pub(crate) use events::{check_rights, event_refusal};
pub(crate) use kelp_redis::event_channels::{EVENT_CHANNELS, is_event_channel};

/// The interval of the reports. A dead node is noticed within it, if no client asks earlier.
const PERIOD: Duration = Duration::from_millis(200);

/// The least pause between two rounds of reports, however many clients ask.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// A node keeps its health through a fault of this length, which an election does not exceed.
const GRACE: Duration = Duration::from_millis(750);

pub(crate) struct Sentinel {
    /// The listen address of this node's Sentinel port, and what it announces.
    pub(crate) port: OnceLock<(SocketAddr, Endpoint)>,
    /// The subscribers on that port. Only events are delivered to them.
    pub(crate) subscriptions: Mutex<Subscriptions>,
    view: Mutex<View>,
    /// The names that clients have asked for, newest last.
    asked_names: Mutex<Vec<String>>,
    /// The clients that have asked and got no address, by id. Jedis then subscribes, and only waits.
    unanswered: Mutex<BTreeMap<u64, Weak<Client>>>,
    /// Asks for a round of reports now. The first notification starts them.
    wanted: Notify,
    /// Changes when a report has arrived, or this node has checked itself.
    updates: watch::Sender<()>,
}

impl Sentinel {
    pub(crate) fn new(node: NodeId) -> Self {
        Self {
            port: OnceLock::new(),
            subscriptions: Mutex::default(),
            view: Mutex::new(View::new(node)),
            asked_names: Mutex::default(),
            unanswered: Mutex::default(),
            wanted: Notify::new(),
            updates: watch::Sender::new(()),
        }
    }

    /// Takes a peer's report and returns this node's; `None` if it is malformed.
    pub(crate) fn exchange(&self, peer: NodeId, report: &Reply, now: Monotonic) -> Option<Reply> {
        let mut view = lock(&self.view);
        if view.hear(peer, Report::decode(report)?, now) {
            self.wanted.notify_one();
        }
        Some(view.report().encode())
    }

    /// This node's part of SENTINEL SENTINELS, for a peer: its Sentinel port, or null.
    pub(crate) fn own_endpoint(&self) -> Reply {
        Endpoint::to_reply(self.port.get().map(|(_, endpoint)| endpoint))
    }

    /// Notes whether a client's question has got an address.
    fn note_answer(&self, client: &Arc<Client>, has_address: bool) {
        let mut unanswered = lock(&self.unanswered);
        if has_address {
            unanswered.remove(&client.id);
        } else {
            unanswered.insert(client.id, Arc::downgrade(client));
        }
    }

    /// Whether a client without an address waits for the event that `can_tell` allows now. Such
    /// clients are forgotten, as are those that have left.
    fn take_listeners(&self, can_tell: bool) -> bool {
        let mut is_awaited = false;
        lock(&self.unanswered).retain(|_, client| {
            client.upgrade().is_some_and(|client| {
                let is_told = can_tell && client.details().is_subscriber();
                is_awaited |= is_told;
                !is_told
            })
        });
        is_awaited
    }

    /// Whether this node has no leader or stops, so that clients should ask another.
    pub(crate) fn is_down(&self) -> bool {
        lock(&self.view).is_down()
    }
}

/// Exchanges reports until the port closes. `endpoint` is that of the ordinary port.
pub(crate) async fn run(
    context: Arc<RedisContext>,
    endpoint: Option<Endpoint>,
    stop: watch::Receiver<bool>,
) {
    let sentinel = &context.registry().sentinel;
    // Some clients subscribe at a Sentinel that they never ask.
    if sentinel.port.get().is_none() {
        sentinel.wanted.notified().await;
    }
    let mut monitor = Monitor {
        context: &context,
        endpoint,
        ready_at: None,
        named: None,
        was_named: false,
    };
    let (mut calls, mut called) = (JoinSet::new(), BTreeSet::new());
    let mut leadership = context.replica().leadership.changes();
    let mut ticks = interval(PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let is_round = tokio::select! {
            biased;
            Some(Ok(node)) = calls.join_next() => !called.remove(&node),
            _ = ticks.tick() => true,
            () = sentinel.wanted.notified() => true,
            Ok(()) = leadership.changed() => true,
        };
        let is_stopping = *stop.borrow();
        if monitor.check(is_stopping) || is_round {
            let shard = lock(&sentinel.view).shard();
            for node in shard_nodes(&context.replica().raft, shard) {
                if node != context.node() && called.insert(node) {
                    calls.spawn(call(Arc::clone(&context), node));
                }
            }
            sleep(PAUSE_MIN).await;
        }
    }
}

/// The shard of which a node is named, and the nodes of all others.
fn lowest_live_shard(context: &RedisContext) -> (GroupId, Vec<NodeId>) {
    let Some(state) = context.replica().raft.shard_state() else {
        return (FIRST_SHARD, Vec::new());
    };
    // A node without a leader names none anyway.
    let is_live = |shard: &GroupId| {
        *shard == state.own
            || shard_health::Health::of(context, *shard) != shard_health::Health::Down
    };
    let lowest = state
        .map
        .shards
        .keys()
        .copied()
        .find(is_live)
        .unwrap_or(FIRST_SHARD);
    let others = state.map.nodes().filter(|(shard, ..)| *shard != lowest);
    (lowest, others.map(|(_, node, _)| node).collect())
}

async fn call(context: Arc<RedisContext>, node: NodeId) -> NodeId {
    let view = &context.registry().sentinel.view;
    let report = lock(view).report();
    let body = Reply::Array(vec![Reply::simple("sentinel"), report.encode()]);
    let asked = context.port.clock.monotonic();
    let answer = call_node(&context, node, &body);
    let (answer, port) = join(answer, ask_for_port(&context, node)).await;
    let now = context.port.clock.monotonic();
    if let Some(port) = port {
        lock(view).hear_sentinel_port(node, Endpoint::from_reply(&port).ok().flatten());
    }
    match answer.and_then(|answer| Report::decode(&answer)) {
        Some(report) => lock(view).hear_answer(node, report, asked, now),
        None => lock(view).miss(node, now),
    }
    node
}

/// Asks a peer for its Sentinel port, if this node has one on which to list it.
///
/// This is no part of the report, because release 0.4.0 refuses a longer one.
async fn ask_for_port(context: &RedisContext, node: NodeId) -> Option<Reply> {
    context.registry().sentinel.port.get()?;
    let command = Reply::bulks(["sentinel", "sentinels", "any"].map(Into::into));
    let body = Reply::Array(vec![Reply::simple("ask"), Reply::Integer(0), command]);
    call_node(context, node, &body).await
}

/// Keeps this node's report current, and acts on a change of the chosen node.
struct Monitor<'a> {
    context: &'a RedisContext,
    endpoint: Option<Endpoint>,
    /// When this node was last ready.
    ready_at: Option<Monotonic>,
    /// The node that clients were last sent to.
    named: Option<(NodeId, Endpoint)>,
    /// Whether that has ever been this node. Its clients stay after a switch, since it serves them.
    was_named: bool,
}

impl Monitor<'_> {
    /// Returns whether this node's report has changed.
    fn check(&mut self, is_stopping: bool) -> bool {
        let context = self.context;
        let (sentinel, now) = (&context.registry().sentinel, context.port.clock.monotonic());
        let members = context.replica().raft.status().members;
        let (shard, outsiders) = lowest_live_shard(context);
        let candidates = shard_nodes(&context.replica().raft, shard);
        let own = self
            .endpoint
            .clone()
            .filter(|_| candidates.contains(&context.node()));
        let own = own.map(|own| own.reaching(members.get(&context.node())));
        let is_isolated = context.replica().leadership.leaderless_for() > GRACE;
        let health = self.health(is_stopping || is_isolated, now);
        let leader = context
            .replica()
            .leadership
            .route()
            .map(|route| match route {
                LeaderLocation::Here => context.node(),
                LeaderLocation::Peer(leader) => leader,
            });
        let mut view = lock(&sentinel.view);
        let before = view.report();
        view.choose_in(shard, outsiders);
        view.update(own, health, &candidates);
        view.decide(leader, now);
        let (after, named) = (view.report(), view.named(now));
        drop(view);
        sentinel.updates.send_replace(());
        self.was_named |= matches!(self.named, Some((node, _)) if node == context.node());
        if self.was_named && is_isolated && before.health != Health::Down {
            // As Sentinel does with a former master. Most clients ask again only when they connect.
            let count = context.registry().clients.kill_where(|_, _| true);
            tracing::warn!(
                count,
                "closing Redis clients, so that they ask for another node"
            );
        }
        let is_awaited = sentinel.take_listeners(named.is_some());
        if let Some((node, new)) = named {
            let old = self.named.replace((node, new.clone()));
            let old = old.as_ref().map_or(&new, |(_, old)| old);
            if *old != new {
                tracing::info!(%node, "sentinel names another node");
            }
            if is_awaited || *old != new {
                self.publish_switch(old, &new);
            }
        }
        before != after
    }

    fn health(&mut self, is_down: bool, now: Monotonic) -> Health {
        if self.context.outage.can_serve() {
            self.ready_at = Some(now);
        }
        match self.ready_at {
            _ if is_down => Health::Down,
            Some(at) if now <= at + GRACE => Health::Ready,
            _ => Health::Behind,
        }
    }

    /// Only to this node's subscribers: each node reports a change once, as each sentinel does.
    /// The view already has the new choice, so a client that asks after an event never gets `old`.
    fn publish_switch(&self, old: &Endpoint, new: &Endpoint) {
        let registry = self.context.registry();
        let mut names = BTreeSet::from_iter(lock(&registry.sentinel.asked_names).clone());
        names.extend(self.context.master_names.iter().cloned());
        // Clients would take the further words of a name, which any user may choose, for addresses.
        names.retain(|name| !name.contains(char::is_whitespace));
        let quorum = quorum(self.context);
        let (switch, now) = (Switch { old, new, quorum }, registry.clock.monotonic());
        for subscriptions in [&registry.sentinel.subscriptions, &registry.subscriptions] {
            for name in &names {
                let mut steps = MATCH_STEPS_MAX;
                for event in switch.events(name, now) {
                    lock(subscriptions).deliver_trusted(&event, &mut steps);
                }
            }
        }
    }
}

impl Drop for Monitor<'_> {
    /// The node still answers its peers after its port has closed.
    fn drop(&mut self) {
        let view = &self.context.registry().sentinel.view;
        lock(view).update(None, Health::Down, &[]);
    }
}
