//! A message-level peer transport, for a simulator that drops, duplicates and reorders messages.

use std::sync::Arc;

use kelp_raft::{PeerBus, PeerHandler};

/// Carries one node's peer messages instead of TCP and TLS.
///
/// It has no handshake, so there is no data directory check, no secrets and no heartbeats.
pub trait PeerMesh: Send + Sync + 'static {
    /// The bus for outgoing calls, which are made within the node's runtime.
    fn bus(&self) -> Arc<dyn PeerBus>;

    /// Passes incoming requests to `handler`, whose futures run in the caller's runtime.
    fn serve(&self, handler: Arc<dyn PeerHandler>);
}
