//! An in-memory network of scripted nodes.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, LocalBoxFuture};
use kelp_client::{
    BoxStream, Client, ClientBuilder, Connection, ConnectionOptions, Datagrams, Listener, Transport,
};
use kelp_seams::{Rng, SeededRng};
use kelp_wire::{
    ClusterId, Decode, FEATURE_REDIS, FrameLimits, HELLO_VERSION, HelloReply, NodeId, Opcode,
    ReadOptions, Request, RequestId, Response, ResponseFields, Revision, Status, WriteOptions,
    decode_request, encode_error, encode_response,
};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, WriteHalf, duplex};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;

pub(crate) const CLUSTER: ClusterId = ClusterId::new([0xCE; 16]);

/// The default buffer size of a connection, per direction.
const STREAM_BYTES: usize = 64 * 1024;

/// Timeout for expected events. Time is paused, so a long one costs nothing.
const TIMEOUT: Duration = Duration::from_mins(10);

/// A network on which some addresses have a node.
#[derive(Default)]
pub(crate) struct Network {
    nodes: Mutex<HashMap<String, MockListener>>,
    names: Mutex<HashMap<String, Vec<SocketAddr>>>,
    writes: Arc<AtomicUsize>,
}

struct MockListener {
    arrivals: mpsc::UnboundedSender<DuplexStream>,
    stream_bytes: usize,
}

impl Network {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self::default())
    }

    pub(crate) fn node(&self, address: &str) -> Node {
        self.node_with_buffer(address, STREAM_BYTES)
    }

    /// Makes a name stand for several addresses.
    pub(crate) fn name(&self, name: &str, addresses: &[&str]) {
        let addresses = addresses.iter().map(|text| text.parse());
        let addresses = addresses.collect::<Result<_, _>>().expect("addresses");
        let mut names = self.names.lock().expect("no test panics inside");
        names.insert(name.to_owned(), addresses);
    }

    /// A node whose streams buffer at most `stream_bytes` unread bytes.
    pub(crate) fn node_with_buffer(&self, address: &str, stream_bytes: usize) -> Node {
        let (sender, arrivals) = mpsc::unbounded_channel();
        let listener = MockListener {
            arrivals: sender,
            stream_bytes,
        };
        let mut nodes = self.nodes.lock().expect("no test panics inside");
        nodes.insert(address.to_owned(), listener);
        Node { arrivals }
    }

    /// How many writes clients have made in all.
    pub(crate) fn writes(&self) -> usize {
        self.writes.load(Ordering::Relaxed)
    }

    fn open(&self, address: &str) -> io::Result<BoxStream> {
        let nodes = self.nodes.lock().expect("no test panics inside");
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        let listener = nodes.get(address).ok_or_else(refused)?;
        let (near, far) = duplex(listener.stream_bytes);
        listener.arrivals.send(far).map_err(|_| refused())?;
        let (reading, stream) = tokio::io::split(near);
        let writes = Arc::clone(&self.writes);
        Ok(Box::new(tokio::io::join(
            reading,
            CountedWrites { stream, writes },
        )))
    }
}

impl Transport for Network {
    fn listen(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        async { Err(io::ErrorKind::Unsupported.into()) }.boxed()
    }

    fn connect<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<BoxStream>> {
        async move { self.open(address) }.boxed()
    }

    fn bind_datagrams(&self, _: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Datagrams>>> {
        async { Err(io::ErrorKind::Unsupported.into()) }.boxed()
    }

    fn resolve<'a>(&'a self, name: &'a str) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        let names = self.names.lock().expect("no test panics inside");
        let found = names.get(name).cloned();
        async { found.ok_or(io::ErrorKind::Unsupported.into()) }.boxed()
    }
}

struct CountedWrites {
    stream: WriteHalf<DuplexStream>,
    writes: Arc<AtomicUsize>,
}

impl AsyncWrite for CountedWrites {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.writes.fetch_add(1, Ordering::Relaxed);
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

/// A mock node. It accepts connections, and the test scripts its replies.
pub(crate) struct Node {
    arrivals: mpsc::UnboundedReceiver<DuplexStream>,
}

impl Node {
    /// The next connection, before hello.
    pub(crate) async fn accept_raw(&mut self) -> Peer {
        let stream = timeout(TIMEOUT, self.arrivals.recv())
            .await
            .expect("a connection comes in time")
            .expect("the network is there");
        Peer {
            stream: Box::new(stream),
            buffer: BytesMut::new(),
        }
    }

    /// The next connection, after an accepted hello.
    pub(crate) async fn accept(&mut self) -> Peer {
        let mut peer = self.accept_raw().await;
        let hello = peer.next().await;
        assert_eq!(hello.opcode, Opcode::Hello);
        peer.accept_hello(&hello).await;
        peer
    }

    /// The next connection, after a TLS handshake and an accepted hello.
    pub(crate) async fn accept_tls(&mut self, acceptor: &TlsAcceptor) -> io::Result<Peer> {
        let mut peer = self.accept_raw().await;
        peer.stream = Box::new(acceptor.accept(peer.stream).await?);
        let hello = peer.next().await;
        peer.accept_hello(&hello).await;
        Ok(peer)
    }

    /// The next connection, after its first request was answered with `value`.
    pub(crate) async fn answer_first(&mut self, value: &[u8]) -> Peer {
        let mut peer = self.accept().await;
        peer.answer_next(value).await;
        peer
    }

    /// The next connection, after its first request was refused.
    pub(crate) async fn refuse_first(&mut self, status: Status) -> Peer {
        let mut peer = self.accept().await;
        peer.refuse_next(status).await;
        peer
    }

    /// The next connection, after its first request was read and not answered.
    pub(crate) async fn ignore_first(&mut self) -> Peer {
        let mut peer = self.accept().await;
        peer.next().await;
        peer
    }

    /// Whether no connection waits.
    pub(crate) fn is_idle(&mut self) -> bool {
        self.arrivals.try_recv().is_err()
    }
}

/// A request as a node saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Received {
    pub(crate) id: RequestId,
    pub(crate) opcode: Opcode,
    pub(crate) key: Vec<u8>,
    pub(crate) deadline: Option<Duration>,
    pub(crate) text: String,
}

impl Received {
    fn new(id: RequestId, request: &Request<'_>) -> Self {
        let (key, deadline) = match request {
            Request::Put { key, options, .. } => (key.to_vec(), options.deadline),
            Request::Get { key, options, .. } => (key.to_vec(), options.deadline),
            Request::Redis { options, .. } => (Vec::new(), options.deadline),
            Request::Scan(scan) => (scan.cursor.unwrap_or(scan.start).to_vec(), None),
            // No test looks at the key or the deadline of another request.
            _ => (Vec::new(), None),
        };
        Self {
            id,
            opcode: request.opcode(),
            key,
            deadline,
            text: format!("{request:?}"),
        }
    }

    /// A response to it without fields.
    pub(crate) fn response<'a>(&self, status: Status, value: &'a [u8]) -> Response<'a> {
        Response {
            value,
            ..Response::new(self.id, self.opcode, status)
        }
    }

    /// Asserts that its debug text has all of `parts`.
    #[track_caller]
    pub(crate) fn assert_has(&self, parts: &[&str]) {
        for part in parts {
            assert!(self.text.contains(part), "{part} in {}", self.text);
        }
    }
}

/// The node's end of one connection.
pub(crate) struct Peer {
    stream: BoxStream,
    buffer: BytesMut,
}

impl Peer {
    pub(crate) async fn next(&mut self) -> Received {
        self.next_or_end().await.expect("the client is still there")
    }

    /// The next request; `None` when the client closed the connection.
    pub(crate) async fn next_or_end(&mut self) -> Option<Received> {
        loop {
            match decode_request(&self.buffer, &FrameLimits::FULL).expect("clients send frames") {
                Decode::Frame {
                    consumed,
                    id,
                    request,
                    ..
                } => {
                    let received =
                        Received::new(id, &request.expect("clients send sound requests"));
                    self.buffer.advance(consumed);
                    return Some(received);
                }
                Decode::Incomplete { .. } => {
                    let read = timeout(TIMEOUT, self.stream.read_buf(&mut self.buffer))
                        .await
                        .expect("a request comes in time")
                        .expect("memory does not fail");
                    if read == 0 {
                        return None;
                    }
                }
            }
        }
    }

    pub(crate) async fn next_many(&mut self, count: usize) -> Vec<Received> {
        let mut all = Vec::new();
        for _ in 0..count {
            all.push(self.next().await);
        }
        all
    }

    /// Reads the available bytes without parsing them, and returns their count.
    pub(crate) async fn take_some(&mut self) -> usize {
        self.buffer.reserve(STREAM_BYTES);
        let read = self.stream.read_buf(&mut self.buffer).await;
        read.expect("memory does not fail")
    }

    pub(crate) async fn send_bytes(&mut self, bytes: &[u8]) {
        // Some tests close the client on purpose.
        if self.stream.write_all(bytes).await.is_ok() {
            let _flushed = self.stream.flush().await;
        }
    }

    pub(crate) async fn send(&mut self, response: &Response<'_>) {
        let mut out = BytesMut::new();
        encode_response(&mut out, response);
        self.send_bytes(&out).await;
    }

    pub(crate) async fn accept_hello(&mut self, hello: &Received) {
        let reply = HelloReply {
            version: HELLO_VERSION,
            features: FEATURE_REDIS,
            cluster: CLUSTER,
            node: NodeId::new(1),
        };
        self.send(&hello.response(Status::Ok, &reply.encode()))
            .await;
    }

    /// Answers `ok` with a revision and a value.
    pub(crate) async fn answer(&mut self, received: &Received, value: &[u8]) {
        let response = Response {
            fields: ResponseFields::with_revision(Revision::new(65_536)),
            ..received.response(Status::Ok, value)
        };
        self.send(&response).await;
    }

    /// Answers the next request with `ok` and a value.
    pub(crate) async fn answer_next(&mut self, value: &[u8]) {
        let received = self.next().await;
        self.answer(&received, value).await;
    }

    /// Refuses the next request.
    pub(crate) async fn refuse_next(&mut self, status: Status) {
        let received = self.next().await;
        self.refuse(&received, status).await;
    }

    pub(crate) async fn refuse(&mut self, received: &Received, status: Status) {
        self.refuse_for(received, status, None).await;
    }

    pub(crate) async fn refuse_for(
        &mut self,
        received: &Received,
        status: Status,
        retry_after: Option<Duration>,
    ) {
        let fields = ResponseFields {
            retry_after,
            ..ResponseFields::default()
        };
        let (mut out, opcode) = (BytesMut::new(), received.opcode.to_byte());
        encode_error(
            &mut out,
            received.id,
            opcode,
            status,
            &fields,
            "as scripted",
        );
        self.send_bytes(&out).await;
    }

    /// Answers every request with its key until the client goes.
    pub(crate) async fn answer_with_keys(mut self) {
        while let Some(received) = self.next_or_end().await {
            self.answer(&received, &received.key.clone()).await;
        }
    }
}

/// The result of `call` while `nodes` serve it, which they do until the client leaves.
pub(crate) fn served<'a, T>(
    call: impl Future<Output = T> + 'a,
    nodes: impl Future<Output = ()> + 'a,
) -> LocalBoxFuture<'a, T> {
    Box::pin(async move {
        tokio::select! {
            result = call => result,
            () = nodes => panic!("the client left"),
        }
    })
}

pub(crate) fn put<'a>(key: &'a [u8], value: &'a [u8]) -> Request<'a> {
    Request::Put {
        database: 0,
        key,
        value,
        options: WriteOptions::default(),
    }
}

pub(crate) fn get(key: &[u8]) -> Request<'_> {
    Request::Get {
        database: 0,
        key,
        without_value: false,
        options: ReadOptions::default(),
    }
}

pub(crate) fn within(duration: Duration) -> Instant {
    Instant::now() + duration
}

pub(crate) fn soon() -> Instant {
    within(Duration::from_secs(5))
}

/// A connection to a fresh node, with the node's end of it.
pub(crate) async fn connected(options: &ConnectionOptions) -> (Connection, Peer, Arc<Network>) {
    connected_with_buffer(options, STREAM_BYTES).await
}

pub(crate) async fn connected_with_buffer(
    options: &ConnectionOptions,
    stream_bytes: usize,
) -> (Connection, Peer, Arc<Network>) {
    let network = Network::new();
    let mut node = network.node_with_buffer("a:1", stream_bytes);
    let (connection, peer) = tokio::join!(
        Connection::open(network.as_ref(), "a:1", options, soon()),
        node.accept()
    );
    (connection.expect("the node accepts"), peer, network)
}

/// Starts at the first endpoint and uses no session, so a write sends only one request.
pub(crate) fn builder(network: &Arc<Network>, endpoints: &[&str]) -> ClientBuilder {
    Client::builder()
        .endpoints(endpoints.iter().copied())
        .exactly_once(false)
        .transport(Arc::clone(network) as Arc<dyn Transport>)
        .rng(Arc::new(SeededRng::new(seed_for_first(endpoints.len()))))
}

pub(crate) fn client(network: &Arc<Network>, endpoints: &[&str]) -> Client {
    builder(network, endpoints)
        .build()
        .expect("endpoints are sound")
}

/// A client, and its only node.
pub(crate) fn one_node() -> (Client, Node) {
    one_node_with(|builder| builder)
}

/// Like `one_node`, with further options of the client.
pub(crate) fn one_node_with(
    options: impl FnOnce(ClientBuilder) -> ClientBuilder,
) -> (Client, Node) {
    let network = Network::new();
    let client = options(builder(&network, &["a:1"])).build();
    (client.expect("endpoints are sound"), network.node("a:1"))
}

/// A client, and its two nodes in the order in which it tries them.
pub(crate) fn two_nodes() -> (Client, Node, Node) {
    let network = Network::new();
    let client = client(&network, &["a:1", "b:1"]);
    (client, network.node("a:1"), network.node("b:1"))
}

/// A seed whose first number chooses endpoint 0.
fn seed_for_first(endpoints: usize) -> u64 {
    let endpoints = u64::try_from(endpoints).expect("a handful");
    (0..1_000)
        .find(|seed| SeededRng::new(*seed).next_u64().is_multiple_of(endpoints))
        .expect("every third seed or so")
}
