//! The bytes of one file, without a history.

use crate::base::codec::{index, long};

/// Sparse content: bytes between `stored` and `length` are zero, so preallocation is free.
#[derive(Clone, Default)]
pub(super) struct Image {
    pub(super) stored: Vec<u8>,
    pub(super) length: u64,
}

impl Image {
    pub(super) fn of(stored: Vec<u8>) -> Self {
        let length = long(stored.len());
        Self { stored, length }
    }

    /// Reads at `offset` and returns the byte count, which is short at the end of the file.
    pub(super) fn read(&self, out: &mut [u8], offset: u64) -> usize {
        let left = self.length.saturating_sub(offset);
        let count = out.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        let stored = &self.stored[self.stored.len().min(start)..];
        let copied = count.min(stored.len());
        out[..copied].copy_from_slice(&stored[..copied]);
        out[copied..count].fill(0);
        count
    }

    pub(super) fn write(&mut self, offset: u64, data: &[u8]) {
        let start = index(offset);
        let end = start + data.len();
        // `Vec::resize` writes byte by byte in a test build, where it took most of the time.
        if let Some(gap) = start.checked_sub(self.stored.len()) {
            self.stored.extend_from_slice(&vec![0; gap]);
        }
        let (inside, beyond) = data.split_at(data.len().min(self.stored.len() - start));
        self.stored[start..start + inside.len()].copy_from_slice(inside);
        self.stored.extend_from_slice(beyond);
        self.length = self.length.max(long(end));
    }

    pub(super) fn set_length(&mut self, length: u64) {
        self.length = length;
        self.stored
            .truncate(usize::try_from(length).unwrap_or(usize::MAX));
    }
}
