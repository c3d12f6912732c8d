//! The Redis port of whole nodes, driven by a client that knows nothing but the protocol.

mod admission;
mod blocking;
mod ceiling;
mod clients;
mod cluster_mode;
mod collections;
mod commands;
mod connect;
mod deferral;
mod eviction;
mod memory;
mod metrics;
mod opcodes;
mod order;
mod outage;
mod outcomes;
mod peer_message;
mod pipelines;
mod pops;
mod pubsub;
mod replicated;
mod scan;
mod stuck;
mod subscriber_counts;
mod sync_modes;
mod transactions;
mod upgrade;
mod users;
pub(crate) mod wire;

use std::future::Future;

use tokio::runtime::Runtime;

use crate::cluster::{TestCluster, runtime};
use wire::Wire;

/// A cluster of one, and a connection to its Redis port.
fn alone<F: Future<Output = ()>>(test: impl FnOnce(Wire) -> F) {
    let cluster = TestCluster::start(1);
    runtime().block_on(async { test(Wire::open(&cluster.nodes[0].resp).await).await });
}

/// A cluster of three, and a connection to each node.
fn on_three(test: impl AsyncFnOnce([Wire; 3], &TestCluster)) {
    let cluster = TestCluster::start(3);
    runtime().block_on(async { test(wires(&cluster).await, &cluster).await });
}

/// Connects to each of three nodes, once it takes Redis requests and reaches the others.
async fn wires(cluster: &TestCluster) -> [Wire; 3] {
    let open = async |at: usize| {
        let mut wire = Wire::open(&cluster.nodes[at].resp).await;
        wire.until("CONFIG SET maxmemory 0", "OK").await;
        wire
    };
    let mut wires = [open(0).await, open(1).await, open(2).await];
    for wire in &mut wires {
        for node in &cluster.nodes {
            wire.until("CLIENT LIST", &format!("laddr={} ", node.resp))
                .await;
        }
    }
    wires
}
