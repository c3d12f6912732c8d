//! An arena for the short values of a memtable.
//!
//! Values are allocated by one thread and freed by another, which is slow. Copying short values
//! into shared buffers reduces the number of such frees.

use bytes::{Bytes, BytesMut};

use crate::base::sync::{Mutex, lock};

/// The largest buffer, and so the most memory that one copied value keeps alive.
const BUFFER_BYTES_MAX: usize = 16 << 10;

/// The first buffer; later ones double. There may be thousands of nearly empty memtables.
const BUFFER_BYTES_MIN: usize = 512;

/// Longer values keep their buffers: a copy costs more than it saves, and leaves gaps at the ends of buffers.
/// The pages of a node's collections are within it.
const COPIED_BYTES_MAX: usize = 1_152;

/// The value buffers of one memtable. The lock is uncontended: there is one writer at a time.
#[derive(Default)]
pub(super) struct Values {
    buffer: Mutex<Buffer>,
}

#[derive(Default)]
struct Buffer {
    free: BytesMut,
    /// The initial capacity.
    bytes: usize,
}

impl Values {
    /// Copies a short, uniquely owned value into the shared buffer; returns others unchanged.
    pub(super) fn keep(&self, value: Bytes) -> Bytes {
        if value.is_empty() || value.len() > COPIED_BYTES_MAX || !value.is_unique() {
            return value;
        }
        self.copy(&value)
    }

    /// Takes over bytes from another memtable, without keeping any other memory of that one alive.
    pub(super) fn adopt(&self, bytes: &Bytes) -> Bytes {
        match bytes.len() {
            0 => Bytes::new(),
            1..=COPIED_BYTES_MAX => self.copy(bytes),
            _ if bytes.is_unique() => bytes.clone(),
            _ => Bytes::copy_from_slice(bytes),
        }
    }

    fn copy(&self, value: &[u8]) -> Bytes {
        let mut buffer = lock(&self.buffer);
        if buffer.free.capacity() < value.len() {
            buffer.bytes = (buffer.bytes * 2)
                .clamp(BUFFER_BYTES_MIN, BUFFER_BYTES_MAX)
                .max(value.len());
            buffer.free = BytesMut::with_capacity(buffer.bytes);
        }
        buffer.free.extend_from_slice(value);
        buffer.free.split().freeze()
    }
}
