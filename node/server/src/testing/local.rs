//! One node in memory, in tokio's paused time, and the connections to it.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::certs::{Authority, NodeRequest};
use crate::features::KNOWN_FEATURES;
use crate::node::{
    EntryLimits, Node, NodeLimits, NodeNetwork, NodeOptions, TelemetryMode, resident_memory,
};
use crate::tls::{PortTls, TlsMaterial, default_provider};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use kelp_client::{BoxStream, Datagrams, Listener, Transport};
use kelp_raft::{ClusterId, LogRetention, Member, NodeId, SNAPSHOT_BYTES_PER_SECOND, Timing};
use kelp_seams::{Clock, Monotonic, SeededRng, SteppedExecutor, WallMillis};
use kelp_storage::{DatabaseOptions, MemFs, Seams};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// The buffer size of a connection, per direction.
const STREAM_BYTES: usize = 64 << 10;

/// A clock that follows tokio's.
pub struct VirtualClock {
    start: Instant,
}

impl VirtualClock {
    pub fn new() -> Self {
        Self {
            start: Instant::now(),
        }
    }
}

impl Clock for VirtualClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic::default() + self.start.elapsed()
    }

    fn wall(&self) -> WallMillis {
        let elapsed = u64::try_from(self.start.elapsed().as_millis()).unwrap();
        WallMillis::new(1_800_000_000_000 + elapsed)
    }
}

type Listening = BTreeMap<SocketAddr, mpsc::UnboundedSender<BoxStream>>;

/// Connections in memory, without any delay.
#[derive(Clone, Default)]
pub struct LocalNetwork {
    listening: Arc<Mutex<Listening>>,
}

struct LocalListener {
    address: SocketAddr,
    streams: tokio::sync::Mutex<mpsc::UnboundedReceiver<BoxStream>>,
}

impl Listener for LocalListener {
    fn accept(&self) -> BoxFuture<'_, io::Result<(BoxStream, SocketAddr)>> {
        async {
            let stream = self.streams.lock().await.recv().await;
            Ok((stream.unwrap(), SocketAddr::from(([10, 0, 1, 0], 1))))
        }
        .boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.address)
    }
}

struct Deaf(SocketAddr);

impl Datagrams for Deaf {
    fn try_send_to(&self, datagram: &[u8], _target: SocketAddr) -> io::Result<usize> {
        Ok(datagram.len())
    }

    fn receive_from<'a>(
        &'a self,
        _buffer: &'a mut [u8],
    ) -> BoxFuture<'a, io::Result<(usize, SocketAddr)>> {
        std::future::pending().boxed()
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0)
    }
}

impl Transport for LocalNetwork {
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        let (sender, streams) = mpsc::unbounded_channel();
        self.listening.lock().unwrap().insert(address, sender);
        let listener = LocalListener {
            address,
            streams: tokio::sync::Mutex::new(streams),
        };
        ready(Ok(Box::new(listener) as Box<dyn Listener>)).boxed()
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        let address: SocketAddr = address.parse().unwrap();
        let (here, there) = tokio::io::duplex(STREAM_BYTES);
        let listening = self.listening.lock().unwrap();
        let sent = listening
            .get(&address)
            .map(|any_client| any_client.send(Box::new(there)));
        let connected = match sent {
            Some(Ok(())) => Ok(Box::new(here) as BoxStream),
            _ => Err(io::Error::from(io::ErrorKind::ConnectionRefused)),
        };
        ready(connected).boxed()
    }

    fn bind_datagrams(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>> {
        ready(Ok(Box::new(Deaf(address)) as Box<dyn Datagrams>)).boxed()
    }

    fn resolve<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        ready(Ok(vec![address.parse().unwrap()])).boxed()
    }
}

/// A node, and the task that does its background work.
pub struct LocalNode {
    node: Node,
    work: JoinHandle<()>,
}

impl LocalNode {
    pub async fn stop(self) {
        self.node.stop(Duration::from_secs(5)).await;
        self.work.abort();
    }
}

/// Starts node 1, alone in its cluster.
pub async fn start_node(network: &LocalNetwork, clock: &Arc<VirtualClock>) -> LocalNode {
    let clock = Arc::clone(clock) as Arc<dyn Clock>;
    let rng = SeededRng::new(1);
    let authority = Authority::generate(ClusterId::new([7; 16]), clock.as_ref(), &rng).unwrap();
    let id = NodeId::new(1);
    let bundle = authority
        .issue_node(&NodeRequest::local(id), clock.as_ref(), &rng)
        .unwrap();
    let address = |port| SocketAddr::from(([10, 0, 0, 1], port));
    let member = Member {
        name: "n1".to_owned(),
        peer: address(4_801).to_string(),
        client: address(4_800).to_string(),
        http: address(4_802).to_string(),
        voter: true,
        ..Member::default()
    };
    let options = NodeOptions {
        node: id,
        cluster: authority.cluster(),
        directory: PathBuf::from("/data"),
        client: address(4_800),
        peer: address(4_801),
        http: address(4_802),
        resp: Some(address(6_379)),
        members: BTreeMap::from([(id, member)]),
        advertised: None,
        seeds: Vec::new(),
        timing: Timing::default(),
        material: TlsMaterial::from_bundle(&bundle, default_provider(), Arc::clone(&clock))
            .unwrap(),
        client_tls: PortTls::plaintext(),
        http_tls: PortTls::plaintext(),
        telemetry: TelemetryMode::default(),
        resp_tls: PortTls::plaintext(),
        limits: NodeLimits::default(),
        database: DatabaseOptions::default(),
        disk_free_min: 0,
        retention: LogRetention::default(),
        snapshot_bytes_per_second: SNAPSHOT_BYTES_PER_SECOND,
        features: KNOWN_FEATURES,
        entries: EntryLimits::default(),
        memory: resident_memory,
    };
    let executor = Arc::new(SteppedExecutor::new(Arc::clone(&clock)));
    let seams = Seams {
        vfs: Arc::new(MemFs::default()),
        clock,
        rng: Arc::new(rng),
        executor: Arc::clone(&executor) as Arc<dyn kelp_seams::Executor>,
    };
    let work = tokio::spawn(async move {
        loop {
            executor.run_until_idle();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    let network = NodeNetwork::new(Arc::new(network.clone()));
    let node = Node::start(options, seams, network).await.unwrap();
    LocalNode { node, work }
}
