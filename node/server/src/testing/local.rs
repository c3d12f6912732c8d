//! Nodes in memory, in tokio's paused time.
//!
//! Nothing here takes time or fails by chance. The simulator has the disks and networks that do.

mod executor;
mod network;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kelp_admin::certs::{Authority, NodeRequest};
use kelp_seams::{Clock, ManualClock, Monotonic, SeededRng, WallMillis};
use kelp_state::{ClusterId, Member, NodeId};
use kelp_storage::Seams;
use kelp_storage::testing::MemFs;
use tokio::time::Instant;

use crate::node::{Node, NodeAddresses, NodeNetwork, NodeOptions};
use crate::security::tls::{TlsMaterial, default_provider};

pub use executor::{LocalExecutor, Work};
pub use network::LocalNetwork;

pub const CLIENT_PORT: u16 = 4_800;
const PEER_PORT: u16 = 4_801;
pub const HTTP_PORT: u16 = 4_802;
pub const REDIS_PORT: u16 = 6_379;

/// The wall time at which virtual time begins.
const START_MILLIS: u64 = 1_800_000_000_000;

/// What the nodes of a cluster share.
pub struct LocalCluster {
    /// The network as the clients see it.
    pub network: LocalNetwork,
    authority: Authority,
    rng: Arc<SeededRng>,
    founder_count: u8,
}

impl LocalCluster {
    /// The nodes from 1 to `founder_count` found it. Any other joins through node 1.
    pub fn new(founder_count: u8, seed: u64) -> Self {
        let (clock, rng) = (ManualClock::new(), Arc::new(SeededRng::new(seed)));
        clock.set_wall(WallMillis::new(START_MILLIS));
        let authority = Authority::generate(ClusterId::new([7; 16]), &clock, rng.as_ref());
        Self {
            network: LocalNetwork::default(),
            authority: authority.expect("keys can be made"),
            rng,
            founder_count,
        }
    }

    /// Prepares a node with an empty disk, on the current runtime.
    pub fn prepare(&self, number: u8, clock: Arc<dyn Clock>) -> LocalNode {
        let executor = LocalExecutor::start(Arc::clone(&clock));
        let host = address(number, 0).ip();
        LocalNode {
            options: self.options(number, Arc::clone(&clock)),
            seams: Seams {
                vfs: Arc::new(MemFs::default()),
                clock,
                rng: Arc::clone(&self.rng) as _,
                executor: Arc::clone(&executor) as _,
            },
            executor,
            network: NodeNetwork::new(Arc::new(self.network.seen_from(host))),
        }
    }

    fn options(&self, number: u8, clock: Arc<dyn Clock>) -> NodeOptions {
        let node = NodeId::new(number.into());
        let bundle = self
            .authority
            .issue_node(&NodeRequest::local(node), &*clock, &*self.rng)
            .expect("keys can be made");
        let (mut members, mut seeds) = (BTreeMap::new(), Vec::new());
        if number > self.founder_count {
            seeds.push(member(1).peer);
        } else {
            for founder in 1..=self.founder_count {
                members.insert(NodeId::new(founder.into()), member(founder));
            }
        }
        let addresses = NodeAddresses {
            client: address(number, CLIENT_PORT),
            peer: address(number, PEER_PORT),
            http: address(number, HTTP_PORT),
            resp: Some(address(number, REDIS_PORT)),
        };
        let material = TlsMaterial::from_bundle(&bundle, default_provider(), clock)
            .expect("the certificate is new");
        let cluster = self.authority.cluster();
        NodeOptions {
            members,
            advertised: Some(member(number)),
            seeds,
            ..NodeOptions::new(node, cluster, PathBuf::from("/data"), addresses, material)
        }
    }
}

/// A node that does not run yet. A test changes what it needs.
pub struct LocalNode {
    pub options: NodeOptions,
    pub seams: Seams,
    pub executor: Arc<LocalExecutor>,
    network: NodeNetwork,
}

impl LocalNode {
    pub async fn start(self) -> Node {
        let node = Node::start(self.options, self.seams, self.network);
        node.await.expect("the node starts")
    }
}

/// A port of the node with this number. The simulator has the same addresses.
pub fn address(number: u8, port: u16) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, number], port))
}

pub fn member(number: u8) -> Member {
    Member {
        name: format!("n{number}"),
        peer: address(number, PEER_PORT).to_string(),
        client: address(number, CLIENT_PORT).to_string(),
        http: address(number, HTTP_PORT).to_string(),
        voter: true,
        ..Member::default()
    }
}

/// A clock that follows that of the current runtime.
pub struct VirtualClock {
    start: Instant,
    passed: Duration,
}

impl VirtualClock {
    /// A clock on which the time `passed` has passed already.
    pub fn at(passed: Duration) -> Self {
        let start = Instant::now();
        Self { start, passed }
    }
}

impl Clock for VirtualClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic::default() + self.passed + self.start.elapsed()
    }

    fn wall(&self) -> WallMillis {
        WallMillis::new(START_MILLIS + self.monotonic().as_nanos() / 1_000_000)
    }
}
