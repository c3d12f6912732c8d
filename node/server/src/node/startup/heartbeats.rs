//! Sets up the UDP heartbeats. They run once the node takes part in Raft.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use kelp_client::Transport;

use super::StartedParts;
use crate::peer::heartbeat::{HeartbeatParts, Heartbeats, Identity, NodeHost};

/// `address` is the one on which the peer port really listens.
pub(in crate::node) fn prepare(
    started: &StartedParts<'_>,
    address: SocketAddr,
    transport: Arc<dyn Transport>,
) -> Arc<Heartbeats> {
    let options = started.options;
    let host = NodeHost {
        raft: started.raft.clone(),
        database: started.database.clone(),
        links: started.links.clone(),
        seams: started.seams.clone(),
        directory: options.directory.clone(),
        memory: options.memory,
        sampled: Mutex::default(),
    };
    let parts = HeartbeatParts {
        ticks: host.raft.ticks(),
        identity: Identity {
            cluster: options.cluster,
            group: started.raft.group(),
            node: options.node,
            boot: started.boot,
        },
        address,
        telemetry: options.telemetry,
        clock: Arc::clone(&started.seams.clock),
        host: Arc::new(host),
    };
    Arc::new(Heartbeats::new(parts, transport))
}
