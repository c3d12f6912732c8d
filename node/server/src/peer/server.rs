//! The accepting side of the peer links, which authenticates peers.
//!
//! ```text
//! accept -> first byte -> TLS handshake -> hello -> identity check -> welcome -> Session
//!              |              |             |            |
//!              +--------------+-- refusal --+------------+--> one log line, a counter, close
//! ```
//!
//! Until the identity check a connection is unauthenticated. Such connections have a separate limit
//! and newer ones evict older ones, so that an outsider cannot lock peers out.
//!
//! No request reaches the handler until the certificate matches the node id in the hello. There is
//! one connection per peer and class: a new one closes the old one before its first request is
//! handled, so requests of the two are never reordered.

pub(super) mod session;
pub(super) mod unauthenticated;

use std::collections::HashMap;
use std::fmt::Display;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::BytesMut;
use kelp_admin::lock::lock;
use kelp_client::{BoxStream, Listener};
use kelp_raft::{PeerClass, PeerHandler};
use kelp_state::NodeId;
use tokio::io::AsyncBufReadExt;
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout, timeout_at};

use super::book::PeerRecord;
use super::dial::PeerStream;
use super::frame::{FrameError, FrameKind, Hello, Refusal, RefusalCode, VERSION, Welcome};
use super::pipe::FramePipe;
use super::{PeerLinks, RefusalReason};
use crate::base::accept::{AcceptLoop, LogLimit};
use crate::base::wrong_port;
use crate::security::tls::{FirstByte, sniff};
use session::Session;
use unauthenticated::{SlotPermit, UnauthenticatedConnections};

/// Timeout for sending a refusal.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);

/// The peer port of a node. Dropping it closes the port and all accepted connections.
pub struct PeerServer {
    address: SocketAddr,
    task: JoinHandle<()>,
    /// Ends the task when it is dropped.
    stop: oneshot::Sender<()>,
}

impl PeerServer {
    /// Accepts peers on `listener` and hands their requests to `handler`. Takes identity, limits
    /// and records from `links`. Must be called within a tokio runtime.
    pub fn start(
        listener: Box<dyn Listener>,
        links: &PeerLinks,
        handler: Arc<dyn PeerHandler>,
    ) -> io::Result<Self> {
        let address = listener.local_addr()?;
        let limits = links.limits();
        let acceptor = Acceptor {
            links: links.clone(),
            handler,
            sessions: Mutex::default(),
            unauthenticated: UnauthenticatedConnections::new(limits),
            refusal_log: Mutex::default(),
        };
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(accept_loop(listener, Arc::new(acceptor), stopped));
        Ok(Self {
            address,
            task,
            stop,
        })
    }

    /// The address listened on.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Closes the port and all accepted connections, and waits until they are gone. Requests whose
    /// handling has begun may still take effect; their replies are not sent.
    pub async fn stop(self) {
        drop(self.stop);
        // Only the end of the task matters, not its result.
        drop(self.task.await);
    }
}

async fn accept_loop(
    listener: Box<dyn Listener>,
    acceptor: Arc<Acceptor>,
    mut stopped: oneshot::Receiver<()>,
) {
    let mut accepting = AcceptLoop::new(listener, "peer");
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let (stream, address) = tokio::select! {
            accepted = accepting.next() => accepted,
            _ = &mut stopped => break,
        };
        let slot = acceptor.unauthenticated.enter(address.ip());
        let acceptor = Arc::clone(&acceptor);
        connections.spawn(async move {
            acceptor.serve(stream, slot, address).await;
        });
    }
    drop(accepting);
    connections.shutdown().await;
}

/// Answers a client that has a certificate and the wrong port. A peer's first frame is short, so it
/// begins with the zero byte of its length.
async fn refuse_clients(mut stream: PeerStream) -> Result<PeerStream, Refused> {
    let received = stream.fill_buf().await;
    let received = received.map_err(|error| Refused::new(RefusalReason::Hello, error))?;
    let Some(first) = received.first().copied().filter(|first| *first != 0) else {
        return Ok(stream);
    };
    wrong_port::answer(stream, "peer", first).await;
    Err(Refused::new(RefusalReason::Hello, "not the peer protocol"))
}

struct Refused {
    reason: RefusalReason,
    detail: String,
}

impl Refused {
    fn new(reason: RefusalReason, detail: impl Display) -> Self {
        let detail = detail.to_string();
        Self { reason, detail }
    }
}

struct Acceptor {
    links: PeerLinks,
    handler: Arc<dyn PeerHandler>,
    sessions: Mutex<Sessions>,
    unauthenticated: Arc<UnauthenticatedConnections>,
    refusal_log: Mutex<LogLimit>,
}

/// The session of each peer and class.
#[derive(Default)]
struct Sessions {
    open: HashMap<(NodeId, PeerClass), Slot>,
    next_serial: u64,
}

struct Slot {
    serial: u64,
    /// Tells the session to end.
    stop: oneshot::Sender<()>,
    /// Resolves when it has ended.
    ended: oneshot::Receiver<()>,
}

impl Acceptor {
    async fn serve(&self, stream: BoxStream, mut slot: SlotPermit, address: SocketAddr) {
        let admitted = tokio::select! {
            admitted = self.admit(stream) => admitted,
            () = slot.lost() => Err(Refused::new(
                RefusalReason::Busy,
                "too many unauthenticated connections",
            )),
        };
        drop(slot);
        let ended = match admitted {
            Ok(Some((pipe, hello, record))) => {
                self.run_session(pipe, &hello, &record, address).await
            }
            Ok(None) => Ok(()),
            Err(refused) => Err(refused),
        };
        if let Err(refused) = ended {
            self.log_refusal(address, &refused);
        }
    }

    /// Runs the handshake and its checks. Returns `None` for an identity probe.
    async fn admit(
        &self,
        stream: BoxStream,
    ) -> Result<Option<(FramePipe<PeerStream>, Hello, Arc<PeerRecord>)>, Refused> {
        let limits = self.links.limits();
        let shaken = timeout(limits.handshake, self.handshake(stream)).await;
        let stream = shaken.map_err(|_| Refused::new(RefusalReason::Slow, "slow handshake"))??;
        let until = Instant::now() + limits.hello;
        let slow = |_| Refused::new(RefusalReason::Slow, "slow hello");
        let stream = timeout_at(until, refuse_clients(stream)).await;
        let mut pipe = FramePipe::new(stream.map_err(slow)??);
        let frame = timeout_at(until, pipe.read_frame()).await.map_err(slow)?;
        // With TLS 1.3 the dialler learns late of a rejected certificate; it shows here as EOF.
        let frame = frame.map_err(|error| Refused::new(RefusalReason::Hello, error))?;
        if frame.kind == FrameKind::Ping {
            return Ok(None);
        }
        let checked = read_hello(frame.kind, &frame.payload)
            .map_err(|error| Refused::new(RefusalReason::Hello, error))
            .and_then(|hello| self.check(&pipe, hello));
        match checked {
            Err(refused) => {
                send_refusal(&mut pipe, &refused).await;
                Err(refused)
            }
            Ok((hello, record)) => Ok(Some((pipe, hello, record))),
        }
    }

    async fn handshake(&self, stream: BoxStream) -> Result<PeerStream, Refused> {
        let failed = |error| Refused::new(RefusalReason::Handshake, error);
        let sniffed = timeout(self.links.limits().first_byte, sniff(stream)).await;
        let sniffed = sniffed.map_err(|_| Refused::new(RefusalReason::Slow, "says nothing"))?;
        let (first, stream) = sniffed.map_err(failed)?;
        if first == FirstByte::Plaintext {
            if let Some(first) = stream.first() {
                wrong_port::answer(stream, "peer", first).await;
            }
            let detail = "plaintext, this port speaks tls only";
            return Err(Refused::new(RefusalReason::Plaintext, detail));
        }
        self.links.tls().accept_link(stream).await.map_err(failed)
    }

    fn check(
        &self,
        pipe: &FramePipe<PeerStream>,
        hello: Hello,
    ) -> Result<(Hello, Arc<PeerRecord>), Refused> {
        let tls = self.links.tls();
        if hello.version_min > VERSION || hello.version_max < VERSION {
            let (low, high) = (hello.version_min, hello.version_max);
            let detail = format!("peer speaks versions {low} to {high}, this node {VERSION}");
            return Err(Refused::new(RefusalReason::Hello, detail));
        }
        if hello.cluster != tls.cluster() {
            let detail = format!(
                "peer belongs to cluster {}, this node to {}",
                hello.cluster,
                tls.cluster()
            );
            return Err(Refused::new(RefusalReason::Cluster, detail));
        }
        tls.verify_peer(pipe.stream(), hello.node)
            .map_err(|error| Refused::new(RefusalReason::Identity, error))?;
        if hello.target != tls.node() || hello.node == tls.node() {
            let (from, target, own) = (hello.node, hello.target, tls.node());
            let detail = format!("node {from} looks for node {target}, this is node {own}");
            return Err(Refused::new(RefusalReason::Target, detail));
        }
        let directory = self
            .links
            .context()
            .check_directory(hello.node, hello.directory);
        directory.map_err(|refusal| {
            let reason = match refusal.code {
                RefusalCode::Emptied => RefusalReason::Emptied,
                RefusalCode::Other => RefusalReason::Busy,
            };
            Refused::new(reason, refusal.text)
        })?;
        let record = self.links.book().record(hello.node);
        let record = record.ok_or_else(|| Refused::new(RefusalReason::Busy, "too many peers"))?;
        Ok((hello, record))
    }

    async fn run_session(
        &self,
        mut pipe: FramePipe<PeerStream>,
        hello: &Hello,
        record: &Arc<PeerRecord>,
        address: SocketAddr,
    ) -> Result<(), Refused> {
        let (stop, stopped) = oneshot::channel();
        // Dropped when this function ends, which tells a successor that this session is gone.
        let (_alive, ended) = oneshot::channel();
        let Some(serial) = self.replace_session(hello, stop, ended).await else {
            let refused = Refused::new(RefusalReason::Busy, "too many connections of peers");
            send_refusal(&mut pipe, &refused).await;
            return Err(refused);
        };
        let open = record.accepted(hello.class);
        // Register before the welcome, after which signed heartbeats may arrive.
        let _secret = open.hold_secret(self.links.tls(), pipe.stream(), hello.node);
        let mut welcome = BytesMut::new();
        Welcome {
            version: VERSION,
            cluster: self.links.tls().cluster(),
            node: self.links.tls().node(),
            boot: self.links.context().boot,
            directory: self.links.context().directory,
            features: self.handler.features(),
        }
        .encode(&mut welcome);
        pipe.push(FrameKind::Welcome, 0, &welcome.freeze());
        pipe.lift_limit();
        let handler = Arc::clone(&self.handler);
        let links = self.links.context();
        let record = Arc::clone(record);
        let session = Session::new(pipe, hello.node, hello.class, handler, record, links);
        let end = tokio::select! {
            end = session.run() => end,
            _ = stopped => Ok(()),
        };
        if let Err(error) = end {
            open.failed(&error.to_string());
            let refusal = error
                .get_ref()
                .and_then(|error| error.downcast_ref::<Refusal>());
            if let Some(refusal) = refusal {
                self.links.context().refused_by(hello.node, refusal);
            }
            let (peer, class) = (hello.node.get(), hello.class);
            tracing::debug!(peer, ?class, %address, %error, "peer connection ended");
        }
        let mut sessions = lock(&self.sessions);
        let key = (hello.node, hello.class);
        let own = sessions.open.get(&key);
        if own.is_some_and(|slot| slot.serial == serial) {
            sessions.open.remove(&key);
        }
        Ok(())
    }

    /// Replaces the session of this peer and class and waits for its end. `None` at the limit.
    async fn replace_session(
        &self,
        hello: &Hello,
        stop: oneshot::Sender<()>,
        ended: oneshot::Receiver<()>,
    ) -> Option<u64> {
        let (serial, older) = {
            let mut sessions = lock(&self.sessions);
            let key = (hello.node, hello.class);
            let full = sessions.open.len() >= self.links.limits().connections;
            if full && !sessions.open.contains_key(&key) {
                return None;
            }
            let serial = sessions.next_serial;
            sessions.next_serial += 1;
            let slot = Slot {
                serial,
                stop,
                ended,
            };
            (serial, sessions.open.insert(key, slot))
        };
        if let Some(older) = older {
            // Both fail only if the older session has already ended.
            older.stop.send(()).ok();
            drop(older.ended.await);
        }
        Some(serial)
    }

    fn log_refusal(&self, address: SocketAddr, refused: &Refused) {
        self.links.book().count_refusal(refused.reason);
        let Some(suppressed) = lock(&self.refusal_log).permits(Instant::now()) else {
            return;
        };
        let (reason, detail) = (refused.reason.label(), &refused.detail);
        tracing::warn!(%address, reason, detail, suppressed, "refused peer connection");
    }
}

fn read_hello(kind: FrameKind, payload: &[u8]) -> Result<Hello, FrameError> {
    if kind != FrameKind::Hello {
        return Err(FrameError::Unexpected(kind));
    }
    Hello::decode(payload)
}

/// Sends the refusal to the dialler, best effort.
async fn send_refusal(pipe: &mut FramePipe<PeerStream>, refused: &Refused) {
    let code = match refused.reason {
        RefusalReason::Emptied => RefusalCode::Emptied,
        _ => RefusalCode::Other,
    };
    let text = refused.detail.clone();
    let refusal = Refusal { code, text };
    // The connection is dropped next, whether or not the text arrived.
    drop(timeout(REFUSAL_TIMEOUT, pipe.refuse(&refusal)).await);
}
