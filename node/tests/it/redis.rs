//! The Redis port of whole nodes, driven by a client that knows nothing but the protocol.
//!
//! A test that needs no real socket, thread or program is better a transcript: see
//! `docs/develop/testing.md`.

mod admission;
mod cached_reads;
mod ceiling;
mod clients;
mod commands;
mod counts;
mod deferral;
mod eviction;
mod metrics;
mod mixed_pipelines;
mod order;
mod own_commands;
mod peer_message;
mod pipelines;
mod pops;
mod pubsub;
mod sentinel;
mod sentinel_port;
mod shards;
mod sizes;
mod slot_rule;
mod stuck;
mod subscriber_counts;
mod sync_modes;
mod usage;
mod users;
pub(crate) mod wire;

use std::thread;
use std::time::Duration;

use crate::cluster::{ClusterOptions, TestCluster, block_on, eventually, wait_until};
use wire::{Wire, encode};

/// A cluster of one, and a connection to its Redis port.
fn alone() -> (TestCluster, Wire) {
    alone_with(ClusterOptions::default())
}

fn alone_with(options: ClusterOptions) -> (TestCluster, Wire) {
    let cluster = TestCluster::start_with(1, options);
    let wire = cluster.wire(cluster.wait_for_leader());
    (cluster, wire)
}

/// A cluster of three, and a connection to each node.
fn three() -> (TestCluster, [Wire; 3]) {
    let cluster = TestCluster::start(3);
    let wires = wires(&cluster);
    (cluster, wires)
}

/// Connects to each of three nodes, once it takes Redis requests and reaches the others.
fn wires(cluster: &TestCluster) -> [Wire; 3] {
    let mut wires = [0, 1, 2].map(|at| cluster.wire(at));
    for wire in &mut wires {
        wire.until("CONFIG SET maxmemory 0", "OK");
    }
    for wire in &mut wires {
        for node in &cluster.nodes {
            wire.until("CLIENT LIST", &format!("laddr={} ", node.resp));
        }
    }
    wires
}
