//! Reads consecutive data blocks with one system call, for a pass over a whole table.

use bytes::Bytes;

use super::super::block::Block;
use super::super::error::SstableError;
use super::super::format::Handle;
use super::{SstableReader, read};
use crate::base::codec::{index, long};

/// Sixteen usual blocks. Each part of a compaction holds this for up to about twenty tables.
const READ_BYTES: usize = 64 << 10;

/// A piece of one table's file, not yet checked.
#[derive(Default)]
pub(in super::super) struct ReadAhead {
    offset: u64,
    bytes: Bytes,
}

impl ReadAhead {
    /// Like [`SstableReader::block`], without adding to the cache.
    pub(in super::super) fn block(
        &mut self,
        table: &SstableReader,
        handle: Handle,
    ) -> Result<Block, SstableError> {
        if handle.stored_bytes() > READ_BYTES / 2 {
            return table.block(handle, false);
        }
        table.block_from(handle, false, || self.take(table, handle))
    }

    /// The stored bytes of a block. They are returned only once, so the second try of a block that
    /// fails its check reads the file again.
    fn take(&mut self, table: &SstableReader, handle: Handle) -> Result<Vec<u8>, SstableError> {
        let (offset, length) = (handle.offset, handle.stored_bytes());
        if offset < self.offset || offset + long(length) > self.offset + long(self.bytes.len()) {
            // `SstableReader::handle` has checked that the block ends before the index.
            let wanted = index((table.index_offset - offset).min(long(READ_BYTES)));
            self.bytes = read(&*table.file(offset)?, &table.path, offset, wanted)?.into();
            self.offset = offset;
        }
        let skipped = index(offset - self.offset);
        self.offset = offset + long(length);
        Ok(self.bytes.split_to(skipped + length)[skipped..].to_vec())
    }
}
