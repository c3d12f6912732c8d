//! Builds a tree from left to right, out of entries and of subtrees that stay as they are.

use super::extent::{Child, Extent};
use super::level::{Level, Packed, WITH_EXPIRY};
use super::node::{EXPIRY_BYTES, OVERFLOW};
use super::subtree::Subtree;
use super::writer::Writer;
use crate::base::codec::Reader;
use crate::base::error::StorageError;
use crate::entries::expiring::TIME_BYTES;

/// The right edge of the tree that is being built.
pub(super) struct Builder {
    pub(super) writer: Writer,
    /// The leaves first. The records of a level come after all those of the levels above it.
    levels: Vec<Level>,
    /// The encoding of one reference.
    scratch: Vec<u8>,
    /// Inner nodes are always cached.
    pub(super) caches_leaves: bool,
}

impl Builder {
    pub(super) fn new(writer: Writer) -> Self {
        Self {
            writer,
            levels: vec![Level::new(0)],
            scratch: Vec::new(),
            caches_leaves: true,
        }
    }

    /// Appends a record to the leaves.
    #[inline]
    pub(super) fn push(&mut self, key: &[u8], flags: u8, data: &[u8]) -> Result<(), StorageError> {
        match self.levels[0].push(key, flags, data) {
            Some(packed) => self.write(0, packed),
            None => Ok(()),
        }
    }

    /// Appends the record of a value that is in `extent`, with a copy of its expiry `time`.
    pub(super) fn push_large(
        &mut self,
        key: &[u8],
        mut flags: u8,
        extent: &Extent,
        time: Option<&[u8; TIME_BYTES]>,
    ) -> Result<(), StorageError> {
        self.scratch.clear();
        extent.encode(&mut self.scratch);
        if let Some(time) = time {
            self.scratch
                .extend_from_slice(&[0; EXPIRY_BYTES - TIME_BYTES]);
            self.scratch.extend_from_slice(time);
            flags |= WITH_EXPIRY;
        }
        let packed = self.levels[0].push(key, flags | OVERFLOW, &self.scratch);
        packed.map_or(Ok(()), |packed| self.write(0, packed))
    }

    /// Appends `subtree` unchanged. Returns false if that would leave an underfull node before it:
    /// the caller must then append its parts.
    pub(super) fn keep(&mut self, subtree: &Subtree) -> Result<bool, StorageError> {
        for level in 0..=subtree.child.level {
            if self.level(level).is_underfull() {
                return Ok(false);
            }
            self.close(level, false)?;
            if level == 0 {
                self.levels[0].begin_at(subtree.lower.clone());
            }
        }
        self.push_child(&subtree.lower, &subtree.child)?;
        if let Some(upper) = &subtree.upper {
            self.levels[0].begin_at(upper.clone());
        }
        Ok(true)
    }

    /// Writes the remaining nodes. Returns the root node, unless the tree is empty.
    pub(super) fn finish(&mut self) -> Result<Option<Child>, StorageError> {
        let mut level = 0;
        loop {
            let remaining = &self.levels[usize::from(level)..];
            if remaining.iter().all(|level| level.count() == 0) {
                return Ok(None);
            }
            let is_top = remaining[1..].iter().all(|level| level.count() == 0);
            if level > 0 && is_top && remaining[0].count() == 1 {
                let mut payload = Reader::new(remaining[0].first_payload());
                let top = Child::decode(&mut payload, level - 1);
                return Ok(Some(top.expect("the builder encoded the reference")));
            }
            self.close(level, true)?;
            level += 1;
        }
    }

    /// Writes all records of `level`.
    fn close(&mut self, level: u8, is_end: bool) -> Result<(), StorageError> {
        while let Some(packed) = self.level(level).take_closing(is_end) {
            self.write(level, packed)?;
        }
        Ok(())
    }

    fn write(&mut self, level: u8, packed: Packed) -> Result<(), StorageError> {
        let child = Child {
            extent: self.writer.write(&packed.bytes)?,
            level,
            count: packed.count,
            has_overflow: packed.has_overflow,
        };
        if level > 0 || self.caches_leaves {
            child.cache(self.writer.file(), packed.bytes);
        }
        self.push_child(&packed.lower, &child)
    }

    fn push_child(&mut self, lower: &[u8], child: &Child) -> Result<(), StorageError> {
        let mut payload = std::mem::take(&mut self.scratch);
        payload.clear();
        child.encode(&mut payload);
        let packed = self.level(child.level + 1).push(lower, 0, &payload);
        self.scratch = payload;
        match packed {
            Some(packed) => self.write(child.level + 1, packed),
            None => Ok(()),
        }
    }

    fn level(&mut self, level: u8) -> &mut Level {
        while self.levels.len() <= usize::from(level) {
            let number = u8::try_from(self.levels.len()).expect("it is at most `level`");
            self.levels.push(Level::new(number));
        }
        &mut self.levels[usize::from(level)]
    }
}
