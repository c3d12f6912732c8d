//! Writes the extents of one update to free pages, joining neighbours into one call.

use std::sync::Arc;

use super::extent::{Extent, FIRST_PAGE, PAGE, PAGE_BYTES, extend_checksum, pages_for};
use super::space::{Allocator, FreeSpace, RUN_BYTES_MAX, Run, encode_list};
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::disk::vfs::VfsFile;
use crate::tables::stores::StoreFile;

/// Longer writes are no faster. A longer value is written without a copy.
const BUFFER_BYTES_MAX: usize = 1 << 20;

pub(super) struct Writer {
    file: Arc<StoreFile>,
    output: Arc<dyn VfsFile>,
    allocator: Allocator,
    /// Whole pages that belong at `offset`.
    buffer: Vec<u8>,
    offset: u64,
}

/// The space of the file after an update.
pub(super) struct Written {
    pub(super) free_list: Option<Extent>,
    pub(super) space: FreeSpace,
    pub(super) page_count: u64,
    pub(super) free_page_count: u64,
}

impl Writer {
    pub(super) fn new(file: Arc<StoreFile>, output: Arc<dyn VfsFile>, pages: Allocator) -> Self {
        Self {
            file,
            output,
            allocator: pages,
            buffer: Vec::new(),
            offset: FIRST_PAGE * PAGE,
        }
    }

    pub(super) fn file(&self) -> &StoreFile {
        &self.file
    }

    /// Stores `bytes`, which are not empty, in an extent of their own.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<Extent, StorageError> {
        let page = self.allocator.allocate(pages_for(bytes.len()));
        self.write_at(page, bytes)
    }

    pub(super) fn release(&mut self, extent: &Extent) {
        self.allocator.release(extent);
    }

    /// Writes the free list and all that is buffered.
    pub(super) fn finish(mut self) -> Result<Written, StorageError> {
        let mut runs = self.free_runs()?;
        let mut free_list = None;
        if !runs.is_empty() {
            // The list's own pages may split one of its runs.
            let length = encode_list(&runs).len() + RUN_BYTES_MAX;
            let page = self.allocator.allocate(pages_for(length));
            runs = self.free_runs()?;
            let mut list = encode_list(&runs);
            assert!(list.len() <= length, "the free list outgrew its extent");
            list.resize(length, 0);
            free_list = Some(self.write_at(page, &list)?);
        }
        self.flush()?;
        Ok(Written {
            free_list,
            page_count: self.allocator.page_count(),
            free_page_count: runs.iter().map(|run| run.end - run.start).sum(),
            space: self.allocator.into_space(),
        })
    }

    fn free_runs(&self) -> Result<Vec<Run>, StorageError> {
        let runs = self.allocator.free_runs();
        runs.map_err(|fault| self.file.report(0, fault).into())
    }

    fn write_at(&mut self, page: u64, bytes: &[u8]) -> Result<Extent, StorageError> {
        let offset = page * PAGE;
        let is_next = offset == self.offset + long(self.buffer.len());
        if !is_next || self.buffer.len() + bytes.len() > BUFFER_BYTES_MAX {
            self.flush()?;
            self.offset = offset;
        }
        let mut rest = bytes;
        if bytes.len() > BUFFER_BYTES_MAX {
            let pages;
            (pages, rest) = bytes.split_at(bytes.len() / PAGE_BYTES * PAGE_BYTES);
            let written = self.output.write_at(pages, offset);
            written.map_err(|error| self.file.write_error(error))?;
            self.offset += long(pages.len());
        }
        self.buffer.extend_from_slice(rest);
        let padded = self.buffer.len().next_multiple_of(PAGE_BYTES);
        self.buffer.resize(padded, 0);
        Ok(Extent {
            page,
            bytes: bytes.len(),
            edition: self.allocator.edition(),
            checksum: extend_checksum(0, &self.file, offset, bytes),
        })
    }

    fn flush(&mut self) -> Result<(), StorageError> {
        if !self.buffer.is_empty() {
            let written = self.output.write_at(&self.buffer, self.offset);
            written.map_err(|error| self.file.write_error(error))?;
            self.buffer.clear();
        }
        Ok(())
    }
}
