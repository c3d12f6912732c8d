//! The disk positions of peers, as stored and as sent between nodes, and their certificate messages.

use bytes::Bytes;
use kelp_server::fuzzing;

/// Shorter inputs are padded to a full slot.
const SLOT_BYTES: usize = 4096;

pub(super) fn run(bytes: &[u8]) {
    let mut slot = bytes.to_vec();
    slot.resize(bytes.len().max(SLOT_BYTES), 0);
    crate::bounded(&slot, || fuzzing::peers_slot(&slot));
    let input = Bytes::copy_from_slice(bytes);
    crate::bounded(bytes, || fuzzing::positions(&input));
    crate::bounded(bytes, || fuzzing::certificates(&input));
}
