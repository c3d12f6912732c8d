//! The state of this node's Redis clients that the applier and other nodes act on.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use kelp_admin::lock::lock;
use kelp_raft::ChangeListener;
use kelp_redis::arguments::{integer, is};
use kelp_redis::command::Command;
use kelp_redis::route::{AllNodesCommand, DirectCommand, NodeCommand, Route, SentinelCommand};
use kelp_redis::subscribers::Topic;
use kelp_redis::{Event, Reply};
use kelp_seams::{Clock, Monotonic};
use kelp_state::shard::PublishCount;
use kelp_state::{Boot, Change, NodeId};
use tokio::sync::{Notify, watch};

use super::RedisContext;
use super::blocking::WaitQueues;
use super::cursors::Cursors;
use super::node::clients::Clients;
use super::node::cluster::Topology;
use super::node::sentinel::Sentinel;
use super::publish::{Received, publish_to_other_shards};
use super::samples::Samples;
use super::shard_health::ShardHealth;
use super::subscriptions::{MATCH_STEPS_MAX, Message, Subscriptions};
use super::tracking::TrackingTable;
use super::watches::Watches;
use crate::observe::MemoryMetrics;
use crate::ports::failure::{Failure, Result};
use crate::replica::eviction::Usage;
use crate::replica::subscribers::{self, SubscriberCounts, SubscriberParts};

/// Without a leader for this many seconds, a node closes the clients that wait for messages, so that
/// they move to another node. An election takes under a second.
const ISOLATED_SECONDS_MAX: u32 = 5;

/// Longer pauses and blocking timeouts are cut to ten years, which no timer overflows.
pub(super) const WAIT_MAX: Duration = Duration::from_hours(87_600);

/// Lock order: `received`, then one of the other tables, then a client's own locks.
pub(crate) struct Registry {
    pub(crate) cursors: Cursors,
    pub(super) boot: Boot,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) clients: Clients,
    pub(super) subscriptions: Mutex<Subscriptions>,
    pub(crate) subscriber_counts: Arc<SubscriberCounts>,
    pub(super) received: Mutex<Received>,
    /// Notified when messages of another shard are missing.
    pub(super) has_gap: Notify,
    /// The applied count of this shard; `None` until it is read.
    pub(super) published: Mutex<Option<PublishCount>>,
    pub(super) shard_health: ShardHealth,
    pub(super) tracking: Mutex<TrackingTable>,
    pub(super) watches: Mutex<Watches>,
    pub(super) waiting: WaitQueues,
    /// Locked by the timer that wakes the waiters of held keys.
    pub(super) hold_timer: Arc<tokio::sync::Mutex<()>>,
    /// Locked by the RESTORE that runs in steps.
    pub(super) restoring: tokio::sync::Mutex<()>,
    pub(crate) usage: Arc<Usage>,
    pub(super) samples: Samples,
    pub(super) topology: Topology,
    pub(super) sentinel: Sentinel,
    /// Set when the port opens.
    pub(super) port: OnceLock<Weak<RedisContext>>,
    /// Until when reads and writes are paused.
    pause: watch::Sender<[Monotonic; 2]>,
    may_be_paused: AtomicBool,
}

impl Registry {
    pub(crate) fn new(node: NodeId, boot: Boot, clock: Arc<dyn Clock>) -> Self {
        Self {
            cursors: Cursors::new(node, boot),
            boot,
            clock,
            clients: Clients::default(),
            subscriptions: Mutex::default(),
            subscriber_counts: Arc::default(),
            received: Mutex::default(),
            has_gap: Notify::new(),
            published: Mutex::default(),
            shard_health: ShardHealth::default(),
            tracking: Mutex::default(),
            watches: Mutex::default(),
            waiting: WaitQueues::default(),
            hold_timer: Arc::default(),
            restoring: tokio::sync::Mutex::default(),
            usage: Arc::default(),
            samples: Samples::default(),
            topology: Topology::default(),
            sentinel: Sentinel::new(node),
            port: OnceLock::new(),
            pause: watch::Sender::new([Monotonic::from_nanos(0); 2]),
            may_be_paused: AtomicBool::new(false),
        }
    }

    /// Takes the limits of inboxes and tracked keys from `memory`, and counts their use there.
    pub(crate) fn with_memory(mut self, memory: &Arc<MemoryMetrics>) -> Arc<Self> {
        self.clients.memory = Arc::clone(memory);
        lock(&self.tracking).memory = Arc::clone(memory);
        Arc::new(self)
    }

    /// This node's part of a command that concerns all nodes. `sender` is a client id.
    pub(super) fn answer(&self, sender: u64, arguments: &[Bytes]) -> Result<Reply> {
        let rest = arguments.get(2..).unwrap_or_default();
        let command = match Command::resolve(arguments)?.route {
            Route::Node(NodeCommand::AllNodes(command)) => command,
            Route::Direct(DirectCommand::ObjectFrequency) => return self.use_count(&rest[0]),
            Route::Node(NodeCommand::Sentinel(SentinelCommand::Sentinels)) => {
                return Ok(self.sentinel.own_endpoint());
            }
            // A newer node may ask about more commands.
            _ => return Err(Failure::SYNTAX),
        };
        match command {
            AllNodesCommand::ClientList => self.clients.list(sender, rest, self.clock.monotonic()),
            AllNodesCommand::ClientKill => self.clients.kill(sender, rest, self.clock.monotonic()),
            AllNodesCommand::ClientUnblock => self.clients.unblock(rest),
            AllNodesCommand::ClientPause => self.pause(rest),
            AllNodesCommand::ClientUnpause => {
                self.pause.send_replace([Monotonic::from_nanos(0); 2]);
                Ok(Reply::ok())
            }
            AllNodesCommand::Channels(topic) => {
                lock(&self.subscriptions).names(topic, rest.first())
            }
            AllNodesCommand::PatternCount => lock(&self.subscriptions).names(Topic::Pattern, None),
            AllNodesCommand::SubscriberCounts(topic) => {
                Ok(lock(&self.subscriptions).subscriber_counts(topic, rest))
            }
        }
    }

    /// How much longer a read or a write must wait.
    #[inline]
    pub(super) fn pause_left(&self, is_write: bool) -> Option<Duration> {
        if !self.may_be_paused.load(Ordering::Acquire) {
            return None;
        }
        let (until, now) = (self.pause.borrow(), self.clock.monotonic());
        self.may_be_paused.store(until[1] > now, Ordering::Release);
        Some(until[usize::from(is_write)].saturating_duration_since(now))
            .filter(|left| !left.is_zero())
    }

    pub(super) async fn pause_ended(&self, is_write: bool) {
        let mut changes = self.pause.subscribe();
        while let Some(left) = self.pause_left(is_write) {
            let _changed_or_over = tokio::time::timeout(left, changes.changed()).await;
        }
    }

    /// Closes the subscribers, because they may miss messages.
    pub(super) fn close_subscribers(&self, reason: &str) {
        let count = self
            .clients
            .kill_where(|_, details| details.is_subscriber());
        if count > 0 {
            tracing::warn!(
                count,
                reason,
                "closing Redis subscribers, which may miss messages"
            );
        }
    }

    /// Keeps the replicated counts of subscribers right, until the node stops.
    pub(crate) fn count_subscribers(
        self: &Arc<Self>,
        parts: SubscriberParts,
    ) -> impl Future<Output = ()> + use<> {
        let registry = Arc::clone(self);
        subscribers::run(parts, move || {
            registry.close_subscribers("the leader could not reach this node");
        })
    }

    fn pause(&self, arguments: &[Bytes]) -> Result<Reply> {
        let first = match &arguments[1..] {
            [] => 0,
            [mode] if is(mode, "all") => 0,
            [mode] if is(mode, "write") => 1,
            _ => return Err(Failure::of("ERR CLIENT PAUSE mode must be WRITE or ALL")),
        };
        let millis = integer(&arguments[0])
            .map_err(|_| Failure::of("ERR timeout is not an integer or out of range"))?;
        let millis = u64::try_from(millis).map_err(|_| Failure::of("ERR timeout is negative"))?;
        let end = self.clock.monotonic() + WAIT_MAX.min(Duration::from_millis(millis));
        self.pause.send_modify(|until| {
            for until in &mut until[first..] {
                *until = end.max(*until);
            }
            self.may_be_paused.store(true, Ordering::Release);
        });
        Ok(Reply::ok())
    }
}

impl ChangeListener for Registry {
    fn applied(&self, changes: &[Change], events: &[Event]) {
        let mut steps = MATCH_STEPS_MAX;
        for event in events {
            match event.clone() {
                Event::Message {
                    channel,
                    payload,
                    is_sharded,
                } => {
                    let message = Message {
                        channel,
                        payload,
                        is_sharded,
                        sent: self.clock.monotonic(),
                    };
                    lock(&self.subscriptions).deliver_within(&message, &mut steps);
                }
                Event::Flushed { .. } => {
                    lock(&self.tracking).invalidate_all();
                    self.waiting.wake_all();
                }
                Event::Changed { .. } | Event::Configured(_) | Event::Evicted { .. } => {}
            }
        }
        lock(&self.watches).changed(changes);
        lock(&self.tracking).changed(changes);
        self.waiting.changed(changes);
    }

    fn proposed(&self, events: &[Event]) {
        if let Some(port) = self.port.get().and_then(Weak::upgrade) {
            publish_to_other_shards(&port, events, None);
        }
    }

    fn counted(&self, count: PublishCount, events: &[Event], is_proposed: bool) {
        *lock(&self.published) = Some(count);
        if is_proposed && let Some(port) = self.port.get().and_then(Weak::upgrade) {
            publish_to_other_shards(&port, events, Some(count));
        }
    }

    fn skipped(&self) {
        *lock(&self.published) = None;
        lock(&self.watches).change_all();
        lock(&self.tracking).invalidate_all();
        self.waiting.wake_all();
        self.close_subscribers("a snapshot was installed");
    }

    fn has_waiters(&self) -> bool {
        self.waiting.has_any()
            || lock(&self.subscriptions).counts() != [0; 3]
            || lock(&self.tracking).has_clients()
    }
}

/// Closes subscribed, tracking and blocked clients while this node has no leader, or its apply is
/// stuck: nothing would wake them. So are cluster clients: one that knows no other node returns to
/// its first addresses only when its last connection has closed.
pub(super) async fn close_when_isolated(context: Arc<RedisContext>) {
    let mut seconds = 0;
    loop {
        tokio::time::sleep(Duration::from_secs(1)).await;
        seconds = if context.replica().leadership.route().is_none() {
            seconds + 1
        } else {
            0
        };
        let is_isolated = seconds >= ISOLATED_SECONDS_MAX;
        if is_isolated || context.replica().is_stuck() {
            context.registry().close_subscribers(if is_isolated {
                "this node has no leader"
            } else {
                "this node applies no committed entries"
            });
            context.registry().clients.kill_where(|client, details| {
                client.is_cluster || details.redirect.is_some() || details.is_blocked
            });
        }
    }
}
