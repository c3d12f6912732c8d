//! The environment of workload clients: network, nodes, randomness, time and history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI64, AtomicU8, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use kelp_client::{ConnectError, Connection, ConnectionOptions, Login, Tls, Transport};
use kelp_raft::NodeId;
use kelp_seams::{Clock, Monotonic};
use tokio::sync::watch;
use tokio::time::Instant;

use super::Violation;
use super::tally::Tally;
use super::tls_transport::TlsTransport;
use crate::history::{Call, CallId, History, Operation, Outcome, ProcessId};
use crate::sim::setup::{CLIENT_PORT, RESP_PORT, address};
use crate::sim::{Host, SimRng, lock};

/// The transport of a host.
pub type Transports = Arc<dyn Fn(Host) -> Arc<dyn Transport> + Send + Sync>;

/// The inputs of an [`Env`].
pub struct EnvParts {
    /// The network, as each host sees it.
    pub transports: Transports,
    /// The nodes, in order; at least one.
    pub nodes: Vec<NodeId>,
    /// The approximate number of clients per workload.
    pub clients: u8,
    /// Whether nodes may leave for good: then each client knows all of them.
    pub nodes_leave: bool,
    /// TLS for clients of both protocols; plaintext without.
    pub tls: Option<Tls>,
    /// The randomness of all workloads.
    pub rng: SimRng,
    /// The time of the world.
    pub clock: Arc<dyn Clock>,
    /// True once the clients must stop.
    pub stop: watch::Receiver<bool>,
}

/// The environment of workload clients. Clones share it.
#[derive(Clone)]
pub struct Env {
    shared: Arc<Shared>,
    rng: SimRng,
}

struct Shared {
    parts: EnvParts,
    paused: watch::Sender<bool>,
    tally: Tally,
    history: History,
    /// The description of the first invalid reply.
    invalid_reply: OnceLock<String>,
    hosts: AtomicU8,
    /// Nodes that are gone for good.
    gone: Mutex<BTreeSet<NodeId>>,
    /// The seconds of the run in which a node had no serving process.
    down: Mutex<BTreeMap<NodeId, BTreeSet<u64>>>,
    processes: AtomicU32,
    deltas: AtomicI64,
}

impl Env {
    /// Creates an environment with an empty history.
    pub fn new(parts: EnvParts) -> Self {
        let rng = parts.rng.clone();
        let shared = Shared {
            parts,
            paused: watch::Sender::new(false),
            tally: Tally::default(),
            history: History::new(),
            invalid_reply: OnceLock::new(),
            hosts: AtomicU8::new(0),
            gone: Mutex::default(),
            down: Mutex::default(),
            processes: AtomicU32::new(0),
            deltas: AtomicI64::new(0),
        };
        Self {
            shared: Arc::new(shared),
            rng,
        }
    }

    /// A clone with its own random stream.
    #[must_use]
    pub fn fork(&self, label: &str) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            rng: self.rng.fork(label),
        }
    }

    /// Its random stream.
    pub fn rng(&self) -> &SimRng {
        &self.rng
    }

    /// The nodes, in order.
    pub fn nodes(&self) -> &[NodeId] {
        &self.shared.parts.nodes
    }

    /// The nodes that must serve once everything is healed, in order.
    pub fn healthy_nodes(&self) -> Vec<NodeId> {
        let gone = lock(&self.shared.gone);
        let nodes = self.nodes().iter();
        nodes.filter(|node| !gone.contains(node)).copied().collect()
    }

    /// Excludes a permanently lost node from the final reads.
    pub fn give_up(&self, node: NodeId) {
        lock(&self.shared.gone).insert(node);
    }

    /// Records that `node` has no serving process now.
    pub fn record_down(&self, node: NodeId) {
        let mut down = lock(&self.shared.down);
        let second = self.now().as_nanos() / 1_000_000_000;
        down.entry(node).or_default().insert(second);
    }

    /// Whether `node` had no serving process at about these milliseconds of the run.
    pub(super) fn was_down(&self, node: NodeId, from: u64, to: u64) -> bool {
        let down = lock(&self.shared.down);
        let seconds = down.get(&node);
        seconds.is_some_and(|all| all.range(from / 1_000..=to / 1_000).next().is_some())
    }

    /// The approximate number of clients per workload.
    pub fn clients(&self) -> u8 {
        self.shared.parts.clients
    }

    /// Whether nodes may leave for good.
    pub fn nodes_leave(&self) -> bool {
        self.shared.parts.nodes_leave
    }

    /// TLS for clients of both protocols; plaintext without.
    pub fn tls(&self) -> Option<&Tls> {
        self.shared.parts.tls.as_ref()
    }

    /// How many operations had which outcome, over all workloads of the run.
    pub fn tally(&self) -> &Tally {
        &self.shared.tally
    }

    /// The calls of the run so far, and the faults.
    pub fn history(&self) -> &History {
        &self.shared.history
    }

    /// Runs a workload's check on all calls.
    ///
    /// # Errors
    /// The first invalid reply, or else the violation that the check found.
    pub(super) fn verify(
        &self,
        workload: &'static str,
        verify: impl FnOnce(&[Call]) -> Result<(), String>,
    ) -> Result<(), Violation> {
        let checked = match self.shared.invalid_reply.get() {
            Some(text) => Err(format!("a reply makes no sense: {text}")),
            None => self.shared.history.with_calls(verify),
        };
        checked.map_err(|text| Violation { workload, text })
    }

    /// Records an invalid reply, which fails the run.
    pub(super) fn record_invalid(&self, text: String) {
        self.shared.invalid_reply.get_or_init(|| text);
    }

    /// The current simulated time.
    pub fn now(&self) -> Monotonic {
        self.shared.parts.clock.monotonic()
    }

    /// The stop signal for clients.
    pub fn stopped(&self) -> watch::Receiver<bool> {
        self.shared.parts.stop.clone()
    }

    /// Makes clients wait before their next operation, or continue.
    pub fn set_paused(&self, is_paused: bool) {
        self.shared.paused.send_replace(is_paused);
    }

    /// Sleeps for `time`, and then for as long as clients are paused.
    pub(super) async fn rest(&self, time: Duration) {
        tokio::time::sleep(time).await;
        let mut paused = self.shared.paused.subscribe();
        // The sender lives as long as `self`.
        drop(paused.wait_for(|is_paused| !*is_paused).await);
    }

    /// The next machine for clients that no other workload has.
    pub fn next_host(&self) -> Host {
        Host::Client(self.shared.hosts.fetch_add(1, Ordering::Relaxed))
    }

    /// The machines that were handed out so far.
    pub fn hosts(&self) -> Vec<Host> {
        let count = self.shared.hosts.load(Ordering::Relaxed);
        (0..count).map(Host::Client).collect()
    }

    /// The next process.
    pub(super) fn next_process(&self) -> ProcessId {
        ProcessId::new(self.shared.processes.fetch_add(1, Ordering::Relaxed))
    }

    /// A number above zero that was not handed out before.
    pub(super) fn next_delta(&self) -> i64 {
        self.shared.deltas.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Records the start of a call.
    pub(super) fn invoke(
        &self,
        process: ProcessId,
        node: Option<NodeId>,
        operation: &Operation,
    ) -> CallId {
        self.shared.tally.lock().invoked += 1;
        let history = &self.shared.history;
        history.invoke(self.now(), process, node, operation.clone())
    }

    /// Records the outcome of a call.
    pub(super) fn returned(
        &self,
        call: CallId,
        node: Option<NodeId>,
        operation: &Operation,
        outcome: &Outcome,
    ) {
        let mut counts = self.shared.tally.lock();
        match outcome {
            Outcome::Ok(_) => {
                counts.acknowledged += 1;
                *counts.by_kind.entry(operation.kind()).or_default() += 1;
                if let Some(node) = node {
                    *counts.by_node.entry(node).or_default() += 1;
                }
            }
            Outcome::Fail(_) => counts.failed += 1,
            Outcome::Info(_) => counts.unknown += 1,
        }
        drop(counts);
        let history = &self.shared.history;
        history.finish(call, self.now(), outcome.clone());
    }

    /// The network as `host` sees it.
    pub fn transport(&self, host: Host) -> Arc<dyn Transport> {
        (self.shared.parts.transports)(host)
    }

    /// The network as `host` sees it, with TLS in each of its streams if clients are to use it.
    pub fn secure_transport(&self, host: Host) -> Arc<dyn Transport> {
        let transport = self.transport(host);
        match self.tls() {
            Some(tls) => Arc::new(TlsTransport::new(transport, tls)),
            None => transport,
        }
    }

    /// Opens a connection of the binary protocol, with TLS if clients are to use it.
    pub(super) async fn connect(
        &self,
        transport: &dyn Transport,
        node: NodeId,
        login: Option<Login>,
        time_limit: Duration,
    ) -> Result<Connection, ConnectError> {
        let options = ConnectionOptions {
            login,
            tls: self.tls().cloned(),
            ..ConnectionOptions::default()
        };
        let deadline = Instant::now() + time_limit;
        Connection::open(transport, &self.client_endpoint(node), &options, deadline).await
    }

    /// Where `node` listens for clients of the binary protocol.
    pub fn client_endpoint(&self, node: NodeId) -> String {
        address(node, CLIENT_PORT).to_string()
    }

    /// Where `node` listens for Redis clients.
    pub fn redis_endpoint(&self, node: NodeId) -> String {
        address(node, RESP_PORT).to_string()
    }
}
