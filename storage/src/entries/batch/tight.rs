//! Keeps a slice from holding a buffer that no limit counts.

use bytes::Bytes;

/// A shared value of this length is kept as it is. Its buffer is unknown, but rarely much longer.
const SHARED_BYTES_MIN: usize = 1 << 20;

/// `bytes` in a buffer of at most twice their length. They are copied only if need be.
pub(crate) fn tight(bytes: Bytes) -> Bytes {
    if bytes.len() >= SHARED_BYTES_MIN && !bytes.is_unique() {
        return bytes;
    }
    // This takes a buffer that has no other owner, with all its capacity, and copies any other.
    let own = Vec::from(bytes);
    if own.capacity() / 2 > own.len() {
        return Bytes::copy_from_slice(&own);
    }
    own.into()
}
