//! Tests authentication and calls over loopback peer links.

use std::future::pending;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use kelp_admin::certs::{Authority, Bundle, node_name};
use kelp_admin::lock::lock;
use kelp_client::{BoxStream, TokioTransport, Transport};
use kelp_raft::{BusError, HandleError, PeerBus, PeerClass, PeerHandler};
use kelp_seams::{SeededRng, WallMillis};
use kelp_state::{Boot, ClusterId, DatabaseId, NodeId, StateError};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio_rustls::client::TlsStream;

use super::pipe::FramePipe;
use super::{
    DirectoryBook, FrameKind, Hello, PeerHealth, PeerLimits, PeerLinks, PeerOptions, PeerServer,
    RefusalReason,
};
use crate::security::tls::fixtures::{
    CLUSTER, START, authority, client_config, clock_at, node_bundle,
};
use crate::security::tls::{PeerTls, TlsMaterial, default_provider};

mod calls;
mod directories;
mod frames;
mod names;
mod secrets;
mod security;

/// Longer than anything here takes; a test that reaches it has failed.
const TEST_TIMEOUT: Duration = Duration::from_secs(20);

type Reply = BoxFuture<'static, Result<Bytes, BusError>>;

/// The CA of the cluster.
static AUTHORITY: LazyLock<Authority> = LazyLock::new(|| authority(1));

fn node_id(number: u16) -> NodeId {
    NodeId::new(number)
}

/// The directory of a node that was never emptied.
fn directory(number: u16) -> DatabaseId {
    DatabaseId::from_bytes([u8::try_from(number).unwrap(); 16])
}

/// A state that knows the directories of some nodes.
struct Known(fn(NodeId) -> Option<DatabaseId>);

impl DirectoryBook for Known {
    fn directory_of(&self, node: NodeId) -> Result<Option<DatabaseId>, StateError> {
        Ok(self.0(node))
    }
}

/// What the links of a node are made of.
struct Setup {
    bundle: Bundle,
    wall: WallMillis,
    limits: PeerLimits,
    transport: Arc<dyn Transport>,
    directory: DatabaseId,
    known: Known,
}

/// The links of a member whose state knows the directories of all nodes.
fn links(number: u16) -> PeerLinks {
    links_with(number, |_| {})
}

fn links_with(number: u16, change: impl FnOnce(&mut Setup)) -> PeerLinks {
    let mut setup = Setup {
        bundle: node_bundle(&AUTHORITY, number),
        wall: START,
        limits: PeerLimits::default(),
        transport: Arc::new(TokioTransport),
        directory: directory(number),
        known: Known(|node| Some(directory(node.get()))),
    };
    change(&mut setup);
    let (node, clock) = (node_id(number), clock_at(setup.wall));
    let material = TlsMaterial::from_bundle(&setup.bundle, default_provider(), clock.clone());
    let tls = PeerTls::new(&material.unwrap(), CLUSTER, node).unwrap();
    let options = PeerOptions {
        node,
        boot: Boot::new(1),
        directory: setup.directory,
        limits: setup.limits,
    };
    let (rng, known) = (SeededRng::new(number.into()), Arc::new(setup.known));
    PeerLinks::start(options, setup.transport, tls, clock, Arc::new(rng), known)
}

/// A node that listens on loopback.
struct TestNode {
    links: PeerLinks,
    server: PeerServer,
    handler: Arc<Scripted>,
}

impl TestNode {
    async fn start(number: u16) -> Self {
        Self::over(links(number)).await
    }

    async fn over(links: PeerLinks) -> Self {
        let listener = TokioTransport.listen("127.0.0.1:0".parse().unwrap()).await;
        let handler = Arc::<Scripted>::default();
        let server = PeerServer::start(listener.unwrap(), &links, handler.clone()).unwrap();
        Self {
            links,
            server,
            handler,
        }
    }

    fn address(&self) -> String {
        self.server.local_addr().to_string()
    }

    /// Gives this node's address to `links`, and returns them.
    fn introduce(&self, links: PeerLinks) -> PeerLinks {
        links.set_peer_address(self.links.node(), self.address());
        links
    }

    /// The requests that have reached the handler.
    fn requests(&self) -> Vec<Bytes> {
        let seen = lock(&self.handler.seen);
        seen.iter().map(|(.., request)| request.clone()).collect()
    }

    async fn refused(&self, reason: RefusalReason) {
        let book = self.links.book();
        wait_until(|| book.refusals(reason) > 0).await;
        for other in RefusalReason::ALL {
            let expected = u64::from(other == reason);
            assert_eq!(book.refusals(other), expected, "refusals for {other:?}");
        }
    }

    async fn dial(&self) -> BoxStream {
        TokioTransport.connect(&self.address()).await.unwrap()
    }

    /// Runs the handshake of a client that is not Kelp's.
    async fn connect(&self, config: ClientConfig) -> std::io::Result<TlsStream<BoxStream>> {
        let name = ServerName::try_from(node_name(CLUSTER, self.links.node())).unwrap();
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        connector.connect(name, self.dial().await).await
    }

    /// Connects with the certificate of node `number`, and sends nothing.
    async fn connect_as(&self, number: u16) -> TlsStream<BoxStream> {
        let bundle = node_bundle(&AUTHORITY, number);
        let config = client_config(&AUTHORITY, Some(&bundle));
        self.connect(config).await.unwrap()
    }
}

async fn wait_until(condition: impl Fn() -> bool) {
    let reached = async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, reached)
        .await
        .expect("the condition is reached in time");
}

/// Queues a request before it returns.
fn send(links: &PeerLinks, peer: u16, class: PeerClass, request: &'static str) -> Reply {
    links.call(node_id(peer), class, request.into(), TEST_TIMEOUT)
}

fn call(links: &PeerLinks, peer: u16, request: &'static str) -> Reply {
    send(links, peer, PeerClass::Control, request)
}

#[track_caller]
fn assert_unreachable(result: Result<Bytes, BusError>, expected: &str) {
    match result {
        Err(BusError::Unreachable(reason)) if reason.contains(expected) => {}
        other => panic!("expected unreachable because of {expected:?}, got {other:?}"),
    }
}

fn health_of(links: &PeerLinks, peer: u16) -> PeerHealth {
    let health = links.health();
    let found = health
        .into_iter()
        .find(|peer_health| peer_health.node == node_id(peer));
    found.expect("the peer has a record")
}

fn hello(from: u16, target: u16) -> Hello {
    Hello {
        version_min: 1,
        version_max: 1,
        class: PeerClass::Control,
        cluster: CLUSTER,
        node: node_id(from),
        target: node_id(target),
        boot: Boot::new(1),
        directory: directory(from),
    }
}

/// Sends `hello`, and checks the kind of the frame that answers it.
async fn say_hello(
    stream: TlsStream<BoxStream>,
    hello: &Hello,
    answer: FrameKind,
) -> FramePipe<TlsStream<BoxStream>> {
    let mut pipe = FramePipe::new(stream);
    let mut payload = bytes::BytesMut::new();
    hello.encode(&mut payload);
    let payload = payload.freeze();
    pipe.write_frame(FrameKind::Hello, &payload).await.unwrap();
    assert_eq!(pipe.read_frame().await.unwrap().kind, answer);
    pipe
}

/// Whether the connection closes without another frame.
async fn is_closed<S>(pipe: &mut FramePipe<S>) -> bool
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin,
{
    let read = tokio::time::timeout(TEST_TIMEOUT, pipe.read_frame()).await;
    read.expect("the connection ends in time").is_err()
}

/// The feature version of every [`Scripted`].
const FEATURES: u32 = super::FEATURES_MIN;

/// Answers "echo.." with itself, "stuck" never, and "break" with an error; remembers what it saw.
#[derive(Default)]
struct Scripted {
    seen: Mutex<Vec<(NodeId, PeerClass, Bytes)>>,
}

impl PeerHandler for Scripted {
    fn handle(
        &self,
        from: NodeId,
        class: PeerClass,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, HandleError>> {
        lock(&self.seen).push((from, class, request.clone()));
        match request.as_ref() {
            b"stuck" => pending().boxed(),
            b"break" => ready(Err(HandleError::Stopped)).boxed(),
            _ => ready(Ok(request)).boxed(),
        }
    }

    fn features(&self) -> u32 {
        FEATURES
    }
}
