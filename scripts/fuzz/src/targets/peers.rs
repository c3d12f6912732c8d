//! The disk positions of peers, as stored and as sent between nodes, and their certificate messages.

#![no_main]

use bytes::Bytes;
use kelp_node::fuzzing;
use libfuzzer_sys::fuzz_target;

/// Shorter inputs are padded to a full slot.
const SLOT_BYTES: usize = 4096;

fuzz_target!(|bytes: &[u8]| {
    let mut slot = bytes.to_vec();
    slot.resize(bytes.len().max(SLOT_BYTES), 0);
    kelp_fuzz::bounded(&slot, || fuzzing::peers_slot(&slot));
    let input = Bytes::copy_from_slice(bytes);
    kelp_fuzz::bounded(bytes, || fuzzing::positions(&input));
    kelp_fuzz::bounded(bytes, || fuzzing::certificates(&input));
});
