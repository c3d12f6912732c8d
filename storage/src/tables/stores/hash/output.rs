//! Writes whole pages, and joins short writes to consecutive pages into one call.

use std::sync::Arc;

use super::extent::EXTENT_BYTES_MAX;
use super::space::PAGE_BYTES;
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::disk::vfs::VfsFile;
use crate::tables::stores::StoreFile;

/// Longer data is written without a copy: the copy would cost more than the call.
const COPIED_BYTES_MAX: usize = EXTENT_BYTES_MAX - PAGE_BYTES;

/// A longer write is no faster.
const BUFFER_BYTES_MAX: usize = 256 * 1024;

pub(super) struct Output {
    file: Arc<StoreFile>,
    handle: Arc<dyn VfsFile>,
    /// Where the buffer belongs in the file.
    offset: u64,
    buffer: Vec<u8>,
}

impl Output {
    pub(super) fn new(file: Arc<StoreFile>, handle: Arc<dyn VfsFile>) -> Self {
        Self {
            file,
            handle,
            offset: 0,
            buffer: Vec::new(),
        }
    }

    /// Writes `parts` from `offset` on, and zeros to the end of the last page.
    pub(super) fn write(&mut self, offset: u64, parts: &[&[u8]]) -> Result<(), StorageError> {
        if offset != self.offset + long(self.buffer.len()) || self.buffer.len() >= BUFFER_BYTES_MAX
        {
            self.flush()?;
            self.offset = offset;
        }
        for part in parts {
            if part.len() <= COPIED_BYTES_MAX {
                self.buffer.extend_from_slice(part);
            } else {
                self.flush()?;
                self.write_now(part)?;
            }
        }
        let bytes: usize = parts.iter().map(|part| part.len()).sum();
        let padding = bytes.next_multiple_of(PAGE_BYTES) - bytes;
        self.buffer.resize(self.buffer.len() + padding, 0);
        Ok(())
    }

    pub(super) fn flush(&mut self) -> Result<(), StorageError> {
        let mut buffer = std::mem::take(&mut self.buffer);
        if !buffer.is_empty() {
            self.write_now(&buffer)?;
        }
        buffer.clear();
        self.buffer = buffer;
        Ok(())
    }

    fn write_now(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
        let written = self.handle.write_at(bytes, self.offset);
        self.offset += long(bytes.len());
        written.map_err(|error| self.file.write_error(error))
    }
}
