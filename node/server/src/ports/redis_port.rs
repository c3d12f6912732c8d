//! The port for Redis clients: RESP (docs/formats/resp.md) on the same data as the client port.
//!
//! ```text
//! accept -> tls or plaintext -> session -> plan -> order -> run
//!                                  ^                         |-> lane -> proposer, ReadIndex
//!   applier, other nodes -> registry                         '-> tasks -> execute, relay, node
//! ```
//!
//! Connection slots and the memory budget are shared with the client port. A client that needs no
//! login gets its slot on accept, because Redis clients may connect long before they send a command.
//! Differences from Redis are listed in docs/reference/redis.md.

mod answer;
mod arguments;
mod blocking;
mod changes;
mod command_meta;
mod commands;
mod connection;
mod copies;
mod cursors;
mod endpoint;
mod execute;
mod held;
mod input_pass;
mod key_count;
mod listener;
mod logged_reads;
mod long_trial;
mod messages;
mod node;
mod order;
mod outage;
mod part;
mod peers;
mod plan;
mod pops;
mod proposal;
mod publish;
mod read;
mod record;
mod registry;
mod relay;
mod replies;
mod run;
mod samples;
mod scheduler;
mod session;
mod shard;
mod shard_health;
mod slot_use;
mod slow_commands;
mod socket;
mod state;
mod statistics;
mod steps;
mod subscriptions;
mod timeouts;
mod tracking;
mod watches;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{BoxFuture, join, join_all};
use kelp_client::BoxStream;
use kelp_redis::Settings;
use kelp_seams::Monotonic;
use kelp_state::{GroupId, NodeId};
use kelp_storage::Database;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::connections::PortContext;
use super::connections::caller::Caller;
use super::connections::client_timeouts::client_timeout;
use super::connections::connection::{End, serve};
use super::connections::connection_slots::{ClientSlot, UnauthenticatedSlot};
use super::connections::log_panic;
use super::services::Services;
use crate::access::{AccessGate, Peer, PortKind};
use crate::base::accept::{AcceptLoop, asked_to_stop};
use crate::base::closing;
use crate::base::read_threads::ReadThreads;
use crate::observe::{HandshakeRefusal, RespMetrics};
use crate::peer::PeerLinks;
use crate::replica::Replica;
use crate::security::tls::{Accepted, PortTls};
use node::acl::is_default_open;

pub(crate) use commands::command_names;
pub(crate) use copies::replicas_with;
pub(crate) use cursors::{CURSOR, decode_request, encode_reply};
pub use endpoint::Endpoint;
pub use listener::RedisListener;
pub(crate) use node::sentinel::check_master_name;
pub(crate) use outage::Outage;
pub use outage::RespOutage;
pub(crate) use part::serve_parts;
pub(crate) use peers::REDIS;
pub(crate) use registry::Registry;
pub(crate) use relay::preamble::Preamble;
pub use run::relay::parallel_shards::RespOrder;

use answer::FULL;
use listener::{PORT, PortMode, ServerKind};
use node::{cluster, info, parameters, sentinel};
use session::Session;

/// Timeout for the first byte and the TLS handshake on a TLS-only port.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);

/// Maximum concurrent rejections. Further connections are closed without a message.
const REJECTING_COUNT_MAX: usize = 64;

/// How long a stopping node waits for the end of its sessions, and for that of its subscribers: several commits.
const UNCOUNT_TIME_MAX: Duration = Duration::from_millis(250);

/// The compiled scripts that a thread keeps at most.
const WORKER_SCRIPT_BYTES: usize = 16 << 20;

const CROWDED: &str = "ERR max number of clients reached: too many have not logged in yet";

const TLS_ONLY: &str = "ERR this port speaks TLS only; connect with TLS and the CA of this cluster";

/// The connection slot of a client.
enum Slot {
    Client(ClientSlot),
    /// It has no user yet.
    Unauthenticated(UnauthenticatedSlot),
}

/// State shared by all Redis connections.
pub(crate) struct RedisContext {
    /// State shared with the client port.
    port: Arc<PortContext>,
    services: Arc<Services>,
    database: Database,
    peers: RedisPeers,
    metrics: Arc<RespMetrics>,
    address: SocketAddr,
    started: Monotonic,
    /// Connections so far.
    clients: AtomicU64,
    /// The seed of the last request on a read view.
    seed: AtomicU64,
    publisher: publish::Publisher,
    parameters: parameters::Parameters,
    statistics: statistics::Statistics,
    info_counts: info::InfoCounts,
    slow_commands: slow_commands::SlowCommands,
    writing_scripts: execute::WritingScripts,
    logged_reads: logged_reads::LoggedReads,
    long_trials: tokio::sync::Semaphore,
    /// Whether the memory allows each worker thread its own compiled scripts.
    runs_scripts_on_tasks: bool,
    outage: Outage,
    put_backs: pops::PutBacks,
    /// The names that SENTINEL MASTERS lists.
    pub(crate) master_names: Vec<String>,
    pub(crate) order: RespOrder,
}

/// The parts needed to work with the other nodes.
pub(crate) struct RedisPeers {
    pub(crate) links: PeerLinks,
    /// The group whose keys are scanned.
    pub(crate) group: GroupId,
    pub(crate) registry: Arc<Registry>,
}

impl RedisContext {
    /// The context of a port that listens at `address`.
    pub(crate) fn new(
        services: Arc<Services>,
        database: Database,
        peers: RedisPeers,
        metrics: Arc<RespMetrics>,
        address: SocketAddr,
        outage: Outage,
    ) -> Self {
        let port = Arc::clone(&services.port);
        port.replica
            .raft
            .listen(Arc::<Registry>::downgrade(&peers.registry));
        Self {
            seed: AtomicU64::new(port.clock.wall().get() << 20 ^ u64::from(port.node.get()) << 48),
            services,
            publisher: publish::Publisher::default(),
            parameters: parameters::Parameters::default(),
            statistics: statistics::Statistics::new(),
            info_counts: info::InfoCounts::default(),
            slow_commands: slow_commands::SlowCommands::default(),
            writing_scripts: execute::WritingScripts::default(),
            logged_reads: logged_reads::LoggedReads::default(),
            long_trials: tokio::sync::Semaphore::new(
                ReadThreads::of_executor(&*port.executor).long_count(),
            ),
            runs_scripts_on_tasks: port.budget.plan().long_reads / WORKER_SCRIPT_BYTES
                >= tokio::runtime::Handle::current().metrics().num_workers(),
            outage,
            put_backs: pops::PutBacks::default(),
            master_names: Vec::new(),
            order: RespOrder::default(),
            started: port.clock.monotonic(),
            port,
            database,
            peers,
            metrics,
            address,
            clients: AtomicU64::new(0),
        }
    }

    fn node(&self) -> NodeId {
        self.port.node
    }

    fn replica(&self) -> &Arc<Replica> {
        &self.port.replica
    }

    fn registry(&self) -> &Registry {
        &self.peers.registry
    }

    /// A slot for a new connection, or the text of its refusal.
    async fn admit(&self, has_user: bool) -> Result<Slot, &'static str> {
        let slots = &self.port.slots;
        if has_user {
            return slots.slot().map(Slot::Client).ok_or(FULL);
        }
        let Some(permit) = slots.wait_for_permit().await else {
            slots.refused(HandshakeRefusal::Crowded);
            return Err(CROWDED);
        };
        Ok(Slot::Unauthenticated(slots.unauthenticated(permit)))
    }

    /// The applied settings of CONFIG SET.
    #[inline]
    fn settings(&self) -> Settings {
        self.replica().raft.redis_settings()
    }

    fn next_seed(&self) -> u64 {
        self.seed.fetch_add(1, Ordering::Relaxed)
    }

    /// The id of a new client, from 1. Its upper bits make it unique in the cluster; it fits a double.
    fn next_client(&self) -> u64 {
        (u64::from(self.node().get().saturating_sub(1)) << 37)
            + self.clients.fetch_add(1, Ordering::Relaxed)
            + 1
    }
}

/// Accepts connections until `stop` is set, then waits until all are drained.
pub(crate) async fn run(
    listeners: Vec<RedisListener>,
    context: Arc<RedisContext>,
    stop: watch::Receiver<bool>,
) {
    // Dropped, and so ended, after the last connection.
    let mut services = JoinSet::new();
    services.spawn(blocking::dispatch(Arc::clone(&context)));
    services.spawn(publish::send_to_peers(Arc::clone(&context)));
    services.spawn(registry::close_when_isolated(Arc::clone(&context)));
    services.spawn(shard::follow_slots(Arc::clone(&context)));
    services.spawn(shard_health::follow(Arc::clone(&context)));
    services.spawn(publish::count::announce_counts(Arc::clone(&context)));
    services.spawn(publish::expire_gaps(Arc::clone(&context)));
    services.spawn(samples::report(Arc::clone(&context)));
    services.spawn(info::sample_rates(Arc::clone(&context)));
    let (port, outbound) = (&context.port, &context.services.relay);
    services.spawn(super::relay::close_unused(
        Arc::clone(port),
        Arc::clone(outbound),
    ));
    services.spawn(slot_use::find_idle_caches(Arc::clone(&context)));
    let announced = |kind: ServerKind| {
        let mut ports = listeners.iter().filter(|port| port.mode.kind == kind);
        ports.find_map(|port| Some((port.mode.address, port.endpoint.clone()?)))
    };
    if let Some(own) = announced(ServerKind::Cluster) {
        context.registry().topology.own.get_or_init(|| own);
        services.spawn(cluster::follow_peers(Arc::clone(&context)));
    }
    if let Some(own) = announced(ServerKind::Sentinel) {
        context.registry().sentinel.port.get_or_init(|| own);
    }
    let endpoint = announced(ServerKind::Standalone).map(|(_, endpoint)| endpoint);
    let sentinel = sentinel::run(Arc::clone(&context), endpoint, stop.clone());
    services.spawn(sentinel);
    let ports = listeners
        .into_iter()
        .map(|port| accept(port, Arc::clone(&context), stop.clone()));
    tokio::select! {
        biased;
        Some(ended) = services.join_next() => panic!("a task of the Redis port ended: {ended:?}"),
        _ = join(join_all(ports), serve_relayed(Arc::clone(&context), stop.clone())) => {}
    }
    context.put_backs.finish().await;
    let closed = super::relay::close_idle(port, outbound, Duration::ZERO);
    let _closed_or_left_to_eviction = tokio::time::timeout(UNCOUNT_TIME_MAX, closed).await;
    let logged = context.registry().subscriber_counts.logged();
    let _logged_or_left_to_the_leader = tokio::time::timeout(UNCOUNT_TIME_MAX, logged).await;
    publish::finish(&context).await;
}

/// Serves the commands that other nodes relay.
async fn serve_relayed(context: Arc<RedisContext>, stop: watch::Receiver<bool>) {
    let port = Arc::clone(&context.port);
    let outbound = Arc::clone(&context.services.relay);
    let serve = move |accepted: super::relay::Accepted| -> BoxFuture<'static, ()> {
        let (context, origin) = (Arc::clone(&context), accepted.origin);
        let signals = accepted.signals();
        Box::pin(
            accepted
                .serve(move |gate, slot| Session::of_relay(context, origin, signals, gate, slot)),
        )
    };
    super::relay::accept(
        port,
        &outbound,
        super::relay::Service::Redis,
        stop,
        Arc::new(serve),
    )
    .await;
}

async fn accept(
    RedisListener {
        listener,
        tls,
        mode,
        ..
    }: RedisListener,
    context: Arc<RedisContext>,
    mut stop: watch::Receiver<bool>,
) {
    let mut accepting = AcceptLoop::new(listener, PORT);
    let mut connections = JoinSet::new();
    let mut rejected = JoinSet::new();
    loop {
        while rejected.try_join_next().is_some() {}
        let (stream, address) = tokio::select! {
            Some(ended) = connections.join_next() => {
                log_panic(ended);
                continue;
            }
            () = asked_to_stop(&mut stop) => break,
            accepted = accepting.next() => accepted,
        };
        let is_open = tls.allows_anonymous() && is_default_open(&context);
        match context.admit(is_open).await {
            Ok(slot) => {
                let (tls, context, stop) = (tls.clone(), Arc::clone(&context), stop.clone());
                connections.spawn(async move {
                    let ended =
                        meet_and_serve(stream, address, slot, &tls, mode, context, stop).await;
                    tracing::debug!(?ended, "redis connection ended");
                });
            }
            Err(text) if rejected.len() < REJECTING_COUNT_MAX => {
                rejected.spawn(reject(stream, text));
            }
            Err(_) => {}
        }
    }
    drop(accepting);
    while let Some(ended) = connections.join_next().await {
        log_panic(ended);
    }
}

async fn meet_and_serve(
    stream: BoxStream,
    address: SocketAddr,
    slot: Slot,
    tls: &PortTls,
    mode: PortMode,
    context: Arc<RedisContext>,
    mut stop: watch::Receiver<bool>,
) -> io::Result<End> {
    // The session begins only with the first command, which may come much later.
    let division = (mode.kind == ServerKind::Cluster).then(|| cluster::division::follow(&context));
    let time_max = match slot {
        _ if !tls.allows_plaintext() => Some(HANDSHAKE_TIME_MAX),
        // A plaintext client may stay idle for long before its first command.
        Slot::Client(_) => None,
        Slot::Unauthenticated(_) => Some(context.port.frame_time_max),
    };
    let met = tokio::select! {
        met = client_timeout(time_max, tls.meet(stream)) => met?,
        _ = stop.wait_for(|stopped| *stopped) => return Ok(End::Drained),
    };
    if let Err(error) = &met {
        let connections = context.port.slots.metrics();
        connections.handshake_failed(PORT, address, error);
    }
    match met? {
        Accepted::Ready(stream) => {
            let caller = Caller::of(address, &stream);
            let peer = Peer::of(PortKind::Redis, tls, address, &stream);
            let port = Arc::clone(&context.port);
            let gate = AccessGate::new(&port.access, peer);
            let slot = match (slot, gate.user().is_some()) {
                (slot @ Slot::Client(_), true) | (slot @ Slot::Unauthenticated(_), false) => {
                    Ok(slot)
                }
                (_, has_user) => context.admit(has_user).await,
            };
            let (slot, unauthenticated) = match slot {
                Ok(Slot::Client(slot)) => (Some(slot), None),
                Ok(Slot::Unauthenticated(slot)) => (None, Some(slot)),
                Err(text) => return reject(stream, text).await.map(|()| End::Refused),
            };
            let _counted = context.metrics.connected();
            let session = Session::new(context, caller, gate, slot, mode).knowing(division);
            serve(stream, unauthenticated, session, port, stop).await
        }
        Accepted::NotTls(stream) => {
            let (connections, reason) = (context.port.slots.metrics(), HandshakeRefusal::Plaintext);
            connections.rejected(PORT, reason, address, None, &"it does not speak TLS");
            reject(stream, TLS_ONLY).await?;
            Ok(End::Refused)
        }
    }
}

/// Sends an error to a rejected client and closes.
async fn reject<S>(mut stream: S, text: &str) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    stream.write_all(format!("-{text}\r\n").as_bytes()).await?;
    let (mut reader, mut writer) = tokio::io::split(stream);
    closing::close(&mut reader, &mut writer).await;
    Ok(())
}
