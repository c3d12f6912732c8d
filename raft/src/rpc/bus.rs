//! The seam between Raft and the peer transport.
//!
//! `kelp-raft` sends through a [`PeerBus`] and gives a [`PeerHandler`] to the peer listener.
//! Neither trait involves sockets, TLS or addresses; the node implements the bus over mTLS and the
//! simulator over a lossy queue. The messages are specified in `docs/formats/peer.md`, part 2.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kelp_state::NodeId;

/// The connection that a peer message travels on.
///
/// Classes do not wait for each other: a large append never delays a heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PeerClass {
    /// Votes, heartbeats, read index and leader transfer: small and urgent.
    Control,
    /// Log entries.
    Append,
    /// Sub-batches forwarded to the leader's proposer.
    Forward,
    /// Snapshot files.
    Snapshot,
}

/// Why a peer call has no reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BusError {
    /// The request was definitely not delivered.
    #[error("peer is unreachable: {0}")]
    Unreachable(String),
    /// The connection broke; the request may have been delivered.
    #[error("connection to peer is lost: {0}")]
    Lost(String),
    /// The deadline passed; the request may have been delivered.
    #[error("peer did not reply in time")]
    Timeout,
    /// The peer's binary does not support the request, which was definitely not delivered.
    #[error("peer's binary does not support the request")]
    Outdated,
}

/// Decides once whether a queued request is sent or withdrawn. Clones share the decision.
#[derive(Clone, Debug, Default)]
pub struct SendPermit {
    state: Arc<AtomicU8>,
    features_min: u32,
}

impl SendPermit {
    const OPEN: u8 = 0;
    const SENT: u8 = 1;
    const WITHDRAWN: u8 = 2;

    /// A permit for a request that needs at least this feature version on the peer.
    pub fn for_features(features_min: u32) -> Self {
        Self {
            features_min,
            ..Self::default()
        }
    }

    /// [`SendPermit::claim`] for a peer that announced `features` in its handshake (0 if none).
    ///
    /// # Errors
    /// The request must not be sent; return this error to its caller.
    pub fn claim_on(&self, features: u32) -> Result<(), BusError> {
        if features < self.features_min {
            return Err(BusError::Outdated);
        }
        if !self.claim() {
            let reason = "withdrawn before it was sent".to_owned();
            return Err(BusError::Unreachable(reason));
        }
        Ok(())
    }

    /// Call right before sending. If true, the request may be sent and counts as sent.
    pub fn claim(&self) -> bool {
        self.decide(Self::SENT)
    }

    /// Withdraws the request. True if it has not been sent and now never will be.
    pub fn withdraw(&self) -> bool {
        self.decide(Self::WITHDRAWN)
    }

    /// Whether both permits belong to the same request.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.state, &other.state)
    }

    fn decide(&self, wanted: u8) -> bool {
        let order = Ordering::Relaxed;
        let decided = self
            .state
            .compare_exchange(Self::OPEN, wanted, order, order);
        decided.map_or_else(|found| found == wanted, |_| true)
    }
}

/// Carries requests to peers and brings their replies back.
pub trait PeerBus: Send + Sync + 'static {
    /// Sends `request` to `peer` and resolves to the reply. Delivery is at most once: after a
    /// refusal, no duplicate arrives later.
    ///
    /// The request is enqueued on the connection of `class` before this function returns, so
    /// calls of one `(peer, class)` are delivered in the order they were made. Replies are matched
    /// by the bus and may come in any order. Dropping the future abandons the reply, not the
    /// delivery. The future fails with [`BusError::Timeout`] after `deadline`.
    fn call(
        &self,
        peer: NodeId,
        class: PeerClass,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Result<Bytes, BusError>>;

    /// Like [`PeerBus::call`], for a request that can be withdrawn while it waits for a connection,
    /// or that older binaries do not support. The request is definitely not delivered if it was
    /// withdrawn or the peer is not known to support it.
    ///
    /// A bus without a queue or knowledge of peer versions need not implement this.
    fn call_permitted(
        &self,
        peer: NodeId,
        class: PeerClass,
        request: Bytes,
        deadline: Duration,
        permit: SendPermit,
    ) -> BoxFuture<'static, Result<Bytes, BusError>> {
        match permit.claim_on(0) {
            Ok(()) => self.call(peer, class, request, deadline),
            Err(error) => std::future::ready(Err(error)).boxed(),
        }
    }

    /// Resolves when the process of `peer` appears to have ended: its connections to this node are
    /// closed, and its host refuses a new one. A wrong report costs at most an election.
    ///
    /// A bus without connections need not implement this.
    fn process_ended(&self, _peer: NodeId) -> BoxFuture<'static, ()> {
        std::future::pending().boxed()
    }
}

/// Why a peer request was not answered; the connection it came on is closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HandleError {
    /// The request is malformed, or claims an identity that is not its sender's.
    #[error("peer request refused: {0}")]
    Malformed(String),
    /// This node no longer takes part in the group.
    #[error("raft is stopped")]
    Stopped,
}

/// Answers the requests of peers.
pub trait PeerHandler: Send + Sync + 'static {
    /// Handles one request and resolves to its reply.
    ///
    /// The caller invokes this in the order of arrival for each `(from, class)` and also makes
    /// the first poll of the returned futures in that order; completion may be in any order.
    /// `from` is the authenticated identity of the connection, never a field of the request.
    ///
    /// # Errors
    ///
    /// The connection must be closed: the peer is broken, hostile, or this node is stopping.
    fn handle(
        &self,
        from: NodeId,
        class: PeerClass,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, HandleError>>;

    /// The newest feature version that this binary supports. It is announced in the handshake,
    /// because an unknown request closes the connection.
    fn features(&self) -> u32 {
        0
    }
}
