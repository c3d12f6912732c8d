//! Cuts the keys of a scan from shared buffers, so that a key needs no allocation of its own.

use bytes::{Bytes, BytesMut};

/// The largest buffer, and so the most memory that one short key keeps alive.
const BUFFER_BYTES_MAX: usize = 1 << 10;

/// A buffer is for this many times the keys so far. Many scans end after one key.
const GROWTH: usize = 8;

#[derive(Default)]
pub(super) struct KeyBuffer {
    free: BytesMut,
    /// The initial capacity of `free`, or the length of the first key.
    bytes: usize,
}

impl KeyBuffer {
    /// A copy of `key`.
    #[inline]
    pub(super) fn copy(&mut self, key: &[u8]) -> Bytes {
        if self.free.capacity() < key.len() && !self.renew(key.len()) {
            return Bytes::copy_from_slice(key);
        }
        self.free.extend_from_slice(key);
        self.free.split().freeze()
    }

    /// Begins a buffer. Returns false if it is better to give the key its own allocation.
    fn renew(&mut self, key_bytes: usize) -> bool {
        if self.bytes == 0 || key_bytes > BUFFER_BYTES_MAX / 4 {
            self.bytes = self.bytes.max(key_bytes);
            return false;
        }
        self.bytes = (self.bytes.max(key_bytes) * GROWTH).min(BUFFER_BYTES_MAX);
        self.free = BytesMut::with_capacity(self.bytes);
        true
    }
}
