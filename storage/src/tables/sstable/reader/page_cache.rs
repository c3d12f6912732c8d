//! Reads blocks that the block cache lacks, but the operating system has in memory.
//!
//! Such a read takes microseconds, which is less than handing it to a thread that may wait for the
//! disk. It reports no fault: the read on that thread meets it again.

use super::SstableReader;
use crate::tables::sstable::block::Block;
use crate::tables::sstable::format::{Handle, open_block, opened_bytes};

/// A larger block is left to a thread that may wait. One request can need a thousand blocks, and
/// its work budget counts only the values that it finds. Index partitions have half of this.
const BLOCK_BYTES_MAX: usize = 32 << 10;

impl SstableReader {
    /// Gets a block without waiting for the disk. With `keep`, adds it to the cache.
    pub(in crate::tables::sstable) fn block_without_waiting(
        &self,
        handle: Handle,
        keep: bool,
    ) -> Option<Block> {
        self.cached_block(handle)
            .or_else(|| self.block_in_page_cache(handle, keep))
    }

    fn block_in_page_cache(&self, handle: Handle, keep: bool) -> Option<Block> {
        if handle.stored_bytes() > BLOCK_BYTES_MAX {
            return None;
        }
        let shared = || self.cache.files()?.get_open(self.id);
        let file = self.file.clone().or_else(shared)?;
        let mut stored = vec![0; handle.stored_bytes()];
        if !file.read_cached(&mut stored, handle.offset) || opened_bytes(&stored)? > BLOCK_BYTES_MAX
        {
            return None;
        }
        let bytes = open_block(stored, handle.offset, self.salt).ok()?;
        let block = Block::decode(bytes.into()).ok()?;
        self.cache.counters().missed();
        if keep {
            self.cache.insert(self.key(handle), &block);
        }
        Some(block)
    }
}
