//! The environment of workload clients: network, nodes, randomness, time and history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI64, AtomicU8, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use kelp_client::{ConnectError, Connection, ConnectionOptions, Login, Transport};
use kelp_seams::{Clock, Monotonic};
use kelp_wire::NodeId;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::rate::Rate;
use crate::tally::Tally;
use crate::{Random, Target, Violation, WatchLoss, WatchLosses, Workload, lock};
use kelp_history::{Anomaly, CallId, History, Note, Operation, Outcome, ProcessId};

/// The number of a machine that runs clients. A simulated network can separate them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientHost(pub u8);

/// The transport of a host.
pub type Transports = Arc<dyn Fn(ClientHost) -> Arc<dyn Transport> + Send + Sync>;

/// The node to whose Redis port a host has last connected, if that is not the one that it dialled.
pub type ReachedNodes = Box<dyn Fn(ClientHost) -> Option<NodeId> + Send + Sync>;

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
    /// The servers.
    pub target: Target,
    /// The randomness of all workloads.
    pub rng: Random,
    /// The time of the world.
    pub clock: Arc<dyn Clock>,
    /// True once the clients must stop.
    pub stop: watch::Receiver<bool>,
}

/// The environment of workload clients. Clones share it.
#[derive(Clone)]
pub struct Env {
    shared: Arc<Shared>,
    rng: Random,
    /// The workload that this clone serves.
    workload: &'static str,
}

struct Shared {
    parts: EnvParts,
    paused: watch::Sender<bool>,
    tally: Tally,
    history: History,
    /// What the clients of each workload have reported. Repeats add nothing.
    reported: Mutex<BTreeSet<(&'static str, Anomaly)>>,
    rate: OnceLock<Rate>,
    hosts: AtomicU8,
    /// Nodes that are gone for good.
    gone: Mutex<BTreeSet<NodeId>>,
    /// The seconds of the run in which a node had no serving process.
    down: Mutex<BTreeMap<NodeId, BTreeSet<u64>>>,
    processes: AtomicU32,
    deltas: AtomicI64,
    watch_losses: OnceLock<WatchLosses>,
    reached_nodes: OnceLock<ReachedNodes>,
    splits: Mutex<Option<Splits>>,
}

/// The splits that can have moved the keys.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Splits {
    pub(crate) count: u32,
    pub(crate) is_pending: bool,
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
            reported: Mutex::default(),
            rate: OnceLock::new(),
            hosts: AtomicU8::new(0),
            gone: Mutex::default(),
            down: Mutex::default(),
            processes: AtomicU32::new(0),
            deltas: AtomicI64::new(0),
            watch_losses: OnceLock::new(),
            reached_nodes: OnceLock::new(),
            splits: Mutex::default(),
        };
        Self {
            shared: Arc::new(shared),
            rng,
            workload: "",
        }
    }

    /// The clone to pass to `workload`.
    #[must_use]
    pub fn of(&self, workload: &dyn Workload) -> Self {
        let workload = workload.name();
        Self {
            workload,
            ..self.fork(workload)
        }
    }

    /// Limits the calls of all `client_count` clients, and shortens their pauses to approach that
    /// rate. Only the first call counts.
    pub fn limit_rate(&self, calls_per_second: u32, client_count: usize) {
        self.shared
            .rate
            .get_or_init(|| Rate::new(calls_per_second, client_count));
    }

    /// The name of the workload that this clone serves.
    pub(crate) fn workload(&self) -> &'static str {
        self.workload
    }

    /// The divisor of long pauses.
    pub(crate) fn speed_up(&self) -> u32 {
        self.shared.rate.get().map_or(1, |rate| rate.speed_up)
    }

    /// A clone with its own random stream.
    #[must_use]
    pub fn fork(&self, label: &str) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            rng: self.rng.fork(label),
            workload: self.workload,
        }
    }

    /// Its random stream.
    pub fn rng(&self) -> &Random {
        &self.rng
    }

    /// The nodes, in order.
    pub fn nodes(&self) -> &[NodeId] {
        &self.shared.parts.nodes
    }

    /// The nodes that must serve once everything is healed, in order.
    pub(crate) fn healthy_nodes(&self) -> Vec<NodeId> {
        let gone = lock(&self.shared.gone);
        let nodes = self.nodes().iter();
        nodes.filter(|node| !gone.contains(node)).copied().collect()
    }

    /// Excludes a permanently lost node from the final reads.
    pub fn give_up(&self, node: NodeId) {
        lock(&self.shared.gone).insert(node);
    }

    /// Sets what decides whether a WATCH can have been lost. Only the first call counts.
    pub fn explain_lost_watches(&self, losses: WatchLosses) {
        self.shared.watch_losses.get_or_init(|| losses);
    }

    pub(crate) fn watch_loss(&self, host: ClientHost, watched: Monotonic) -> Option<WatchLoss> {
        self.shared.watch_losses.get()?(host, watched)
    }

    /// For transports that redirect connections. Only the first call counts.
    pub fn set_reached_nodes(&self, nodes: ReachedNodes) {
        self.shared.reached_nodes.get_or_init(|| nodes);
    }

    pub(crate) fn reached_node(&self, host: ClientHost) -> Option<NodeId> {
        self.shared.reached_nodes.get()?(host)
    }

    /// Records whether a split is pending. A run with shards also calls it before its clients start.
    pub fn set_splitting(&self, is_pending: bool) {
        let mut splits = lock(&self.shared.splits);
        let splits = splits.get_or_insert_default();
        splits.count += u32::from(is_pending && !splits.is_pending);
        splits.is_pending = is_pending;
    }

    /// `None` in a run without shards.
    pub(crate) fn splits(&self) -> Option<Splits> {
        *lock(&self.shared.splits)
    }

    /// Records that `node` has no serving process now.
    pub fn record_down(&self, node: NodeId) {
        let mut down = lock(&self.shared.down);
        let second = self.now().as_nanos() / 1_000_000_000;
        down.entry(node).or_default().insert(second);
    }

    /// Whether `node` may have had no serving process at about these milliseconds of the run.
    pub(crate) fn was_down(&self, node: NodeId, from: u64, to: u64) -> bool {
        let down = lock(&self.shared.down);
        let seconds = down.get(&node);
        !self.target().reports_down
            || seconds.is_some_and(|all| all.range(from / 1_000..=to / 1_000).next().is_some())
    }

    /// The approximate number of clients per workload.
    pub fn clients(&self) -> u8 {
        self.shared.parts.clients
    }

    /// Whether nodes may leave for good.
    pub fn nodes_leave(&self) -> bool {
        self.shared.parts.nodes_leave
    }

    /// The servers.
    pub fn target(&self) -> &Target {
        &self.shared.parts.target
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
    /// The first anomaly that one of its clients has reported, or else that which the check found.
    pub fn verify(&self, workload: &dyn Workload) -> Result<(), Violation> {
        self.of(workload).verify_reports()?;
        let checked = self.history().with_calls(|calls| {
            workload
                .check(calls)
                .map_err(|finding| finding.explained(calls))
        });
        checked.map_err(|refused| Violation {
            workload: workload.name(),
            text: refused.to_string(),
        })
    }

    /// Fails with the first anomaly that a client of its workload has reported.
    pub(crate) fn verify_reports(&self) -> Result<(), Violation> {
        let workload = self.workload;
        self.history()
            .notes()
            .into_iter()
            .try_for_each(|note| match note {
                Note::Finding {
                    source,
                    anomaly,
                    reason,
                } if source == workload => {
                    let text = format!("{}: {reason}", anomaly.name());
                    Err(Violation { workload, text })
                }
                _ => Ok(()),
            })
    }

    /// Records an anomaly that a client has seen, and that the recorded calls do not show.
    pub fn report(&self, anomaly: Anomaly, reason: String) {
        if lock(&self.shared.reported).insert((self.workload, anomaly)) {
            let source = self.workload.to_owned();
            self.history().note(
                self.now(),
                Note::Finding {
                    source,
                    anomaly,
                    reason,
                },
            );
        }
    }

    /// The time since the start of the run.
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

    /// Like [`rest`](Self::rest). Returns false, and at once, when the clients must stop.
    pub(crate) async fn rest_unless_stopped(&self, time: Duration) -> bool {
        let mut stop = self.stopped();
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => false,
            () = self.rest(time) => true,
        }
    }

    /// Sleeps for `time`, until the rate allows a call, and for as long as clients are paused.
    pub async fn rest(&self, time: Duration) {
        tokio::time::sleep(time).await;
        if let Some(rate) = self.shared.rate.get() {
            tokio::time::sleep_until(rate.take_turn()).await;
        }
        let mut paused = self.shared.paused.subscribe();
        // The sender lives as long as `self`.
        drop(paused.wait_for(|is_paused| !*is_paused).await);
    }

    /// The next machine for clients that no other workload has.
    pub fn next_host(&self) -> ClientHost {
        ClientHost(self.shared.hosts.fetch_add(1, Ordering::Relaxed))
    }

    /// The machines that were handed out so far.
    pub fn hosts(&self) -> Vec<ClientHost> {
        let count = self.shared.hosts.load(Ordering::Relaxed);
        (0..count).map(ClientHost).collect()
    }

    /// The next process.
    pub(crate) fn next_process(&self) -> ProcessId {
        ProcessId::new(self.shared.processes.fetch_add(1, Ordering::Relaxed))
    }

    /// A number above zero that was not handed out before.
    pub(crate) fn next_delta(&self) -> i64 {
        self.shared.deltas.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// Records the start of a call.
    pub(crate) fn invoke(
        &self,
        process: ProcessId,
        node: Option<NodeId>,
        operation: &Operation,
    ) -> CallId {
        self.shared.tally.lock().invoked += 1;
        self.invoke_uncounted(process, node, operation.clone())
    }

    /// Like `invoke`, for a client that keeps the tally itself.
    pub(crate) fn invoke_uncounted(
        &self,
        process: ProcessId,
        node: Option<NodeId>,
        operation: Operation,
    ) -> CallId {
        if let Some(rate) = self.shared.rate.get() {
            rate.count_call();
        }
        self.shared
            .history
            .invoke(self.now(), process, node, operation)
    }

    /// Records the outcome of a call.
    pub(crate) fn returned(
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
    pub fn transport(&self, host: ClientHost) -> Arc<dyn Transport> {
        (self.shared.parts.transports)(host)
    }

    /// The network as `host` sees it, with TLS in each of its streams if clients are to use it.
    pub fn secure_transport(&self, host: ClientHost) -> Arc<dyn Transport> {
        self.target().secure(self.transport(host))
    }

    /// Opens a connection of the binary protocol, with TLS if clients are to use it. `login`
    /// replaces that of the target.
    pub async fn connect(
        &self,
        transport: &dyn Transport,
        node: NodeId,
        login: Option<Login>,
        time_limit: Duration,
    ) -> Result<Connection, ConnectError> {
        let options = ConnectionOptions {
            login: login.or_else(|| self.target().login.clone()),
            tls: self.target().tls.clone(),
            ..ConnectionOptions::default()
        };
        let deadline = Instant::now() + time_limit;
        Connection::open(transport, &self.client_endpoint(node), &options, deadline).await
    }

    /// Where `node` listens for clients of the binary protocol.
    pub(crate) fn client_endpoint(&self, node: NodeId) -> String {
        let addresses = self.target().client_port.as_ref();
        addresses.expect("only workloads that the target supports are run")(node)
    }

    /// Where `node` listens for Redis clients.
    pub fn redis_endpoint(&self, node: NodeId) -> String {
        let addresses = self.target().redis_port.as_ref();
        addresses.expect("only workloads that the target supports are run")(node)
    }
}
