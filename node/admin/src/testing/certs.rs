//! Certificates for tests.

use std::sync::Arc;

use kelp_seams::{ManualClock, SeededRng, WallMillis};
use kelp_state::{ClusterId, NodeId};

use crate::certs::{Authority, Bundle, LEAF_LIFETIME, NodeRequest};

/// The cluster that the files in `node/testdata/certificates` name too.
pub const CLUSTER: ClusterId = ClusterId::new([3; 16]);

/// 2026-01-01, when the certificates are issued and checked.
pub const START: WallMillis = WallMillis::new(1_767_225_600_000);

pub fn clock() -> Arc<ManualClock> {
    clock_at(START)
}

pub fn clock_at(wall: WallMillis) -> Arc<ManualClock> {
    let clock = ManualClock::new();
    clock.set_wall(wall);
    Arc::new(clock)
}

/// A CA with a new key. `seed` decides only its serial number.
pub fn authority(seed: u64) -> Authority {
    Authority::generate(CLUSTER, &*clock(), &SeededRng::new(seed)).expect("the request is valid")
}

pub fn node_bundle(authority: &Authority, node: u16) -> Bundle {
    let (request, rng) = (
        NodeRequest::local(NodeId::new(node)),
        SeededRng::new(node.into()),
    );
    authority
        .issue_node(&request, &*clock(), &rng)
        .expect("the request is valid")
}

pub fn client_bundle(authority: &Authority, name: &str) -> Bundle {
    let bundle = authority.issue_client(name, LEAF_LIFETIME, &*clock(), &SeededRng::new(4));
    bundle.expect("the request is valid")
}
