//! The network interfaces injected into a node.

use std::sync::Arc;

use kelp_client::Transport;
use kelp_raft::Raft;

use crate::peer::PeerMesh;

/// The transports to clients and peers, and an optional test observer.
#[derive(Clone)]
pub struct NodeNetwork {
    /// Carries bytes: all ports are opened here.
    pub transport: Arc<dyn Transport>,
    /// Carries whole messages between peers in place of links over TLS; none in production.
    pub mesh: Option<Arc<dyn PeerMesh>>,
    /// Called with the new replica before any peer message can reach it; none in production.
    pub watcher: Option<ReplicaWatcher>,
}

/// A callback that receives a replica when it starts.
pub type ReplicaWatcher = Arc<dyn Fn(&Raft) + Send + Sync>;

impl NodeNetwork {
    /// The default: clients and peers use the same transport.
    pub fn new(transport: Arc<dyn Transport>) -> Self {
        Self {
            transport,
            mesh: None,
            watcher: None,
        }
    }
}
