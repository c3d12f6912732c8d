//! Walks every version of a table, in either direction.
//!
//! The cursor keeps a position in each block on the path from the index to the data.

use std::sync::Arc;

use bytes::Bytes;

use super::block::{BlockCursor, BlockFault};
use super::error::SstableError;
use super::large_entry;
use super::reader::SstableReader;
use super::reader::read_ahead::ReadAhead;
use crate::entries::internal_key::Trailer;
use crate::entries::sequence_number::SequenceNumber;

/// A scan adds at most this much to the cache, so that a long one does not evict hot blocks.
const KEPT_BYTES_MAX: usize = 4 << 20;

/// An owned position in a table: at a version, or at none.
pub(crate) struct EntryCursor {
    reader: Arc<SstableReader>,
    /// The path from the index to the data. Incomplete when the cursor is invalid.
    levels: Vec<Level>,
    /// The remaining budget for cache inserts.
    kept_bytes_left: usize,
    /// Whether it fails instead of reading the disk.
    pub(super) is_cached_only: bool,
    /// Set if it may cut a large value to this length.
    head_bytes: Option<u8>,
    /// Boxed, because each scan moves its cursors.
    read_ahead: Option<Box<ReadAhead>>,
}

struct Level {
    cursor: BlockCursor,
    offset: u64,
}

#[derive(Clone, Copy)]
enum Step {
    Next,
    Prev,
}

impl EntryCursor {
    /// An unpositioned cursor that caches blocks up to `KEPT_BYTES_MAX`.
    pub(crate) fn new(reader: Arc<SstableReader>) -> Self {
        Self {
            reader,
            levels: Vec::new(),
            kept_bytes_left: KEPT_BYTES_MAX,
            is_cached_only: false,
            head_bytes: None,
            read_ahead: None,
        }
    }

    /// A cursor for a single full pass, which adds nothing to the cache.
    pub(crate) fn once(reader: Arc<SstableReader>) -> Self {
        Self {
            kept_bytes_left: 0,
            ..Self::new(reader)
        }
    }

    /// Like `once`, with larger reads. It may fail at a bad sector before it reaches that block.
    pub(crate) fn reading_ahead(reader: Arc<SstableReader>) -> Self {
        Self {
            read_ahead: Some(Box::default()),
            ..Self::once(reader)
        }
    }

    /// Allows it to cut large values to `head_bytes`, for a read at `sequence`.
    pub(super) fn cut_values(&mut self, head_bytes: u8, sequence: SequenceNumber) {
        self.head_bytes = self.reader.can_omit_values(sequence).then_some(head_bytes);
    }

    /// The current user key and trailer, if the cursor is valid.
    pub(crate) fn entry(&self) -> Option<(&[u8], Trailer)> {
        let cursor = &self.data()?.cursor;
        Some((cursor.user_key(), cursor.trailer()))
    }

    /// The current value, if the cursor is valid. It keeps its block in memory.
    pub(crate) fn value(&self) -> Option<Bytes> {
        self.data().map(|level| level.cursor.value())
    }

    pub(crate) fn seek_first(&mut self) -> Result<(), SstableError> {
        self.start();
        self.step_deepest(BlockCursor::seek_first)?;
        self.settle(Step::Next)
    }

    pub(crate) fn seek_last(&mut self) -> Result<(), SstableError> {
        self.start();
        self.step_deepest(BlockCursor::seek_last)?;
        self.settle(Step::Prev)
    }

    /// Goes to the first version at or after (`user_key`, `trailer`).
    pub(crate) fn seek(&mut self, user_key: &[u8], trailer: Trailer) -> Result<(), SstableError> {
        self.start();
        let root = &mut self.levels[0];
        if let Err(fault) =
            root.cursor
                .seek_between(self.reader.restart_prefixes(), user_key, trailer)
        {
            return self.step_deepest(|_| Err(fault));
        }
        while self.levels.len() < self.reader.depth() && self.deepest_is_valid() {
            self.descend()?;
            self.step_deepest(|cursor| cursor.seek(user_key, trailer))?;
        }
        self.settle(Step::Next)
    }

    /// Goes to the last version before (`user_key`, `trailer`).
    pub(crate) fn seek_before(
        &mut self,
        user_key: &[u8],
        trailer: Trailer,
    ) -> Result<(), SstableError> {
        self.seek(user_key, trailer)?;
        if self.data().is_some() {
            self.prev()
        } else {
            self.seek_last()
        }
    }

    /// Moves to the next version. An invalid cursor stays invalid.
    pub(crate) fn next(&mut self) -> Result<(), SstableError> {
        self.step(Step::Next)
    }

    /// The position in the data block. The cursor must be valid.
    #[inline]
    pub(super) fn in_block(&self) -> &BlockCursor {
        &self.levels.last().expect("the cursor is valid").cursor
    }

    /// An upper bound of the user keys in the data block, from the index. The cursor must be valid.
    pub(super) fn block_key_max(&self) -> &[u8] {
        self.levels[self.levels.len() - 2].cursor.user_key()
    }

    /// Like [`next`](Self::next) for a valid cursor, if the next version is in the same block and
    /// has another user key. Otherwise it stays, and returns false.
    #[inline]
    pub(super) fn next_if_other_key(&mut self) -> bool {
        let data = self.levels.last_mut();
        data.is_some_and(|data| data.cursor.next_if_other_key())
    }

    /// Moves to the previous version. An invalid cursor stays invalid.
    pub(crate) fn prev(&mut self) -> Result<(), SstableError> {
        self.step(Step::Prev)
    }

    fn step(&mut self, step: Step) -> Result<(), SstableError> {
        if self.data().is_none() {
            return Ok(());
        }
        self.step_deepest(|cursor| step.apply(cursor))?;
        self.settle(step)
    }

    /// Pops exhausted blocks, then descends to the next data entry.
    fn settle(&mut self, step: Step) -> Result<(), SstableError> {
        loop {
            if self.deepest_is_valid() {
                if self.levels.len() == self.reader.depth() {
                    return Ok(());
                }
                self.descend()?;
                self.step_deepest(|cursor| step.enter(cursor))?;
            } else {
                self.levels.pop();
                if self.levels.is_empty() {
                    return Ok(());
                }
                self.step_deepest(|cursor| step.apply(cursor))?;
            }
        }
    }

    /// Resets the path to the root index block.
    fn start(&mut self) {
        let (index, offset) = self.reader.root();
        self.levels.clear();
        self.levels.push(Level {
            cursor: BlockCursor::new(index),
            offset,
        });
    }

    /// Pushes the block that the deepest entry points to.
    fn descend(&mut self) -> Result<(), SstableError> {
        let Some(parent) = self.levels.last() else {
            return Ok(());
        };
        let handle = self
            .reader
            .handle(parent.cursor.value_slice(), parent.offset)?;
        let keep = self.kept_bytes_left > 0;
        let is_data = self.levels.len() + 1 == self.reader.depth();
        let (separator, mark) = (parent.cursor.user_key(), parent.cursor.trailer());
        let block = if let Some(head_bytes) = self.head_bytes
            && is_data
            && let Some(block) = large_entry::block(
                separator,
                mark,
                self.reader.properties().sequence_max,
                head_bytes,
            ) {
            block
        } else if self.is_cached_only {
            self.reader.block_in_memory(handle, keep)?
        } else if let Some(read_ahead) = &mut self.read_ahead
            && is_data
        {
            read_ahead.block(&self.reader, handle)?
        } else {
            self.reader.block(handle, keep)?
        };
        self.kept_bytes_left = self.kept_bytes_left.saturating_sub(block.bytes());
        self.levels.push(Level {
            cursor: BlockCursor::new(block),
            offset: handle.offset,
        });
        Ok(())
    }

    fn step_deepest(
        &mut self,
        step: impl FnOnce(&mut BlockCursor) -> Result<(), BlockFault>,
    ) -> Result<(), SstableError> {
        let Some(level) = self.levels.last_mut() else {
            return Ok(());
        };
        let offset = level.offset;
        step(&mut level.cursor).map_err(|fault| {
            // The position is unknown after a fault.
            self.levels.clear();
            self.reader.corrupt(offset, fault)
        })
    }

    fn deepest_is_valid(&self) -> bool {
        let deepest = self.levels.last();
        deepest.is_some_and(|level| level.cursor.is_valid())
    }

    /// The level of the data, when the cursor is at a version.
    fn data(&self) -> Option<&Level> {
        self.levels
            .get(self.reader.depth() - 1)
            .filter(|level| level.cursor.is_valid())
    }
}

impl Step {
    fn apply(self, cursor: &mut BlockCursor) -> Result<(), BlockFault> {
        match self {
            Self::Next => cursor.next(),
            Self::Prev => cursor.prev(),
        }
    }

    /// Goes to the first entry of a block that is walked in this direction.
    fn enter(self, cursor: &mut BlockCursor) -> Result<(), BlockFault> {
        match self {
            Self::Next => cursor.seek_first(),
            Self::Prev => cursor.seek_last(),
        }
    }
}
