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

use kelp_raft::{ACCESS_FEATURES, KnownFeatures};
use tokio::runtime::Runtime;

use crate::cluster::{ClusterOptions, TestCluster, runtime};
use wire::Wire;

/// A cluster of one, and a connection to its Redis port.
fn alone(test: impl AsyncFnOnce(Wire)) {
    on_one(ClusterOptions::default(), async |wire, _| test(wire).await);
}

/// Like `alone`, with options and with access to the node.
fn on_one(options: ClusterOptions, test: impl AsyncFnOnce(Wire, &TestCluster)) {
    let cluster = TestCluster::start_with(1, options);
    cluster.wait_for_leader();
    runtime().block_on(async { test(Wire::open(&cluster.nodes[0].resp).await, &cluster).await });
}

/// Nodes that know only the feature versions of release 0.2.0.
fn release_0_2() -> ClusterOptions {
    let features = KnownFeatures {
        oldest: 1,
        newest: ACCESS_FEATURES,
    };
    ClusterOptions::with(|options| options.features = Some(features))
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
