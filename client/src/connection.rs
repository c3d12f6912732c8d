//! One pipelined connection to one node.
//!
//! ```text
//! caller: encode into `outgoing`, take a slot ──wake──▶ driver task: write batch ──▶ socket
//! caller ◀──wake── slot holds the reply ◀── driver task: read, match by id ◀──────── socket
//! ```
//!
//! A caller encodes its own frame, under a short lock, into the buffer that the driver writes
//! next; there is no task, channel or timer per request. The driver first lets the other ready
//! tasks of its runtime run, so that their frames leave in the same write.
//!
//! Invariants:
//! - A request id is not reused until its reply arrives or the connection closes, so a late reply
//!   never reaches another request.
//! - A request can have been executed only if its complete frame was written to the socket.
//! - Requests and bytes in flight stay within [`ConnectionOptions`]; further callers wait.

mod driver;
pub(crate) mod handshake;
mod in_flight;
mod liveness;
mod reply;
mod shared;
#[cfg_attr(not(feature = "tls"), path = "connection/without_tls.rs")]
mod tls;

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use kelp_wire::{ClusterId, Executed, FrameError, HelloReply, Request, RequestError};
use thiserror::Error;
use tokio::time::{Instant, timeout_at};

use crate::transport::Transport;
use shared::Shared;

pub use reply::{LeaderAddress, Reply};
pub use tls::Tls;

/// How a connection is opened and bounded.
#[derive(Clone, Debug)]
pub struct ConnectionOptions {
    /// TLS, with the identity of the client if it has one; plaintext without.
    pub tls: Option<Tls>,
    /// Name and password for the node; none by default.
    pub login: Option<Login>,
    /// The cluster that must answer; any by default.
    pub cluster: Option<ClusterId>,
    /// The ids of nodes that must not answer; none by default. If a load balancer leads to one of
    /// them, the address is dialled again.
    pub excluded_nodes: Vec<u16>,
    /// Requests in flight, abandoned ones included. 1,024 by default, at least 1.
    pub requests_max: usize,
    /// Bytes of request frames in flight. 16 MiB by default; a single larger frame goes alone.
    pub request_bytes_max: usize,
    /// Ping the node after this much silence while replies are pending. 1 s by default.
    pub ping_after: Duration,
    /// Close the connection after this much silence while replies are pending. 5 s by default.
    pub silence_max: Duration,
}

impl Default for ConnectionOptions {
    fn default() -> Self {
        Self {
            tls: None,
            login: None,
            cluster: None,
            excluded_nodes: Vec::new(),
            requests_max: 1_024,
            request_bytes_max: 16 * 1024 * 1024,
            ping_after: Duration::from_secs(1),
            silence_max: Duration::from_secs(5),
        }
    }
}

/// A name and its password. It is sent only over TLS or to a loopback address; see
/// [`Transport::connect_privately`].
#[derive(Clone)]
pub struct Login {
    /// The user, at most 255 bytes.
    pub user: String,
    /// The password.
    pub password: String,
}

impl std::fmt::Debug for Login {
    /// Shows the user only.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Login")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

/// Why a connection ended.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CloseReason {
    /// The socket failed.
    #[error("connection failed: {message}")]
    Failed {
        /// The socket error.
        message: String,
    },
    /// TLS failed: one side rejected the other's certificate, or their protocols differ.
    #[error("TLS failed: {message}")]
    Tls {
        /// The TLS error.
        message: String,
    },
    /// The node closed the connection.
    #[error("connection closed by the node")]
    ClosedByNode,
    /// The node reported a stream error and is about to close the connection.
    #[error("node aborted the connection: {message}")]
    GivenUpByNode {
        /// Text of the error frame.
        message: String,
    },
    /// The node sent an invalid frame.
    #[error("node broke the protocol: {0}")]
    BadFrame(FrameError),
    /// The node answered a request that is not in flight, or with another opcode.
    #[error("node sent a reply that fits no request")]
    UnexpectedReply,
    /// The node accepted the connection but did not answer in time, not even a ping.
    #[error("node fell silent")]
    Silent,
    /// The node did not read a request before its deadline.
    #[error("node stopped reading")]
    Stalled,
    /// The client dropped the connection, or its runtime shut down.
    #[error("connection was dropped")]
    Dropped,
    /// The node shuts down. It executed no request that it did not answer.
    #[error("node shuts down")]
    NodeStops,
}

/// Why a call on a connection has no reply.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CallError {
    /// The request breaks a limit of the protocol; nothing was sent.
    #[error("request is not allowed: {0}")]
    Invalid(RequestError),
    /// The deadline passed first.
    #[error("deadline passed")]
    TimedOut {
        /// Whether the request may have taken effect.
        executed: Executed,
    },
    /// The connection ended first.
    #[error("{reason}")]
    Lost {
        /// Why it ended.
        reason: CloseReason,
        /// Whether the request may have taken effect.
        executed: Executed,
    },
}

impl CallError {
    /// Whether the request may have taken effect. Reads have no effect: always `No`.
    pub fn executed(&self) -> Executed {
        match self {
            Self::Invalid(_) => Executed::No,
            Self::TimedOut { executed } | Self::Lost { executed, .. } => *executed,
        }
    }
}

/// A handle on a connection; clones share it, and it ends with the last of them.
#[derive(Clone)]
pub struct Connection {
    handle: Arc<Handle>,
    node_info: Arc<NodeInfo>,
}

/// The identity and address of the node.
struct NodeInfo {
    hello: HelloReply,
    address: String,
}

/// Keeps the connection open; dropping it stops the driver. Pending replies hold it too.
struct Handle {
    shared: Arc<Shared>,
}

impl Handle {
    fn try_start(
        self: &Arc<Self>,
        request: &Request<'_>,
        deadline: Instant,
    ) -> Result<Option<PendingReply>, CallError> {
        let slot = self.shared.enter(request, deadline)?;
        Ok(slot.map(|slot| PendingReply {
            handle: Arc::clone(self),
            slot: Some(slot),
        }))
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        // No caller is waiting, so the count of bytes sent does not matter.
        self.shared.close(&CloseReason::Dropped, 0);
    }
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection")
            .field("address", &self.node_info.address)
            .field("node", &self.node_info.hello.node)
            .finish_non_exhaustive()
    }
}

impl Connection {
    /// Opens a connection to "host:port", does the TLS handshake if asked to, and says hello.
    ///
    /// # Errors
    /// Nothing that was sent has any effect, whatever the error. See [`ConnectError`].
    pub async fn open(
        transport: &dyn Transport,
        address: &str,
        options: &ConnectionOptions,
        deadline: Instant,
    ) -> Result<Self, ConnectError> {
        let deadlines = handshake::Deadlines {
            dial: deadline,
            hello: deadline,
        };
        handshake::open(transport, address, options, deadlines).await
    }

    /// The node's answer to hello: version, cluster and node id.
    pub fn hello(&self) -> &HelloReply {
        &self.node_info.hello
    }

    /// The "host:port" that was dialled.
    pub fn address(&self) -> &str {
        &self.node_info.address
    }

    /// Why the connection ended, if it has. Calls after that fail as not executed.
    pub fn closed(&self) -> Option<CloseReason> {
        self.handle.shared.closed()
    }

    /// Whether two handles mean the same connection.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.handle, &other.handle)
    }

    /// Waits for in-flight capacity, sends a request and waits for its reply.
    ///
    /// Dropping the future abandons the reply, not the request. Use
    /// [`CallError::executed`] before sending it again.
    pub async fn call(&self, request: &Request<'_>, deadline: Instant) -> Result<Reply, CallError> {
        self.start(request, deadline).await?.await
    }

    /// Sends a request as soon as the in-flight limit allows it.
    pub(crate) async fn start(
        &self,
        request: &Request<'_>,
        deadline: Instant,
    ) -> Result<PendingReply, CallError> {
        match self.handle.try_start(request, deadline)? {
            Some(pending) => Ok(pending),
            None => Box::pin(self.start_when_ready(request, deadline)).await,
        }
    }

    /// Sends a request immediately, or returns `None` if the in-flight limit is reached.
    ///
    /// Requests leave in the order of these calls. The bytes go out when the task of the
    /// connection runs next, not inside this call.
    pub fn try_start(
        &self,
        request: &Request<'_>,
        deadline: Instant,
    ) -> Result<Option<PendingReply>, CallError> {
        self.handle.try_start(request, deadline)
    }

    async fn start_when_ready(
        &self,
        request: &Request<'_>,
        deadline: Instant,
    ) -> Result<PendingReply, CallError> {
        let shared = &self.handle.shared;
        let _waiting = shared.wait_for_capacity();
        let mut capacity_freed = pin!(shared.capacity_freed().notified());
        loop {
            // Enabled before the attempt, so that capacity freed in between is not missed.
            capacity_freed.as_mut().enable();
            if let Some(pending) = self.handle.try_start(request, deadline)? {
                shared.wake_next_waiter();
                return Ok(pending);
            }
            if timeout_at(deadline, capacity_freed.as_mut()).await.is_err() {
                return Err(CallError::TimedOut {
                    executed: Executed::No,
                });
            }
            capacity_freed.set(shared.capacity_freed().notified());
        }
    }
}

/// The future reply to a request that is sent or queued.
///
/// Dropping it abandons the reply: the request stays in flight until the node has answered.
#[must_use = "the reply is lost unless it is awaited"]
pub struct PendingReply {
    handle: Arc<Handle>,
    slot: Option<in_flight::SlotIndex>,
}

impl Future for PendingReply {
    type Output = Result<Reply, CallError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let slot = self
            .slot
            .expect("a reply is not polled again after it was ready");
        let result = self.handle.shared.poll_reply(slot, context);
        if result.is_ready() {
            self.slot = None;
        }
        result
    }
}

impl Drop for PendingReply {
    fn drop(&mut self) {
        if let Some(slot) = self.slot.take() {
            self.handle.shared.abandon(slot);
        }
    }
}

/// Why a connection could not be opened. No request was sent.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The address cannot be reached.
    #[error("cannot connect to {address}: {source}")]
    Unreachable {
        /// The "host:port" dialled.
        address: String,
        /// The network error.
        source: std::io::Error,
    },
    /// The TLS handshake failed.
    #[error("TLS with {address} failed: {}", tls::text(source))]
    Tls {
        /// The "host:port" dialled.
        address: String,
        /// The TLS error.
        source: std::io::Error,
    },
    /// The node did not answer in time.
    #[error("{address} did not answer in time")]
    TimedOut {
        /// The "host:port" dialled.
        address: String,
    },
    /// The node, or this side, refused the other at hello.
    #[error("{address} refused, {status}: {message}")]
    Refused {
        /// The "host:port" dialled.
        address: String,
        /// The status code.
        status: kelp_wire::Status,
        /// The error message.
        message: String,
    },
    /// The connection broke during hello.
    #[error("{address}: {reason}")]
    Lost {
        /// The "host:port" dialled.
        address: String,
        /// Why it broke.
        reason: CloseReason,
    },
    /// The reply to the hello shows that the port has another protocol.
    #[error("{address}: {message}")]
    WrongPort {
        /// The "host:port" dialled.
        address: String,
        /// Which port it is. It contains [`NOT_THE_CLIENT_PORT`].
        message: String,
    },
    /// Only nodes of [`ConnectionOptions::excluded_nodes`] have answered.
    #[error("{address} leads to node {node}, which is not for this request")]
    ExcludedNode {
        /// The "host:port" dialled.
        address: String,
        /// The last of them.
        node: u16,
    },
}

/// The words in each error about an endpoint that is another port than a node's client port.
pub const NOT_THE_CLIENT_PORT: &str = "not the client port";

impl ConnectError {
    /// The status of a permanent refusal by this node; `None` if a retry may succeed.
    pub fn refusal(&self) -> Option<kelp_wire::Status> {
        match self {
            Self::Refused { status, .. } if !status.is_transient() => Some(*status),
            Self::Lost {
                reason: CloseReason::Tls { .. },
                ..
            } => Some(kelp_wire::Status::Refused),
            Self::Tls { source, .. } if tls::is_fault(source) => Some(kelp_wire::Status::Refused),
            Self::Unreachable { .. }
            | Self::Tls { .. }
            | Self::TimedOut { .. }
            | Self::Refused { .. }
            | Self::Lost { .. }
            | Self::WrongPort { .. }
            | Self::ExcludedNode { .. } => None,
        }
    }
}
