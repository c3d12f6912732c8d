//! The port for Redis clients: RESP (docs/formats/resp.md) on the same data as the client port.
//!
//! ```text
//! accept -> tls or plaintext -> connection (bytes, time) -> session (commands, replies in order)
//!                                                             |-> lane -> proposer, ReadIndex
//!                                                             '-> cursors of scans
//! ```
//!
//! Connection slots and the memory budget are shared with the client port. A client gets its slot
//! on accept, because Redis clients may connect long before they send a command. Differences from
//! Redis are listed in docs/operations/redis.md.

mod answer;
mod commands;
mod cursors;
mod glob;
mod info;
mod read;
mod session;
mod slots;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kelp_client::{BoxStream, Listener};
use kelp_raft::{GroupId, NodeId};
use kelp_seams::Monotonic;
use kelp_storage::Database;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::connections::PortContext;
use super::connections::caller::Caller;
use super::connections::connection;
use super::connections::connection::End;
use super::connections::connection_slots::ClientSlot;
use super::connections::log_panic;
use crate::base::accept::{AcceptLoop, asked_to_stop};
use crate::base::closing;
use crate::observe::{HandshakeRefusal, RespMetrics};
use crate::peer::PeerLinks;
use crate::security::tls::{Accepted, PortTls};

pub(crate) use commands::COMMAND_NAMES;
pub(crate) use cursors::{CURSOR, Cursors, decode_request, encode_reply};

use session::{Client, Session};

/// The name of the port in logs.
const PORT: &str = "redis";

/// Timeout for the first byte and the TLS handshake on a TLS-only port.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);

/// Maximum concurrent rejections. Further connections are closed without a message.
const REJECTING_COUNT_MAX: usize = 64;

const FULL: &str = "-ERR max number of clients reached\r\n";

const TLS_ONLY: &str = "-ERR this port speaks TLS only; give a certificate of this cluster\r\n";

/// State shared by all Redis connections.
pub(crate) struct RedisContext {
    /// State shared with the client port.
    port: Arc<PortContext>,
    database: Database,
    peers: RedisPeers,
    metrics: Arc<RespMetrics>,
    address: SocketAddr,
    started: Monotonic,
    /// Connections so far.
    clients: AtomicU64,
}

/// The parts needed to resolve scan cursors across nodes.
pub(crate) struct RedisPeers {
    pub(crate) links: PeerLinks,
    /// The group whose keys are scanned.
    pub(crate) group: GroupId,
    /// The cursors of this node.
    pub(crate) cursors: Arc<Cursors>,
}

impl RedisContext {
    /// The context of a port that listens at `address`.
    pub(crate) fn new(
        port: Arc<PortContext>,
        database: Database,
        peers: RedisPeers,
        metrics: Arc<RespMetrics>,
        address: SocketAddr,
    ) -> Self {
        Self {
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

    /// The number of a new client, from 1.
    fn next_client(&self) -> u64 {
        self.clients.fetch_add(1, Ordering::Relaxed) + 1
    }
}

/// Accepts connections until `stop` is set, then waits until all are drained.
pub(crate) async fn run(
    listener: Box<dyn Listener>,
    tls: PortTls,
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
        if let Some(slot) = context.port.slots.slot() {
            let (tls, context, stop) = (tls.clone(), Arc::clone(&context), stop.clone());
            connections.spawn(async move {
                let ended = meet_and_serve(stream, address, slot, &tls, context, stop).await;
                tracing::debug!(?ended, "redis connection ended");
            });
        } else if rejected.len() < REJECTING_COUNT_MAX {
            rejected.spawn(reject(stream, FULL));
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
    slot: ClientSlot,
    tls: &PortTls,
    context: Arc<RedisContext>,
    mut stop: watch::Receiver<bool>,
) -> io::Result<End> {
    // A plaintext client may stay idle for long before its first command.
    let time_max = if tls.allows_plaintext() {
        Duration::MAX
    } else {
        HANDSHAKE_TIME_MAX
    };
    let met = tokio::select! {
        met = tokio::time::timeout(time_max, tls.meet(stream)) => met?,
        _ = stop.wait_for(|stopped| *stopped) => return Ok(End::Drained),
    };
    if let Err(error) = &met {
        let connections = context.port.slots.metrics();
        connections.handshake_failed(PORT, address, error);
    }
    match met? {
        Accepted::Ready(stream) => {
            let caller = Caller::of(address, &stream);
            let port = Arc::clone(&context.port);
            let _counted = context.metrics.connected();
            let now = port.clock.monotonic();
            let client = Client::new(context.next_client(), address, caller, now);
            let session = Session::new(context, client, slot);
            connection::serve(stream, None, session, port, stop).await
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
    stream.write_all(text.as_bytes()).await?;
    let (mut reader, mut writer) = tokio::io::split(stream);
    closing::close(&mut reader, &mut writer).await;
    Ok(())
}
