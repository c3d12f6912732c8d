//! Tests the heartbeat state machine, and the tasks over an in-memory network.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kelp_state::{Boot, ClusterId, GroupId, NodeId};
use kelp_wire::HeartbeatRole;

use super::exchange::Identity;
use super::host::NodeHealth;
use crate::security::link_secret::LinkSecret;

mod exchange;
mod network;
mod tasks;

const CLUSTER: ClusterId = ClusterId::new([7; 16]);

fn node_id(number: u16) -> NodeId {
    NodeId::new(number)
}

fn identity(number: u16, boot: u64) -> Identity {
    Identity {
        cluster: CLUSTER,
        group: GroupId::new(0),
        node: node_id(number),
        boot: Boot::new(boot),
    }
}

fn peers(numbers: &[u16]) -> BTreeSet<NodeId> {
    numbers.iter().map(|number| node_id(*number)).collect()
}

/// The secret that signs heartbeats from `from` to `to`.
fn secret(from: u16, to: u16) -> Arc<LinkSecret> {
    Arc::new(LinkSecret::of_seed(u8::try_from(from * 16 + to).unwrap()))
}

fn vitals() -> NodeHealth {
    NodeHealth {
        role: HeartbeatRole::Follower,
        term: 3,
        committed: Some(10),
        applied: None,
        sync_age: Some(Duration::from_millis(7)),
        sync_p99: Some(Duration::from_secs(10_000)),
        disk_free_bytes: Some(1 << 40),
        memory_bytes: None,
    }
}
