//! The address book: each peer's address, connections and traffic, for both sides of the links.
//!
//! Counters are atomics, read by status reports and metrics. Raft's safety does not depend on them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_raft::PeerClass;
use kelp_seams::{Clock, Monotonic};
use kelp_state::NodeId;
use kelp_wire::HeartbeatKeyId;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::addresses::PeerAddresses;
use super::dial::{Lookups, PeerStream};
use crate::security::link_secret::{HeldSecret, LinkSecret, SecretSlot};
use crate::security::tls::PeerTls;

/// Maximum peer records. Ids come from certificates, so only a rogue CA could exceed it.
const PEERS_MAX: usize = 1024;

/// Marks a timestamp or round trip that was never measured.
const NEVER: u64 = u64::MAX;

/// A peer that was heard of over TCP within this time is reachable: links ping every second.
const REACHABLE_WITHIN: Duration = Duration::from_millis(2_500);

/// Dials that fail for this long are reported. A restart of the peer or an election is shorter.
pub(super) const UNDIALLED_AFTER: Duration = Duration::from_secs(2);

/// The health of a peer, as seen by this node.
#[derive(Clone, Debug)]
pub struct PeerHealth {
    /// The peer.
    pub node: NodeId,
    /// Where it is dialled; `None` while only the peer has dialled us.
    pub address: Option<String>,
    /// Some connection with it is open, in either direction.
    pub connected: bool,
    /// Open connections that this node dialled.
    pub dialled: usize,
    /// Open connections that the peer dialled.
    pub accepted: usize,
    /// How long ago anything was heard from it.
    pub last_heard: Option<Duration>,
    /// The last measured round trip.
    pub round_trip: Option<Duration>,
    /// Why the last dial or connection failed; cleared by the next success.
    pub last_error: Option<String>,
    /// Bytes of frames sent to it since start.
    pub sent_bytes: u64,
    /// Bytes of frames received from it since start.
    pub received_bytes: u64,
    /// Connections to it that were dialled with success since start.
    pub dials: u64,
    /// Dials that failed since start.
    pub dial_failures: u64,
}

impl PeerHealth {
    /// Whether the peer answers over TCP.
    pub(crate) fn is_reachable(&self) -> bool {
        self.connected && self.last_heard.is_some_and(|age| age <= REACHABLE_WITHIN)
    }
}

/// Why an incoming peer connection was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusalReason {
    /// The first byte is not that of TLS.
    Plaintext,
    /// TLS failed: the certificate is missing, expired or from another CA.
    Handshake,
    /// The hello is malformed or of another version.
    Hello,
    /// The hello names another cluster.
    Cluster,
    /// The hello is meant for another node, or comes from this one.
    Target,
    /// The certificate is not that of the node that the hello names.
    Identity,
    /// Handshake or hello took too long.
    Slow,
    /// Too many connections.
    Busy,
    /// The peer's data directory is not the one that it announced.
    Emptied,
}

impl RefusalReason {
    /// All reasons, in the order of their numbers.
    pub const ALL: [Self; 9] = [
        Self::Plaintext,
        Self::Handshake,
        Self::Hello,
        Self::Cluster,
        Self::Target,
        Self::Identity,
        Self::Slow,
        Self::Busy,
        Self::Emptied,
    ];

    /// The reason as a metric label.
    pub fn label(self) -> &'static str {
        match self {
            Self::Plaintext => "plaintext",
            Self::Handshake => "handshake",
            Self::Hello => "hello",
            Self::Cluster => "cluster",
            Self::Target => "target",
            Self::Identity => "identity",
            Self::Emptied => "emptied",
            Self::Slow => "slow",
            Self::Busy => "busy",
        }
    }
}

/// The records of all peers, and counters of refused connections.
pub struct PeerBook {
    clock: Arc<dyn Clock>,
    peers: Mutex<BTreeMap<NodeId, Arc<PeerRecord>>>,
    /// The nodes of other shards.
    foreign: Mutex<BTreeSet<NodeId>>,
    refusals: [AtomicU64; RefusalReason::ALL.len()],
}

impl PeerBook {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            peers: Mutex::default(),
            foreign: Mutex::default(),
            refusals: Default::default(),
        }
    }

    /// The health of every known peer outside of other shards, by node id.
    pub fn health(&self) -> Vec<PeerHealth> {
        let now = self.clock.monotonic();
        let (peers, foreign) = (lock(&self.peers), lock(&self.foreign));
        peers
            .iter()
            .filter(|(node, _)| !foreign.contains(node))
            .map(|(node, record)| record.health(*node, now))
            .collect()
    }

    pub(crate) fn set_foreign(&self, nodes: BTreeSet<NodeId>) {
        *lock(&self.foreign) = nodes;
    }

    /// How often incoming connections were refused for `reason`.
    pub fn refusals(&self, reason: RefusalReason) -> u64 {
        self.refusals[reason as usize].load(Ordering::Relaxed)
    }

    pub(super) fn count_refusal(&self, reason: RefusalReason) {
        self.refusals[reason as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// The record of `node`, made if absent; `None` when there are too many.
    pub(super) fn record(&self, node: NodeId) -> Option<Arc<PeerRecord>> {
        let mut peers = lock(&self.peers);
        if peers.len() >= PEERS_MAX && !peers.contains_key(&node) {
            return None;
        }
        let record = peers
            .entry(node)
            .or_insert_with(|| Arc::new(PeerRecord::new(Arc::clone(&self.clock))));
        Some(Arc::clone(record))
    }

    pub(super) fn forget(&self, node: NodeId) {
        lock(&self.peers).remove(&node);
    }

    /// The signing secret: that of the newest connection dialled to `node`.
    pub(crate) fn dialled_secret(&self, node: NodeId) -> Option<Arc<LinkSecret>> {
        let record = self.known(node)?;
        record.dialled_secrets.newest(self.clock.monotonic())
    }

    /// Whether the connection of that secret is open.
    pub(crate) fn holds_dialled_secret(&self, node: NodeId) -> bool {
        self.known(node)
            .is_some_and(|record| record.dialled_secrets.is_open())
    }

    /// The verification secret with this id, from the connections that `node` dialled.
    pub(crate) fn accepted_secret(
        &self,
        node: NodeId,
        id: HeartbeatKeyId,
    ) -> Option<Arc<LinkSecret>> {
        let record = self.known(node)?;
        record.accepted_secrets.find(id, self.clock.monotonic())
    }

    /// Where `node` is dialled.
    pub(crate) fn address(&self, node: NodeId) -> Option<String> {
        self.known(node)?.address()
    }

    /// Where the last successful dial has found `node`.
    pub(crate) fn last_good_address(&self, node: NodeId) -> Option<SocketAddr> {
        self.known(node)?.addresses().last_good()
    }

    /// Why no new connection to `node` has opened for a while, even if older ones still work.
    pub(crate) fn dial_failure(&self, node: NodeId) -> Option<String> {
        let record = self.known(node)?;
        let failing = lock(&record.failing);
        let failing = failing.as_ref()?;
        (failing.since.elapsed() >= UNDIALLED_AFTER).then(|| failing.reason.clone())
    }

    pub(super) fn known(&self, node: NodeId) -> Option<Arc<PeerRecord>> {
        lock(&self.peers).get(&node).cloned()
    }
}

/// The dials that have failed since the last successful one.
struct FailingDials {
    since: Instant,
    /// The link and the reason of the latest.
    class: PeerClass,
    reason: String,
}

pub(super) struct PeerRecord {
    clock: Arc<dyn Clock>,
    addresses: Mutex<PeerAddresses>,
    pub(super) lookups: Lookups,
    failing: Mutex<Option<FailingDials>>,
    last_error: Mutex<Option<String>>,
    heard_nanos: AtomicU64,
    round_trip_nanos: AtomicU64,
    dialled_secrets: Arc<SecretSlot>,
    accepted_secrets: Arc<SecretSlot>,
    dialled: AtomicUsize,
    accepted: AtomicUsize,
    pub(super) connection_closed: Notify,
    sent_bytes: AtomicU64,
    received_bytes: AtomicU64,
    dials: AtomicU64,
    dial_failures: AtomicU64,
    /// Whether the peer was last logged as unreachable.
    logged_unreachable: AtomicBool,
}

impl PeerRecord {
    fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            addresses: Mutex::default(),
            lookups: Lookups::default(),
            failing: Mutex::default(),
            last_error: Mutex::default(),
            heard_nanos: AtomicU64::new(NEVER),
            round_trip_nanos: AtomicU64::new(NEVER),
            dialled_secrets: Arc::default(),
            accepted_secrets: Arc::default(),
            dialled: AtomicUsize::default(),
            accepted: AtomicUsize::default(),
            connection_closed: Notify::new(),
            sent_bytes: AtomicU64::default(),
            received_bytes: AtomicU64::default(),
            dials: AtomicU64::default(),
            dial_failures: AtomicU64::default(),
            logged_unreachable: AtomicBool::default(),
        }
    }

    /// Logs that the peer is unreachable, once for all its connections.
    pub(super) fn log_unreachable(&self, peer: NodeId, reason: &str) {
        let is_reached = self.dialled.load(Ordering::Relaxed) > 0;
        if !is_reached && !self.logged_unreachable.swap(true, Ordering::Relaxed) {
            tracing::warn!(%peer, reason, "peer cannot be reached");
        }
    }

    /// Logs that the peer is reachable, if it was logged as unreachable.
    pub(super) fn log_reachable(&self, peer: NodeId) {
        if self.logged_unreachable.swap(false, Ordering::Relaxed) {
            tracing::info!(%peer, "peer is reached again");
        }
    }

    pub(super) fn address(&self) -> Option<String> {
        self.addresses().text()
    }

    pub(super) fn addresses(&self) -> MutexGuard<'_, PeerAddresses> {
        lock(&self.addresses)
    }

    /// The link whose dial failed last, unless a dial has succeeded since.
    pub(super) fn failing_class(&self) -> Option<PeerClass> {
        lock(&self.failing).as_ref().map(|failing| failing.class)
    }

    /// Whether a connection that the peer dialled is open.
    pub(super) fn has_accepted(&self) -> bool {
        self.accepted.load(Ordering::Relaxed) > 0
    }

    /// Notes that bytes arrived from the peer just now.
    pub(super) fn heard(&self) {
        let now = self.clock.monotonic().as_nanos();
        self.heard_nanos.store(now, Ordering::Relaxed);
    }

    pub(super) fn count_traffic(&self, sent: u64, received: u64) {
        self.sent_bytes.fetch_add(sent, Ordering::Relaxed);
        self.received_bytes.fetch_add(received, Ordering::Relaxed);
    }

    pub(super) fn set_round_trip(&self, round_trip: Duration) {
        let nanos = u64::try_from(round_trip.as_nanos()).unwrap_or(NEVER);
        self.round_trip_nanos.store(nanos, Ordering::Relaxed);
    }

    pub(super) fn dial_failed(&self, class: PeerClass, reason: &str) {
        self.addresses().dial_failed();
        let mut failing = lock(&self.failing);
        *failing = Some(FailingDials {
            since: failing.take().map_or_else(Instant::now, |old| old.since),
            class,
            reason: reason.to_owned(),
        });
        self.dial_failures.fetch_add(1, Ordering::Relaxed);
        *lock(&self.last_error) = Some(reason.to_owned());
    }

    /// Counts a dialled connection for as long as the guard lives.
    pub(super) fn dialled(self: &Arc<Self>, class: PeerClass) -> OpenConnection {
        self.dials.fetch_add(1, Ordering::Relaxed);
        *lock(&self.last_error) = None;
        *lock(&self.failing) = None;
        self.heard();
        OpenConnection::new(self, Direction::Dialled, class)
    }

    /// Counts an accepted connection for as long as the guard lives.
    pub(super) fn accepted(self: &Arc<Self>, class: PeerClass) -> OpenConnection {
        self.heard();
        OpenConnection::new(self, Direction::Accepted, class)
    }

    fn health(&self, node: NodeId, now: Monotonic) -> PeerHealth {
        let taken = |stamp: &AtomicU64| {
            let nanos = stamp.load(Ordering::Relaxed);
            (nanos != NEVER).then_some(nanos)
        };
        let heard = taken(&self.heard_nanos).map(Monotonic::from_nanos);
        let dialled = self.dialled.load(Ordering::Relaxed);
        let accepted = self.accepted.load(Ordering::Relaxed);
        PeerHealth {
            node,
            address: self.address(),
            connected: dialled + accepted > 0,
            dialled,
            accepted,
            last_heard: heard.map(|heard| now.saturating_duration_since(heard)),
            round_trip: taken(&self.round_trip_nanos).map(Duration::from_nanos),
            last_error: lock(&self.last_error).clone(),
            sent_bytes: self.sent_bytes.load(Ordering::Relaxed),
            received_bytes: self.received_bytes.load(Ordering::Relaxed),
            dials: self.dials.load(Ordering::Relaxed),
            dial_failures: self.dial_failures.load(Ordering::Relaxed),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    Dialled,
    Accepted,
}

/// Counts one open connection in its peer's record, and logs its beginning and end.
pub(super) struct OpenConnection {
    record: Arc<PeerRecord>,
    direction: Direction,
    class: PeerClass,
}

impl OpenConnection {
    fn new(record: &Arc<PeerRecord>, direction: Direction, class: PeerClass) -> Self {
        let open = Self {
            record: Arc::clone(record),
            direction,
            class,
        };
        open.counter().fetch_add(1, Ordering::Relaxed);
        tracing::debug!(?direction, ?class, "peer connection opened");
        open
    }

    /// Keeps the secret of a control connection for as long as the result lives. The dialler signs its
    /// heartbeats with it, and the acceptor verifies them.
    pub(super) fn hold_secret(
        &self,
        tls: &PeerTls,
        stream: &PeerStream,
        peer: NodeId,
    ) -> Option<HeldSecret> {
        if self.class != PeerClass::Control {
            return None;
        }
        let slot = match self.direction {
            Direction::Dialled => &self.record.dialled_secrets,
            Direction::Accepted => &self.record.accepted_secrets,
        };
        match tls.secret(stream, peer) {
            Ok(secret) => Some(HeldSecret::new(slot, secret, &self.record.clock)),
            Err(error) => {
                tracing::warn!(peer = peer.get(), %error, "no secret for heartbeats");
                None
            }
        }
    }

    /// Records why the connection ended.
    pub(super) fn failed(&self, reason: &str) {
        *lock(&self.record.last_error) = Some(reason.to_owned());
    }

    fn counter(&self) -> &AtomicUsize {
        match self.direction {
            Direction::Dialled => &self.record.dialled,
            Direction::Accepted => &self.record.accepted,
        }
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.counter().fetch_sub(1, Ordering::Relaxed);
        self.record.connection_closed.notify_waiters();
        let (direction, class) = (self.direction, self.class);
        tracing::debug!(?direction, ?class, "peer connection closed");
    }
}
