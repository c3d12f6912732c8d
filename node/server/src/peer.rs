//! Links between nodes: framed, pipelined calls over mutual TLS, one connection per peer and class.
//!
//! ```text
//! raft, proposer --call--> PeerLinks -> Link --TLS--> PeerServer -> Session -> PeerHandler
//!                                     (per peer                   (futures,
//!                                     and class)               replies by id)
//! ```
//!
//! [`PeerLinks`] dials and implements [`kelp_raft::PeerBus`]; [`PeerServer`] accepts and feeds a
//! [`kelp_raft::PeerHandler`]. Both handle frames, identities, deadlines and addresses, and treat
//! requests as opaque. A node sends requests on outbound connections and replies on inbound ones.
//! Format: `docs/formats/peer.md`, part 1.

use std::time::Duration;

use kelp_state::{Boot, DatabaseId, NodeId};

mod addresses;
mod book;
mod context;
mod dial;
mod directory;
mod frame;
pub mod heartbeat;
mod link;
mod links;
mod mesh;
mod output;
mod pipe;
mod server;
mod silence_timeout;
#[cfg(test)]
mod tests;

pub use book::{PeerBook, PeerHealth, RefusalReason};
pub use directory::DirectoryBook;
pub(crate) use directory::emptied_text;
pub use frame::{FrameError, FrameKind, Hello, Refusal, RefusalCode, Welcome};
pub use links::PeerLinks;
pub use mesh::PeerMesh;
pub use server::PeerServer;

/// The feature version that a peer must support: that of release 0.4.0.
pub(crate) const FEATURES_MIN: u32 = 21;

/// This node's identity on the peer links, and its limits.
#[derive(Clone, Debug)]
pub struct PeerOptions {
    /// This node.
    pub node: NodeId,
    /// Its boot number, sent in the hello.
    pub boot: Boot,
    /// The id of its data directory, sent in hello and welcome.
    pub directory: DatabaseId,
    /// Bounds of time and memory.
    pub limits: PeerLimits,
}

/// Bounds of the peer links. The default is for production; tests shrink it.
#[derive(Clone, Debug)]
pub struct PeerLimits {
    /// Total timeout for TCP, TLS and hello when dialling. Elections need a reply within half a
    /// second; two seconds also reach a distant peer on a lossy network.
    pub dial: Duration,
    /// Timeout for the first byte of an accepted connection. A real peer sends it immediately.
    pub first_byte: Duration,
    /// Timeout for the TLS handshake of an accepted connection.
    pub handshake: Duration,
    /// Time between the handshake and the hello of an accepted connection.
    pub hello: Duration,
    /// A ping is sent this often on every open connection; it measures the round trip and finds
    /// dead links.
    pub ping_interval: Duration,
    /// A connection that is silent for this long, counted in ping intervals, is broken. Pings
    /// bypass the handler, so a slow disk does not break links.
    pub silence: Duration,
    /// Maximum pause between dials of an unreachable peer. Short, as it delays reconnection.
    pub backoff_max: Duration,
    /// Maximum request bytes queued per connection; further calls fail immediately. Four times the
    /// forwarding window, so that upstream admission control normally limits first.
    pub queue_bytes: usize,
    /// Maximum unauthenticated connections; a new one evicts the oldest. Sized for a hundred peers
    /// that reconnect at once.
    pub strangers: usize,
    /// The same limit per host. Allows several nodes per host, each with four classes.
    pub strangers_per_source: usize,
    /// Maximum accepted peer connections: four classes for each node of 64 shards of nine.
    pub connections: usize,
}

impl Default for PeerLimits {
    fn default() -> Self {
        Self {
            dial: Duration::from_secs(2),
            first_byte: Duration::from_secs(1),
            handshake: Duration::from_secs(5),
            hello: Duration::from_secs(5),
            ping_interval: Duration::from_secs(1),
            silence: Duration::from_secs(5),
            backoff_max: Duration::from_millis(500),
            queue_bytes: 64 * 1024 * 1024,
            strangers: 128,
            strangers_per_source: 32,
            connections: 2_304,
        }
    }
}
