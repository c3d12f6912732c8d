//! Fuzzing entry points for private decoders, which must not panic or over-allocate, and must
//! round-trip the input they accept. Not part of the stable API.

use std::sync::Arc;

use bytes::Bytes;
use kelp_raft::{Boot, NodeId};
use kelp_seams::ManualClock;

use crate::ports::redis_port::Registry;
use crate::replica::rollback;

/// Decodes a slot of the PEERS file, both unchanged and with a corrected checksum.
pub fn peers_slot(bytes: &[u8]) {
    rollback::read_any_slot(bytes);
}

/// Decodes the disk positions that two nodes exchange.
pub fn positions(bytes: &Bytes) {
    rollback::read_any_positions(bytes);
}

/// Handles the body of a Redis peer message on a node without clients. Returns whether it is valid.
pub fn redis_message(bytes: &Bytes) -> bool {
    let registry = Registry::new(NodeId::new(1), Boot::new(1), Arc::new(ManualClock::new()));
    registry.answer_peer(NodeId::new(2), bytes.clone()).is_ok()
}
