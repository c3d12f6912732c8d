//! Walks the entries of a block.

use bytes::Bytes;

use super::{Block, BlockFault, EntryMatch, RESTART_ENTRIES, RestartPrefixes, SHARES_TOO_MUCH};
use crate::entries::internal_key::Trailer;

/// The first capacity for keys. Most fit, so the buffer rarely grows.
const KEY_CAPACITY: usize = 64;

/// A position in a block: at an entry, or invalid.
#[derive(Clone, Debug)]
pub(in super::super) struct BlockCursor {
    block: Block,
    /// Where the entry starts; the end of the entries when the cursor is at none.
    offset: usize,
    /// Where the next entry starts.
    next: usize,
    user_key: Vec<u8>,
    trailer: Trailer,
    value_start: usize,
    /// The entries from a restart point up to the one that `prev` went to last.
    passed: Vec<Passed>,
}

/// What a step back needs of an entry to restore a later key.
#[derive(Clone, Copy, Debug)]
struct Passed {
    offset: usize,
    shared: usize,
    suffix_start: usize,
}

impl BlockCursor {
    /// A cursor at no entry.
    pub(in super::super) fn new(block: Block) -> Self {
        let end = block.entries_end;
        Self {
            block,
            offset: end,
            next: end,
            user_key: Vec::with_capacity(KEY_CAPACITY),
            trailer: Trailer::AFTER_ALL,
            value_start: end,
            passed: Vec::new(),
        }
    }

    /// Whether the cursor is at an entry.
    pub(in super::super) fn is_valid(&self) -> bool {
        self.offset < self.block.entries_end
    }

    pub(in super::super) fn user_key(&self) -> &[u8] {
        &self.user_key
    }

    /// Sequence number and kind of the entry.
    pub(in super::super) fn trailer(&self) -> Trailer {
        self.trailer
    }

    /// The entry's value, which keeps the block's bytes alive.
    pub(in super::super) fn value(&self) -> Bytes {
        self.block.bytes.slice(self.value_start..self.next)
    }

    #[inline]
    pub(in super::super) fn value_slice(&self) -> &[u8] {
        &self.block.bytes[self.value_start..self.next]
    }

    pub(in super::super) fn seek_first(&mut self) -> Result<(), BlockFault> {
        self.jump(0)?;
        self.next()
    }

    pub(in super::super) fn seek_last(&mut self) -> Result<(), BlockFault> {
        self.offset = self.block.entries_end;
        self.prev()
    }

    /// Goes to the first entry at or after (`user_key`, `trailer`).
    pub(in super::super) fn seek(
        &mut self,
        user_key: &[u8],
        trailer: Trailer,
    ) -> Result<(), BlockFault> {
        self.go_to(self.block.find(user_key, trailer)?, user_key)
    }

    /// Like `seek`, but narrows the search with this block's restart prefixes.
    pub(in super::super) fn seek_between(
        &mut self,
        restart_prefixes: &RestartPrefixes,
        user_key: &[u8],
        trailer: Trailer,
    ) -> Result<(), BlockFault> {
        self.go_to(
            self.block
                .find_between(restart_prefixes, user_key, trailer)?,
            user_key,
        )
    }

    /// Goes to what a search for `user_key` has found.
    fn go_to(&mut self, found: Option<EntryMatch>, user_key: &[u8]) -> Result<(), BlockFault> {
        let Some(found) = found else {
            self.next = self.block.entries_end;
            return self.next();
        };
        // The prefix that the entry shares with its predecessor is also a prefix of the target.
        self.user_key.clear();
        self.user_key.extend_from_slice(user_key);
        self.next = found.offset;
        self.next()
    }

    /// Makes the entry of a restart point the next one. It shares nothing with a key before it.
    fn jump(&mut self, restart: usize) -> Result<(), BlockFault> {
        self.user_key.clear();
        self.next = self.block.restart(restart)?;
        Ok(())
    }

    #[inline]
    pub(in super::super) fn next(&mut self) -> Result<(), BlockFault> {
        self.step().map(drop)
    }

    /// Like `next`; returns how many bytes the key shares with the one before.
    #[inline]
    fn step(&mut self) -> Result<usize, BlockFault> {
        self.offset = self.next;
        if !self.is_valid() {
            return Ok(0);
        }
        let entry = self.block.entry(self.offset)?;
        if entry.shared > self.user_key.len() {
            return Err(SHARES_TOO_MUCH);
        }
        self.user_key.truncate(entry.shared);
        self.user_key.extend_from_slice(entry.suffix);
        self.trailer = entry.trailer;
        (self.value_start, self.next) = entry.value;
        Ok(entry.shared)
    }

    /// Goes from an entry to the next if that is intact and has another user key. Otherwise it
    /// stays, and returns false.
    #[inline]
    pub(in super::super) fn next_if_other_key(&mut self) -> bool {
        let Some(entry) = self.block.try_entry(self.next) else {
            return false;
        };
        // Except at restart points, the first bytes differ.
        let differs = |old: &[u8]| old.first() != entry.suffix.first() || old != entry.suffix;
        if !self.user_key.get(entry.shared..).is_some_and(differs) {
            return false;
        }
        self.user_key.truncate(entry.shared);
        self.user_key.extend_from_slice(entry.suffix);
        (self.offset, self.trailer) = (self.next, entry.trailer);
        (self.value_start, self.next) = entry.value;
        true
    }

    /// Goes to the entry before this one; from no entry to the last one.
    pub(in super::super) fn prev(&mut self) -> Result<(), BlockFault> {
        let target = self.offset;
        if target == 0 {
            self.offset = self.block.entries_end;
            self.next = self.offset;
            return Ok(());
        }
        if let [.., before, current] = *self.passed
            && current.offset == target
        {
            self.passed.pop();
            return self.return_to(before.offset, current.shared);
        }
        let (mut low, mut high) = (0, self.block.restart_count);
        while high - low > 1 {
            let middle = low + (high - low) / 2;
            if self.block.restart(middle)? < target {
                low = middle;
            } else {
                high = middle;
            }
        }
        self.jump(low)?;
        self.passed.clear();
        self.passed.reserve(RESTART_ENTRIES);
        loop {
            let shared = self.step()?;
            if self.next > target || !self.is_valid() {
                return Err(BlockFault("a restart point is not at an entry"));
            }
            self.passed.push(Passed {
                offset: self.offset,
                shared,
                suffix_start: self.value_start - (self.user_key.len() - shared),
            });
            if self.next == target {
                return Ok(());
            }
        }
    }

    /// Goes to the last passed entry, at `offset`, whose key has the first `kept` bytes of this one.
    fn return_to(&mut self, offset: usize, kept: usize) -> Result<(), BlockFault> {
        let entry = self.block.entry(offset)?;
        let mut end = entry.shared + entry.suffix.len();
        self.user_key.resize(end, 0);
        // Each byte is in the suffix of the nearest entry that does not share it.
        for passed in self.passed.iter().rev() {
            if end <= kept {
                break;
            }
            if passed.shared < end {
                let suffix = &self.block.bytes[passed.suffix_start..][..end - passed.shared];
                self.user_key[passed.shared..end].copy_from_slice(suffix);
                end = passed.shared;
            }
        }
        (self.offset, self.trailer) = (offset, entry.trailer);
        (self.value_start, self.next) = entry.value;
        Ok(())
    }
}
