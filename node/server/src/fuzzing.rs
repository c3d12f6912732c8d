//! Fuzzing entry points for private decoders, which must not panic or over-allocate, and must
//! round-trip the input they accept.

use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::ManualClock;
use kelp_state::{Boot, NodeId};

use crate::access::{UserEdit, read_any_lookup};
use crate::ports::redis_port::{Preamble, Registry};
use crate::ports::relay;
use crate::ports::services::administration::AccessRequest;
use crate::replica::proposer::holds::notice::Notice;
use crate::replica::{certificates, rollback, shard};

/// Decodes a slot of the PEERS file, both unchanged and with a corrected checksum.
pub fn peers_slot(bytes: &[u8]) {
    rollback::read_any_slot(bytes);
}

/// Decodes the disk positions that two nodes exchange.
pub fn positions(bytes: &Bytes) {
    rollback::read_any_positions(bytes);
}

/// Decodes the messages about a member's certificate, and those about shards and holds.
pub fn certificates(bytes: &Bytes) {
    certificates::read_any(bytes);
    shard::decode_all(bytes);
    relay::decode_all(bytes);
    drop(Notice::decode(bytes));
    let _any = Preamble::decode(bytes);
}

/// Parses the words of `bytes` as the rules of a user, and as a message about users.
pub fn user_rules(bytes: &[u8]) {
    let rules: Vec<_> = bytes.split(|byte| *byte == b' ').collect();
    drop(UserEdit::parse(b"user", &rules));
    drop(AccessRequest::decode(bytes));
    read_any_lookup(bytes);
}

/// Handles the body of a Redis peer message on a node without clients. Returns whether it is valid.
pub fn redis_message(bytes: &Bytes) -> bool {
    let registry = Registry::new(NodeId::new(1), Boot::new(1), Arc::new(ManualClock::new()));
    registry
        .answer_peer(NodeId::new(2), bytes.clone(), &|_| None)
        .is_ok()
}
