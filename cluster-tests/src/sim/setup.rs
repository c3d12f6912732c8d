//! Configuration of a simulated cluster and its nodes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_client::{Client, Transport};
use kelp_raft::{LogRetention, Timing};
use kelp_server::node::{
    EntryLimits, NodeAddresses, NodeOptions, RespOrder, RespOutage, TelemetryMode,
};
use kelp_server::security::tls::PortTls;
use kelp_state::{ClusterId, KnownFeatures, Member, NodeId};
use kelp_storage::DatabaseOptions;

use super::backups::Schedule;
use super::certificates;
use super::clock::NodeClock;
use super::disk::DiskSpeed;
use super::net::peer_name;
use super::{Host, SimRng};

/// The data directory of every node, on a disk of its own.
pub(crate) const DIRECTORY: &str = "/data";

/// The port for native clients.
pub(crate) const CLIENT_PORT: u16 = 4800;
const PEER_PORT: u16 = 4801;
/// Where peers listen after all of them have moved.
const MOVED_PEER_PORT: u16 = 4811;
/// Where nodes serve their metrics.
pub(crate) const HTTP_PORT: u16 = 4802;
/// The port for Redis clients.
pub(crate) const RESP_PORT: u16 = 6379;
/// The port for clients of Redis Cluster.
pub(crate) const CLUSTER_PORT: u16 = 7000;

/// The configuration shared by all nodes.
pub(crate) struct Setup {
    /// What the seed has decided.
    pub(crate) knobs: Knobs,
    members: BTreeMap<NodeId, Member>,
    drifts: BTreeMap<NodeId, i32>,
    /// Whether nodes start with `MOVED_PEER_PORT`.
    moved: AtomicBool,
    /// The backups of the nodes that start from now on.
    pub(super) backups: Mutex<Option<Schedule>>,
}

/// Sizes and times that a seed decides.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a separate choice")]
pub(crate) struct Knobs {
    /// The simulation step. Packets arrive at the next tick at the earliest; timers within a
    /// machine fire at their own times.
    pub(crate) tick: Duration,
    /// Count of nodes.
    pub(crate) nodes: u16,
    /// The lowest node id. Another one than 1 needs `sharded`, as does another `cluster`.
    pub(crate) first_node: u16,
    /// The id of the cluster.
    pub(crate) cluster: ClusterId,
    /// Whether peers talk over TLS streams instead of in whole messages.
    pub(crate) wire: bool,
    /// Whether peers are known by names instead of addresses. It needs `wire`.
    pub(crate) peer_names: bool,
    /// Whether clients of both protocols have to use TLS and a certificate.
    pub(crate) client_tls: bool,
    /// Whether nodes have a cluster-mode port, and certificates for any id. It excludes `client_tls`.
    pub(crate) sharded: bool,
    /// Raft's timing.
    pub(crate) timing: Timing,
    /// Sizes of the engine.
    pub(crate) database: DatabaseOptions,
    /// Nodes refuse data below this many free bytes; 0 disables the limit.
    pub(crate) disk_free_min: u64,
    /// How much of the log is kept.
    pub(crate) retention: LogRetention,
    /// The feature versions that the initial binaries support.
    pub(crate) features: KnownFeatures,
    /// The feature version from which the initial binaries serve.
    pub(crate) serves_from: u32,
    /// The option `hold_upgrade`.
    pub(crate) holds_upgrade: bool,
    /// The option `resp_order`.
    pub(crate) resp_order: RespOrder,
    /// The option `resp_outage`.
    pub(crate) resp_outage: RespOutage,
    /// Limits on log entries in flight.
    pub(crate) entries: EntryLimits,
    /// How fast disks are between faults.
    pub(crate) disk_speed: DiskSpeed,
    /// Maximum clock drift in either direction, in parts per million.
    pub(crate) drift_ppm_max: i32,
}

impl Setup {
    /// A cluster with these knobs.
    pub(crate) fn new(knobs: Knobs, rng: &SimRng) -> Self {
        let nodes: Vec<NodeId> = (knobs.first_node..knobs.first_node + knobs.nodes)
            .map(NodeId::new)
            .collect();
        let drift = || {
            let max = u64::from(knobs.drift_ppm_max.unsigned_abs());
            let drawn = i32::try_from(rng.below(2 * max + 1)).unwrap_or(0);
            drawn - knobs.drift_ppm_max
        };
        Self {
            members: nodes
                .iter()
                .map(|node| (*node, member(*node, knobs.peer_names)))
                .collect(),
            drifts: nodes.iter().map(|node| (*node, drift())).collect(),
            knobs,
            moved: AtomicBool::new(false),
            backups: Mutex::default(),
        }
    }

    /// Gives nodes a new peer port from their next start on, with only the first node as a seed.
    pub(crate) fn move_peers(&self) {
        self.moved.store(true, Ordering::Relaxed);
    }

    /// Where peers reach `node` now.
    pub(crate) fn peer_address(&self, node: NodeId) -> SocketAddr {
        let port = if self.moved.load(Ordering::Relaxed) {
            MOVED_PEER_PORT
        } else {
            PEER_PORT
        };
        address(node, port)
    }

    /// The membership record of `node` as a learner.
    pub(crate) fn learner(&self, node: NodeId) -> Member {
        Member {
            voter: false,
            ..member(node, self.knobs.peer_names)
        }
    }

    /// The initial members.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.members.keys().copied()
    }

    pub(super) fn drift_ppm(&self, node: NodeId) -> i32 {
        self.drifts.get(&node).copied().unwrap_or(0)
    }

    /// The start options of `node`.
    pub(super) fn options(&self, node: NodeId, clock: Arc<NodeClock>) -> NodeOptions {
        let material = if self.knobs.sharded {
            super::shards::certificates::material(self.knobs.cluster, node, clock)
        } else {
            certificates::material(node, clock)
        };
        let port = if self.knobs.client_tls {
            certificates::port(&material)
        } else {
            PortTls::plaintext()
        };
        let (members, advertised, seeds) = if self.moved.load(Ordering::Relaxed) {
            let own = Member {
                peer: self.peer_address(node).to_string(),
                ..member(node, false)
            };
            let first = self.members.keys().next();
            let seeds = first.map(|first| self.peer_address(*first).to_string());
            (BTreeMap::new(), Some(own), seeds.into_iter().collect())
        } else {
            // Otherwise discovery would spread the address that never changes.
            let own = self.knobs.peer_names.then(|| member(node, true));
            (self.members.clone(), own, Vec::new())
        };
        let addresses = NodeAddresses {
            client: address(node, CLIENT_PORT),
            peer: self.peer_address(node),
            http: address(node, HTTP_PORT),
            resp: Some(address(node, RESP_PORT)),
        };
        NodeOptions {
            members,
            advertised,
            seeds,
            timing: self.knobs.timing,
            client_tls: port.clone(),
            resp_tls: port,
            telemetry: TelemetryMode::Off,
            database: self.knobs.database.clone(),
            disk_free_min: self.knobs.disk_free_min,
            retention: self.knobs.retention,
            entries: self.knobs.entries,
            features: self.knobs.features,
            holds_upgrade: self.knobs.holds_upgrade,
            resp_order: self.knobs.resp_order,
            resp_outage: self.knobs.resp_outage,
            ..NodeOptions::new(
                node,
                self.knobs.cluster,
                DIRECTORY.into(),
                addresses,
                material,
            )
        }
    }
}

/// The membership record of `node` as a voter.
fn member(node: NodeId, is_named: bool) -> Member {
    let peer = if is_named {
        format!("{}:{PEER_PORT}", peer_name(node))
    } else {
        address(node, PEER_PORT).to_string()
    };
    Member {
        name: format!("n{node}"),
        peer,
        client: address(node, CLIENT_PORT).to_string(),
        http: address(node, HTTP_PORT).to_string(),
        voter: true,
        ..Member::default()
    }
}

/// A client of the client ports of `nodes`. It writes in a session.
pub(crate) fn client(nodes: &[NodeId], transport: Arc<dyn Transport>, rng: &SimRng) -> Client {
    let endpoint = |node: &NodeId| address(*node, CLIENT_PORT).to_string();
    Client::builder()
        .endpoints(nodes.iter().map(endpoint))
        .exactly_once(true)
        .transport(transport)
        .rng(Arc::new(rng.clone()))
        .build()
        .expect("the address has a port")
}

/// The socket address of `port` on `node`.
pub(crate) fn address(node: NodeId, port: u16) -> SocketAddr {
    SocketAddr::new(Host::Node(node).address(), port)
}
