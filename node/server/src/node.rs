//! Assembles a node: storage, Raft, peer links, the write path and the ports.
//!
//! Safety depends on the startup order:
//! 1. The data directory is locked and bound to this node's identity.
//! 2. The committed log is applied, then Raft starts. Peers are accepted before clients.
//! 3. The disk position is checked against the one that the peers remember.
//! 4. The boot number is durably incremented before any Raft message or write leaves the node.
//!
//! Shutdown order: turn readiness off, transfer leadership, stop accepting clients, finish requests
//! in flight through the new leader, archive them, stop Raft, peers and storage. Each step has a share of the
//! grace period; crash recovery covers unfinished work.

mod addresses;
mod cluster_view;
mod core;
mod error;
mod network;
mod peer_service;
mod readiness;
mod startup;
mod stop;
mod vital;
mod watchdog;
mod write_failure;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kelp_admin::status_report::ReportedBackups;
use kelp_raft::{
    APPEND_ENTRIES_MAX, LogRetention, NEAR_TIME_MAX, Raft, SNAPSHOT_BYTES_PER_SECOND, StopReason,
    Timing,
};
use kelp_seams::Executor;
use kelp_state::{ClusterId, GroupId, KnownFeatures, Member, NodeId};
use kelp_storage::{Damage, Database, DatabaseOptions, Seams};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::base::events::wait_until_set;
use crate::peer::{PeerLinks, PeerServer, emptied_text};
use crate::ports::http::{OpenConsole, ReadinessSource};
use crate::replica::Replica;
use crate::replica::backups::BackupTask;
use crate::replica::features::{KNOWN_FEATURES, SERVING_FEATURES};
use crate::replica::quarantine::DamageStop;
use crate::replica::restored::{RestoreCheck, other_history_text};
use crate::replica::rollback::RaftGate;
use crate::security::tls::{PortTls, TlsMaterial};

use self::core::Core;
use vital::VitalTasks;

pub use crate::peer::heartbeat::{TelemetryMode, resident_memory};
pub use crate::ports::redis_port::{Endpoint, RedisListener, RespOrder, RespOutage};
pub use crate::replica::backups::BackupSchedule;
pub use crate::replica::discovery::Refusal;
pub use error::{Port, StartError};
pub use network::{NodeNetwork, ReplicaWatcher};

/// The number of a node's log and state, whatever its shard.
pub const GROUP: GroupId = GroupId::new(0);

/// The file that completes the creation of a database.
pub(crate) const IDENTITY_FILE: &str = "IDENTITY";

/// The configuration of a node.
pub struct NodeOptions {
    /// Identity within the cluster, as in the certificate.
    pub node: NodeId,
    /// The cluster, as in the certificate.
    pub cluster: ClusterId,
    /// The data directory; made if it is absent.
    pub directory: PathBuf,
    /// Listen address for clients; port 0 picks a free port.
    pub client: SocketAddr,
    /// Listen address for peers.
    pub peer: SocketAddr,
    /// Where metrics and health are served.
    pub http: SocketAddr,
    /// Listen address for Redis clients, if enabled.
    pub resp: Option<SocketAddr>,
    /// The initial members, equal on all of them. Once a log exists only their addresses are used.
    /// If empty, the node never bootstraps a cluster.
    pub members: BTreeMap<NodeId, Member>,
    /// The advertised name and addresses. `None` or an empty name keeps the values in the log.
    pub advertised: Option<Member>,
    /// Peer addresses of possible members, queried whenever no leader is known.
    pub seeds: Vec<String>,
    /// Raft's timing; the same on all members.
    pub timing: Timing,
    /// Certificate and key of this node.
    pub material: TlsMaterial,
    /// TLS mode of the client port.
    pub client_tls: PortTls,
    /// TLS mode of the HTTP port.
    pub http_tls: PortTls,
    /// The sources from which telemetry datagrams are accepted.
    pub telemetry: TelemetryMode,
    /// TLS mode of the Redis port.
    pub resp_tls: PortTls,
    /// Bounds of the client port.
    pub limits: NodeLimits,
    /// Sizes of the storage engine.
    pub database: DatabaseOptions,
    /// Writes that add data are refused below this many free bytes; 0 disables the check. A quarter
    /// is preallocated in a reserve file, in case other processes fill the disk.
    pub disk_free_min: u64,
    /// How much of the log is kept.
    pub retention: LogRetention,
    /// The supported feature versions: [`KNOWN_FEATURES`], except in upgrade tests.
    pub features: KnownFeatures,
    /// [`SERVING_FEATURES`], except where the simulator writes the data of an older cluster.
    pub serves_from: u32,
    /// Bytes of snapshots that are sent per second, to all receivers together.
    pub snapshot_bytes_per_second: u64,
    /// Limits on log entries in flight.
    pub entries: EntryLimits,
    /// Returns the memory use for heartbeats: [`resident_memory`], unless nodes share a process.
    pub memory: fn() -> Option<u64>,
    /// A port for clients of Redis Cluster.
    pub resp_cluster: Option<RedisListener>,
    /// A port for clients of Redis Sentinel, which sends them to [`NodeOptions::resp`].
    pub resp_sentinel: Option<RedisListener>,
    /// A Unix socket for Redis clients.
    pub resp_socket: Option<RedisListener>,
    /// Where clients of Sentinel are sent, if that is not [`NodeOptions::resp`].
    pub resp_announce: Option<Endpoint>,
    /// The names that SENTINEL MASTERS lists.
    pub sentinel_names: Vec<String>,
    /// What Redis clients see while the cluster stalls.
    pub resp_outage: RespOutage,
    /// The order of a Redis client's commands for different shards.
    pub resp_order: RespOrder,
    /// Turns authentication on unless the cluster has ever done so, and is closed until then.
    pub is_auth_required: bool,
    /// Keeps the feature version that the cluster has, until an operator finishes the upgrade.
    pub holds_upgrade: bool,
    /// Hosts by which browsers reach the HTTP port, beside loopback and the member addresses.
    pub http_names: Vec<String>,
    /// The memory ceiling of the process in bytes. It also scales [`NodeOptions::database`], whose
    /// sizes are those for 1 GiB. With `None`, only [`NodeLimits`] apply.
    pub memory_bytes: Option<u64>,
    /// The backups that the cluster takes itself.
    pub backups: Option<BackupSchedule>,
    /// For tests: replaces the 10 s in which a client must complete a frame or a login.
    pub frame_time_max: Option<Duration>,
    /// Makes the console on the HTTP port; `None` leaves it out.
    pub console: Option<OpenConsole>,
    /// The names and texts of the options that new nodes should have too.
    pub inherited: Vec<(String, String)>,
}

impl NodeOptions {
    /// The options of a node without members, TLS for clients, or limits on disk and memory.
    pub fn new(
        node: NodeId,
        cluster: ClusterId,
        directory: PathBuf,
        addresses: NodeAddresses,
        material: TlsMaterial,
    ) -> Self {
        Self {
            node,
            cluster,
            directory,
            client: addresses.client,
            peer: addresses.peer,
            http: addresses.http,
            resp: addresses.resp,
            members: BTreeMap::new(),
            advertised: None,
            seeds: Vec::new(),
            timing: Timing::default(),
            material,
            client_tls: PortTls::plaintext(),
            http_tls: PortTls::plaintext(),
            telemetry: TelemetryMode::default(),
            resp_tls: PortTls::plaintext(),
            limits: NodeLimits::default(),
            database: database_options(),
            disk_free_min: 0,
            retention: LogRetention::default(),
            features: KNOWN_FEATURES,
            serves_from: SERVING_FEATURES,
            snapshot_bytes_per_second: SNAPSHOT_BYTES_PER_SECOND,
            entries: EntryLimits::default(),
            memory: || None,
            resp_cluster: None,
            resp_sentinel: None,
            resp_socket: None,
            resp_announce: None,
            sentinel_names: Vec::new(),
            resp_outage: RespOutage::default(),
            resp_order: RespOrder::default(),
            is_auth_required: false,
            holds_upgrade: false,
            http_names: Vec::new(),
            memory_bytes: None,
            backups: None,
            frame_time_max: None,
            console: None,
            inherited: Vec::new(),
        }
    }
}

/// The storage sizes that alerts and dashboards assume. Memtables are smaller and more numerous
/// than the default: nodes may share a machine, and the log determines when they are flushed.
/// The sizes are those for a memory ceiling of 1 GiB, and follow [`NodeOptions::memory_bytes`].
pub fn database_options() -> DatabaseOptions {
    DatabaseOptions {
        memtable_bytes: 16 << 20,
        memtables_max: 6,
        hot_tail_bytes: 8 << 20,
        block_cache_bytes: 56 << 20,
        level_0_stop_tables: 20,
        ..DatabaseOptions::default()
    }
}

/// Bounds of a node's client port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeLimits {
    /// Client connections at once; more are refused as overloaded. Default 10,000.
    pub connection_count_max: usize,
    /// Bytes that all client connections may hold for requests, replies and half-read frames;
    /// beyond it requests are refused as overloaded. Default 256 MiB; a memory ceiling may lower it.
    pub held_bytes_max: usize,
}

impl Default for NodeLimits {
    fn default() -> Self {
        Self {
            connection_count_max: 10_000,
            held_bytes_max: 256 << 20,
        }
    }
}

/// Limits on log entries in flight. Configurable only so that tests can cover every size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryLimits {
    /// Entries per append request, at most. Default 4,096.
    pub per_append_max: NonZeroU64,
    /// Maximum entries that the leader has proposed but not applied. Default 4. More does not help:
    /// queued writes enlarge the next entry, and each entry costs an openraft round on each node.
    pub in_flight_max: NonZeroUsize,
    /// From this round trip to the leader on, a follower commits by itself. Default 0.4 ms.
    pub near_time_max: Duration,
}

impl Default for EntryLimits {
    fn default() -> Self {
        Self {
            per_append_max: APPEND_ENTRIES_MAX,
            in_flight_max: NonZeroUsize::new(4).expect("it is not 0"),
            near_time_max: NEAR_TIME_MAX,
        }
    }
}

/// The addresses that a node really listens on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeAddresses {
    /// For clients.
    pub client: SocketAddr,
    /// For peers: TCP, and UDP of the same number.
    pub peer: SocketAddr,
    /// For HTTP.
    pub http: SocketAddr,
    /// For Redis clients, if enabled.
    pub resp: Option<SocketAddr>,
}

/// The reason why a running node must exit.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeEnd {
    /// What happened, for the operator.
    pub reason: String,
    /// Whether a restart would fail again until an operator acts: corrupt data, a removed node, an
    /// identity that another process uses, or a binary that is too old.
    pub is_final: bool,
    /// Whether nothing has failed: the node enters another shard. Stop it, and start it again.
    pub is_restart: bool,
}

impl NodeEnd {
    pub(crate) fn of_raft(reason: &StopReason) -> Self {
        match reason {
            StopReason::Features(_) | StopReason::CommittedElsewhere(_) => {
                Self::permanent(reason.to_string())
            }
            _ => Self::transient(reason.to_string()),
        }
    }

    fn permanent(reason: String) -> Self {
        Self {
            reason,
            is_final: true,
            is_restart: false,
        }
    }

    fn transient(reason: String) -> Self {
        Self {
            reason,
            is_final: false,
            is_restart: false,
        }
    }
}

/// A running node. Dropping it without [`Node::stop`] is like killing the process.
pub struct Node {
    addresses: NodeAddresses,
    database: Database,
    replica: Arc<Replica>,
    links: PeerLinks,
    peers: PeerServer,
    vitals: VitalTasks,
    damage_stop: Arc<DamageStop>,
    /// Set when the cluster rejects this node.
    refusal: watch::Receiver<Option<Refusal>>,
    /// The exit reason, set when a write to the disk fails.
    write_failure: watch::Receiver<Option<String>>,
    /// The exit reason, set when the disk hangs.
    hung: watch::Receiver<Option<String>>,
    executor: Arc<dyn Executor>,
    stopping: Arc<AtomicBool>,
    readiness: Arc<dyn ReadinessSource>,
    stop_ports: watch::Sender<bool>,
    stop_http: watch::Sender<bool>,
    client_ports: Vec<JoinHandle<()>>,
    http_port: JoinHandle<()>,
    heartbeats: JoinHandle<()>,
    /// Background tasks that propose writes. They stop before Raft.
    writers: Vec<JoinHandle<()>>,
    backups: BackupTask,
    restored: Arc<RestoreCheck>,
    gate: Arc<RaftGate>,
}

impl Node {
    /// Starts a node within a tokio runtime; returns when its ports are open.
    ///
    /// On the first start of a cluster the member with the lowest id initializes it.
    ///
    /// # Errors
    /// See [`StartError`].
    // An `async fn` is compiled in the crate that awaits it, with all the tasks that it spawns.
    // The box keeps the node's code in this crate, where it is compiled once and optimised.
    #[inline(never)]
    pub fn start(
        mut options: NodeOptions,
        seams: Seams,
        network: NodeNetwork,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(async move {
            let memory = startup::memory::plan(&mut options);
            let core = Core::start(&options, &seams, network, memory).await?;
            let asking = core.check_restore(&options).await?;
            let mut writers = core.start_writes(options.node, &seams);
            writers.extend(startup::integrity::start(&core, &options));
            writers.push(asking);
            let refusal = core.start_search(&options);
            Ok(core.open_ports(options, seams, writers, refusal))
        })
    }

    /// The replica, for white-box tests.
    pub fn raft(&self) -> &Raft {
        &self.replica.raft
    }

    /// The write path of the replica, for white-box tests.
    pub fn replica(&self) -> Arc<Replica> {
        Arc::clone(&self.replica)
    }

    /// The database, for white-box tests.
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// Becomes true once the boot number is durable and the node takes part in Raft. For tests.
    pub fn takes_part(&self) -> watch::Receiver<bool> {
        self.gate.watch()
    }

    /// Returns what the node knows of the scheduled backups, whenever it is called. For tests.
    pub fn backup_reports(&self) -> Arc<dyn Fn() -> Option<ReportedBackups> + Send + Sync> {
        let (backups, clock) = (
            Arc::clone(&self.backups.backups),
            Arc::clone(&self.replica.clock),
        );
        Arc::new(move || backups.report(clock.wall()))
    }

    /// Where the node listens.
    pub fn addresses(&self) -> NodeAddresses {
        self.addresses
    }

    /// Says whether the node should get requests, as its `/readyz` does.
    pub fn readiness(&self) -> &Arc<dyn ReadinessSource> {
        &self.readiness
    }

    /// Resolves when the node can no longer serve and the process must exit.
    pub async fn ended(&self) -> NodeEnd {
        let end = tokio::select! {
            reason = self.replica.raft.stopped() => NodeEnd::of_raft(&reason),
            () = self.replica.raft.wants_restart() => NodeEnd {
                is_restart: true,
                ..NodeEnd::transient("the node enters another shard".to_owned())
            },
            // Another process or another directory has this node's identity.
            reason = self.replica.proposer.failed() => NodeEnd::permanent(reason),
            () = self.links.disowned() => NodeEnd::permanent(emptied_text(self.links.node())),
            node = self.restored.lost() => NodeEnd::permanent(other_history_text(node)),
            reason = self.damage_stop.ended() => return NodeEnd::permanent(reason),
            reason = wait_until_set(&self.write_failure) => NodeEnd::transient(reason),
            refusal = wait_until_set(&self.refusal) => NodeEnd::permanent(refusal.to_string()),
            reason = wait_until_set(&self.hung) => NodeEnd::transient(reason),
            task = self.vitals.panicked() => {
                NodeEnd::transient(format!("the {task} panicked, which is a bug"))
            }
        };
        match self.damage() {
            // Quarantine stops Raft too. Wait until the peers have been notified.
            Some(_) => NodeEnd::permanent(self.damage_stop.ended().await),
            None => end,
        }
    }

    /// The reason why the cluster rejected this node, if it did. The node then exits.
    pub fn refusal(&self) -> Option<Refusal> {
        self.refusal.borrow().clone()
    }

    /// The corruption found in this node's data, if any. The node then exits.
    pub fn damage(&self) -> Option<Arc<Damage>> {
        self.damage_stop.damage()
    }
}
