//! The output buffer of a connection, with memory accounting.

use bytes::{Buf, BytesMut};

/// An empty buffer that has grown over this size is given back.
pub(crate) const BYTES_KEPT: usize = 64 << 10;

/// A buffer that answers are appended to and sent bytes are taken from.
///
/// Invariant: while the capacity of `bytes` equals `capacity`, the `front` bytes before it belong
/// to the same allocation. A different capacity means that it was reallocated or moved.
/// Test: `sent_bytes_still_count_until_their_memory_is_given_back`.
/// Test: `a_small_buffer_is_used_again`.
#[derive(Default)]
pub(crate) struct Output {
    /// Replies are appended here. Only [`Output::sent`] may remove bytes at the front.
    pub(crate) bytes: BytesMut,
    front: usize,
    capacity: usize,
}

impl Output {
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Adds a reply that was encoded elsewhere; copied only when others wait before it.
    pub(crate) fn append(&mut self, reply: BytesMut) {
        if self.bytes.is_empty() && self.allocated() <= BYTES_KEPT {
            *self = Self {
                bytes: reply,
                ..Self::default()
            };
        } else {
            self.bytes.extend_from_slice(&reply);
        }
    }

    /// Removes the bytes that were written to the socket.
    pub(crate) fn sent(&mut self, bytes: usize) {
        let front = self.allocated() - self.bytes.capacity();
        self.bytes.advance(bytes);
        self.front = front + bytes;
        self.capacity = self.bytes.capacity();
        if self.bytes.is_empty() && self.allocated() > BYTES_KEPT {
            *self = Self::default();
        }
    }

    /// Takes back what was appended behind `length` bytes, and the memory if it was much.
    pub(crate) fn truncate(&mut self, length: usize) {
        self.bytes.truncate(length);
        if self.allocated() > BYTES_KEPT.max(4 * length) {
            *self = Self {
                bytes: BytesMut::from(&self.bytes[..]),
                ..Self::default()
            };
        }
    }

    /// Discards unsent bytes.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// The allocated size, including sent bytes and spare capacity.
    pub(crate) fn allocated(&self) -> usize {
        let capacity = self.bytes.capacity();
        if capacity == self.capacity {
            capacity + self.front
        } else {
            capacity
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_reply_that_is_taken_back_keeps_no_memory() {
        let mut output = Output::default();
        output.bytes.resize(2 * BYTES_KEPT, 7);
        output.truncate(3);
        assert_eq!((&output.bytes[..], output.allocated()), (&[7; 3][..], 3));
    }

    #[test]
    fn sent_bytes_still_count_until_their_memory_is_given_back() {
        let mut output = Output::default();
        output.bytes.extend_from_slice(&vec![0; 1 << 20]);
        let allocated = output.allocated();
        assert!(allocated >= 1 << 20);
        output.sent(1_000_000);
        assert_eq!(output.allocated(), allocated);
        output.sent(40_000);
        assert_eq!(output.allocated(), allocated);
        output.sent((1 << 20) - 1_040_000);
        assert_eq!(output.allocated(), 0, "an empty large buffer is given back");
    }

    #[test]
    fn a_small_buffer_is_used_again() {
        let mut output = Output::default();
        output.bytes.reserve(4_096);
        let allocated = output.allocated();
        for _ in 0..100 {
            output.bytes.extend_from_slice(&[1; 3_000]);
            assert_eq!(output.allocated(), allocated);
            output.sent(3_000);
            assert_eq!(output.allocated(), allocated);
        }
    }
}
