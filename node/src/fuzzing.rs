//! Fuzzing entry points for private decoders, which must not panic or over-allocate, and must
//! round-trip the input they accept. Not part of the stable API.

use bytes::Bytes;

use crate::replica::rollback;

/// Decodes a slot of the PEERS file, both unchanged and with a corrected checksum.
pub fn peers_slot(bytes: &[u8]) {
    rollback::read_any_slot(bytes);
}

/// Decodes the disk positions that two nodes exchange.
pub fn positions(bytes: &Bytes) {
    rollback::read_any_positions(bytes);
}
