//! The connections of this node, as other tasks see them: their details and their inboxes.

mod filter;
mod listing;
mod shared_message;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use kelp_admin::lock::lock;
use kelp_redis::Reply;
use kelp_seams::Monotonic;
use kelp_state::Revision;
use kelp_wire::RespVersion;
use tokio::sync::{Notify, oneshot};

use crate::observe::MemoryMetrics;
use crate::ports::connections::SMALL_REPLY_BYTES;
use crate::ports::connections::mailbox::{Completion, Mailbox};
use crate::ports::failure::Failure;
use crate::ports::redis_port::copies::WrittenShards;
pub(crate) use filter::Filter;
pub(crate) use shared_message::SharedMessage;

/// A client with this many bytes of unsent messages is closed, as in Redis.
const INBOX_BYTES_MAX: usize = 32 << 20;
/// While all inboxes together hold more than their share, this is the limit of each.
const CROWDED_BYTES_MAX: usize = 256 << 10;
/// The memory of a queued message besides its content.
const MESSAGE_OVERHEAD_BYTES: usize = 64;
/// The capacity that an empty inbox keeps, because no limit counts it: about 2 KiB.
const INBOX_COUNT_KEPT: usize = 32;

#[derive(Default)]
pub(crate) struct Clients {
    by_id: Mutex<BTreeMap<u64, Arc<Client>>>,
    pub(crate) memory: Arc<MemoryMetrics>,
    pub(crate) monitor_count: AtomicUsize,
}

pub(crate) struct Client {
    pub(crate) id: u64,
    pub(crate) address: SocketAddr,
    pub(crate) listener: SocketAddr,
    /// Whether that is the cluster-mode port.
    pub(crate) is_cluster: bool,
    pub(crate) written: WrittenShards,
    /// On the cluster-mode port: the number of the division of the slots that it surely knows.
    pub(crate) division: AtomicU64,
    since: Monotonic,
    mailbox: Arc<Mailbox>,
    is_killed: AtomicBool,
    is_quitting: AtomicBool,
    has_left: AtomicBool,
    leaving: Notify,
    details: Mutex<Details>,
    /// The messages with their sizes, and the sum of those.
    inbox: Mutex<(VecDeque<(Delivery, usize)>, usize)>,
    memory: Arc<MemoryMetrics>,
}

/// The two ends of a connection.
#[derive(Clone, Copy)]
pub(crate) struct Addresses {
    pub(crate) client: SocketAddr,
    pub(crate) listener: SocketAddr,
    pub(crate) is_cluster: bool,
}

/// What CLIENT LIST shows.
#[derive(Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a letter in the listing"
)]
pub(crate) struct Details {
    pub(crate) name: String,
    /// Empty before a login.
    pub(crate) user: String,
    pub(crate) library: String,
    pub(crate) library_version: String,
    pub(crate) database: u8,
    pub(crate) version: RespVersion,
    pub(crate) last_command: Option<(&'static str, Monotonic)>,
    /// Channels, patterns and shard channels.
    pub(crate) subscriptions: [usize; 3],
    pub(crate) watched: usize,
    pub(crate) queued: Option<usize>,
    /// Set while it tracks keys; 0 if it receives the invalidations itself.
    pub(crate) redirect: Option<u64>,
    /// Whether no other client may redirect its invalidations to this one.
    pub(crate) refuses_redirects: bool,
    pub(crate) is_blocked: bool,
    pub(crate) is_monitor: bool,
    pub(crate) no_evict: bool,
    pub(crate) no_touch: bool,
    /// Set by CLIENT CAPA. Any node serves writes, so none redirects the client.
    pub(crate) follows_redirects: bool,
    /// Ends its blocking command.
    pub(crate) interrupt: Option<oneshot::Sender<Interrupt>>,
}

/// How a blocking command ends early. Dropping the sender closes the connection instead.
pub(crate) enum Interrupt {
    Timeout,
    Error,
    /// Its user is gone, or has lost the right.
    Refused(Failure),
}

impl Interrupt {
    /// The error of the command, unless it only ends as at its timeout.
    pub(crate) fn into_result(self) -> Result<(), Failure> {
        match self {
            Self::Timeout => Ok(()),
            Self::Error => Err(Failure::of("UNBLOCKED client unblocked via CLIENT UNBLOCK")),
            Self::Refused(error) => Err(error),
        }
    }
}

/// Output that answers no command.
pub(crate) enum Delivery {
    Message(Arc<SharedMessage>),
    /// These tracked keys, or all, have changed at this revision.
    Invalidation(Option<Vec<Bytes>>, Revision),
    /// This key has changed at this revision, and is still tracked.
    Change(Bytes, Revision),
    /// The keys of an invalidation that another connection has redirected, and its id.
    Redirected(Reply, u64),
}

impl Delivery {
    /// The part of its `bytes` that is not shared with other inboxes.
    fn own_bytes(&self, bytes: usize) -> usize {
        match self {
            Self::Message(_) => MESSAGE_OVERHEAD_BYTES,
            _ => bytes,
        }
    }
}

impl Details {
    pub(crate) fn is_subscriber(&self) -> bool {
        self.subscriptions != [0; 3]
    }

    fn flags(&self) -> String {
        let flags = [
            ('O', self.is_monitor),
            ('P', self.is_subscriber()),
            ('x', self.queued.is_some()),
            ('b', self.is_blocked),
            ('t', self.redirect.is_some()),
            ('e', self.no_evict),
            ('T', self.no_touch),
        ];
        let flags: String = flags
            .into_iter()
            .filter_map(|(letter, is_set)| is_set.then_some(letter))
            .collect();
        if flags.is_empty() { "N".into() } else { flags }
    }

    fn capabilities(&self) -> &'static str {
        if self.follows_redirects { "r" } else { "" }
    }
}

impl Clients {
    pub(crate) fn add(
        &self,
        id: u64,
        addresses: Addresses,
        since: Monotonic,
        mailbox: Arc<Mailbox>,
    ) -> Arc<Client> {
        let client = Arc::new(Client {
            id,
            address: addresses.client,
            listener: addresses.listener,
            is_cluster: addresses.is_cluster,
            written: WrittenShards::default(),
            division: AtomicU64::new(0),
            since,
            mailbox,
            is_killed: AtomicBool::new(false),
            is_quitting: AtomicBool::new(false),
            has_left: AtomicBool::new(false),
            leaving: Notify::new(),
            details: Mutex::default(),
            inbox: Mutex::default(),
            memory: Arc::clone(&self.memory),
        });
        lock(&self.by_id).insert(id, Arc::clone(&client));
        client
    }

    pub(crate) fn remove(&self, id: u64) {
        lock(&self.by_id).remove(&id);
    }

    pub(crate) fn get(&self, id: u64) -> Option<Arc<Client>> {
        lock(&self.by_id)
            .get(&id)
            .filter(|client| !client.is_killed())
            .cloned()
    }

    pub(crate) fn select(&self, matches: impl Fn(&Client, &Details) -> bool) -> Vec<Arc<Client>> {
        let all = lock(&self.by_id);
        all.values()
            .filter(|client| !client.is_killed() && matches(client, &client.details()))
            .cloned()
            .collect()
    }

    pub(crate) fn kill_where(&self, matches: impl Fn(&Client, &Details) -> bool) -> usize {
        let selected = self.select(matches);
        for client in &selected {
            client.kill();
        }
        selected.len()
    }
}

impl Client {
    pub(crate) fn details(&self) -> MutexGuard<'_, Details> {
        lock(&self.details)
    }

    pub(crate) fn wake(&self) {
        self.mailbox.post(Completion::Wake);
    }

    /// Ends the input. The connection closes after its pending replies.
    pub(crate) fn quit(&self) {
        self.is_quitting.store(true, Ordering::Release);
    }

    #[inline]
    pub(crate) fn is_quitting(&self) -> bool {
        self.is_quitting.load(Ordering::Acquire)
    }

    /// Closes the connection now.
    pub(crate) fn kill(&self) {
        self.quit();
        self.is_killed.store(true, Ordering::Release);
        self.wake();
    }

    pub(crate) fn is_killed(&self) -> bool {
        self.is_killed.load(Ordering::Acquire)
    }

    /// Records that no further reply reaches the client.
    pub(crate) fn leave(&self) {
        self.has_left.store(true, Ordering::SeqCst);
        self.leaving.notify_waiters();
    }

    pub(crate) fn has_left(&self) -> bool {
        self.has_left.load(Ordering::SeqCst)
    }

    /// Resolves after [`Client::leave`].
    pub(crate) async fn left(&self) {
        let leaving = self.leaving.notified();
        if !self.has_left() {
            leaving.await;
        }
    }

    /// Queues a message, or closes a client that reads too slowly.
    pub(crate) fn deliver(&self, delivery: Delivery) {
        let bytes = MESSAGE_OVERHEAD_BYTES
            + match &delivery {
                Delivery::Message(reply) => reply.bytes(),
                Delivery::Redirected(reply, _) => reply.bytes(),
                Delivery::Change(key, _) => key.len(),
                Delivery::Invalidation(keys, _) => keys
                    .iter()
                    .flatten()
                    .map(|key| size_of::<Bytes>() + key.len())
                    .sum(),
            };
        let (queue, queued_bytes) = &mut *lock(&self.inbox);
        if self.is_killed() {
            return;
        }
        let used = self.memory.subscribers.load(Ordering::Relaxed);
        let share = self.memory.plan.subscribers;
        let is_new = !matches!(&delivery, Delivery::Message(message) if message.is_counted());
        let is_over = if used <= share {
            *queued_bytes > INBOX_BYTES_MAX
        } else if used <= 2 * share {
            *queued_bytes > CROWDED_BYTES_MAX
        } else {
            // Many clients are behind, each by little.
            *queued_bytes + usize::from(is_new) * bytes > SMALL_REPLY_BYTES
        };
        if is_over {
            self.memory.count_closed();
            return self.kill_as_slow();
        }
        *queued_bytes += bytes;
        if let Delivery::Message(message) = &delivery {
            message.count(&self.memory);
        }
        let own = delivery.own_bytes(bytes);
        self.memory.subscribers.fetch_add(own, Ordering::Relaxed);
        queue.push_back((delivery, bytes));
        if queue.len() == 1 {
            self.wake();
        }
    }

    pub(crate) fn kill_as_slow(&self) {
        tracing::warn!(address = %self.address, "closing a Redis client that reads its messages too slowly");
        self.kill();
    }

    pub(crate) fn inbox_bytes(&self) -> usize {
        lock(&self.inbox).1
    }

    /// The size of the next message; 0 if there is none.
    pub(crate) fn next_delivery_bytes(&self) -> usize {
        lock(&self.inbox).0.front().map_or(0, |(_, bytes)| *bytes)
    }

    pub(crate) fn next_delivery(&self) -> Option<Delivery> {
        let (queue, queued_bytes) = &mut *lock(&self.inbox);
        let (delivery, bytes) = queue.pop_front()?;
        if queue.is_empty() {
            queue.shrink_to(INBOX_COUNT_KEPT);
        }
        *queued_bytes -= bytes;
        let own = delivery.own_bytes(bytes);
        self.memory.subscribers.fetch_sub(own, Ordering::Relaxed);
        Some(delivery)
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        while self.next_delivery().is_some() {}
    }
}
