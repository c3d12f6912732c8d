//! A block of versions in order: the content of data blocks and of the index.
//!
//! Keys are prefix-compressed, except at restart points, where a search can start. The decoder
//! validates its input even though it is checksummed. Format page: docs/formats/sstable.md.

mod builder;
mod cursor;
mod hash_index;
mod restart_prefixes;
#[cfg(test)]
mod tests;

use std::ops::Range;

use bytes::Bytes;

use crate::base::codec::{Reader, index};
use crate::entries::expiring::Expiring;
use crate::entries::internal_key::{Kind, Trailer, compare};

pub(super) use builder::BlockBuilder;
pub(super) use cursor::BlockCursor;
use hash_index::Probe;
pub(super) use restart_prefixes::RestartPrefixes;

/// Entries from one restart point to the next: few enough to walk, enough to share prefixes.
const RESTART_ENTRIES: usize = 16;

/// Restart offsets take two bytes up to this payload, else four.
const NARROW_BYTES_MAX: usize = 1 << 16;

/// The count of restart points and the flags, at the end.
const TAIL_BYTES: usize = 4;
const RESTART_COUNT_BITS: u32 = 28;
const FLAG_WIDE: u32 = 1 << RESTART_COUNT_BITS;
const FLAG_HASHED: u32 = 2 << RESTART_COUNT_BITS;

const SHARES_TOO_MUCH: BlockFault = BlockFault("a shared key prefix is too long");

/// Why a block is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BlockFault(pub(super) &'static str);

/// A block that was read; clones share its bytes.
#[derive(Clone, Debug)]
pub(super) struct Block {
    /// Entries, restart offsets, perhaps a hash index, tail.
    bytes: Bytes,
    entries_end: usize,
    /// Where the buckets of the hash index start and end; equal without one.
    buckets: (usize, usize),
    restart_count: usize,
    wide: bool,
}

/// The entry that a search found.
#[derive(Clone, Copy, Debug)]
pub(super) struct EntryMatch {
    /// Whether the entry has the user key that was searched for.
    pub(super) is_user_key: bool,
    pub(super) trailer: Trailer,
    /// Where the entry starts.
    offset: usize,
    /// As in [`Entry`].
    value: (usize, usize),
}

/// One entry, decoded except for the part of the key that it shares.
#[derive(Clone, Copy, Debug)]
struct Entry<'a> {
    shared: usize,
    suffix: &'a [u8],
    trailer: Trailer,
    /// Where the value starts and ends in the block; the next entry follows.
    value: (usize, usize),
}

impl Block {
    pub(super) fn decode(bytes: Bytes) -> Result<Self, BlockFault> {
        let fault = BlockFault("a block has no room for its restart points");
        let (_, tail) = bytes.split_last_chunk().ok_or(fault)?;
        let tail = u32::from_le_bytes(*tail);
        let flags = tail >> RESTART_COUNT_BITS << RESTART_COUNT_BITS;
        if flags & !(FLAG_WIDE | FLAG_HASHED) != 0 {
            return Err(BlockFault("a block has unknown flags"));
        }
        let wide = flags & FLAG_WIDE != 0;
        let restart_count = index(u64::from(tail & !flags));
        let restart_bytes = restart_count * if wide { 4 } else { 2 };
        let mut buckets = (bytes.len() - TAIL_BYTES, bytes.len() - TAIL_BYTES);
        if flags & FLAG_HASHED != 0 {
            let (_, count) = bytes[..buckets.0].split_last_chunk().ok_or(fault)?;
            buckets.1 -= hash_index::COUNT_BYTES;
            let count = usize::from(u16::from_le_bytes(*count));
            buckets.0 = buckets.1.checked_sub(count).ok_or(fault)?;
        }
        let entries_end = buckets.0.checked_sub(restart_bytes).ok_or(fault)?;
        let block = Self {
            bytes,
            entries_end,
            buckets,
            restart_count,
            wide,
        };
        if restart_count == 0 || entries_end == 0 || block.restart(0)? != 0 {
            return Err(BlockFault("a block has no first entry"));
        }
        Ok(block)
    }

    /// The block's size in memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The first version of `user_key` at or after `trailer`; `hash` is that of the key.
    pub(super) fn find_key(
        &self,
        user_key: &[u8],
        hash: u64,
        trailer: Trailer,
    ) -> Result<Option<EntryMatch>, BlockFault> {
        let buckets = &self.bytes[self.buckets.0..self.buckets.1];
        let found = match hash_index::probe(buckets, hash) {
            Probe::Absent => None,
            Probe::Restart(restart) => self.find_from(restart, user_key, trailer)?,
            Probe::Unknown => self.find(user_key, trailer)?,
        };
        Ok(found.filter(|entry| entry.is_user_key))
    }

    /// The first entry at or after (`user_key`, `trailer`), found without a copy of any key.
    pub(super) fn find(
        &self,
        user_key: &[u8],
        trailer: Trailer,
    ) -> Result<Option<EntryMatch>, BlockFault> {
        let restart = self.restart_before(0..self.restart_count, user_key, trailer)?;
        self.find_from(restart, user_key, trailer)
    }

    /// Like `find`, but narrows the search with this block's restart prefixes.
    pub(super) fn find_between(
        &self,
        restart_prefixes: &RestartPrefixes,
        user_key: &[u8],
        trailer: Trailer,
    ) -> Result<Option<EntryMatch>, BlockFault> {
        let restart = self.restart_before(restart_prefixes.around(user_key), user_key, trailer)?;
        self.find_from(restart, user_key, trailer)
    }

    /// Like `find`, but scans from `restart`, which must not be after the target.
    fn find_from(
        &self,
        restart: usize,
        user_key: &[u8],
        trailer: Trailer,
    ) -> Result<Option<EntryMatch>, BlockFault> {
        let mut offset = self.restart(restart)?;
        // The length of the previous key, and of its common prefix with `user_key`.
        let (mut length, mut matched) = (0, 0);
        while offset < self.entries_end {
            let entry = self.entry(offset)?;
            if entry.shared > length {
                return Err(SHARES_TOO_MUCH);
            }
            length = entry.shared + entry.suffix.len();
            // An entry that shares more than `matched` differs from `user_key` at the same byte as
            // the previous entry, so it also sorts before `user_key`.
            if entry.shared <= matched {
                let rest = &user_key[entry.shared..];
                let shared = shared_bytes(entry.suffix, rest);
                let key_order = entry.suffix.get(shared).cmp(&rest.get(shared));
                if key_order.then(trailer.cmp(&entry.trailer)).is_ge() {
                    return Ok(Some(EntryMatch {
                        is_user_key: key_order.is_eq(),
                        trailer: entry.trailer,
                        offset,
                        value: entry.value,
                    }));
                }
                matched = entry.shared + shared;
            }
            offset = entry.value.1;
        }
        Ok(None)
    }

    /// The user key of `entry`, which a search for `user_key` has found.
    pub(super) fn key_of(&self, entry: &EntryMatch, user_key: &[u8]) -> Option<Vec<u8>> {
        let entry = self.try_entry(entry.offset)?;
        Some([user_key.get(..entry.shared)?, entry.suffix].concat())
    }

    /// The value at `entry`, sharing the block's bytes.
    pub(super) fn value(&self, entry: &EntryMatch) -> Bytes {
        self.bytes.slice(entry.value.0..entry.value.1)
    }

    pub(super) fn value_slice(&self, entry: &EntryMatch) -> &[u8] {
        &self.bytes[entry.value.0..entry.value.1]
    }

    /// The last of `restarts` that sorts before (`user_key`, `trailer`), or else the first.
    fn restart_before(
        &self,
        restarts: Range<usize>,
        user_key: &[u8],
        trailer: Trailer,
    ) -> Result<usize, BlockFault> {
        let (mut low, mut high) = (restarts.start, restarts.end);
        while high - low > 1 {
            let middle = low + (high - low) / 2;
            let entry = self.entry(self.restart(middle)?)?;
            if compare((entry.suffix, entry.trailer), (user_key, trailer)).is_lt() {
                low = middle;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }

    /// Where the entry of restart point `position` starts.
    fn restart(&self, position: usize) -> Result<usize, BlockFault> {
        let mut reader = Reader::new(&self.bytes[self.entries_end..]);
        let offset = if self.wide {
            reader.take(position * 4);
            reader.u32()
        } else {
            reader.take(position * 2);
            reader.u16().map(u32::from)
        };
        offset
            .map(|offset| index(u64::from(offset)))
            .filter(|&offset| offset < self.entries_end)
            .ok_or(BlockFault("a restart point is outside of its block"))
    }

    /// The entry that starts at `offset`, which is before the end of the entries.
    #[expect(clippy::inline_always, reason = "as for `try_entry`")]
    #[inline(always)]
    fn entry(&self, offset: usize) -> Result<Entry<'_>, BlockFault> {
        self.try_entry(offset)
            .ok_or(BlockFault("an entry cannot be read"))
    }

    #[expect(
        clippy::inline_always,
        reason = "a call returns the entry through memory"
    )]
    #[inline(always)]
    fn try_entry(&self, offset: usize) -> Option<Entry<'_>> {
        let mut reader = Reader::new(self.bytes.get(offset..self.entries_end)?);
        let shared = usize::try_from(reader.varint()?).ok()?;
        let suffix_bytes = usize::try_from(reader.varint()?).ok()?;
        let value_bytes = usize::try_from(reader.varint()?).ok()?;
        let kind = reader.u8()?;
        let trailer = Trailer::from_encoded(reader.varint()?, kind)?;
        let suffix = reader.take(suffix_bytes)?;
        let value_start = self.entries_end - reader.rest().len();
        let value = reader.take(value_bytes)?;
        if trailer.kind() == Kind::PutUntil && !Expiring::is_long_enough(value) {
            return None;
        }
        Some(Entry {
            shared,
            suffix,
            trailer,
            value: (value_start, value_start + value_bytes),
        })
    }
}

/// The length of the common prefix of two keys.
#[inline]
pub(super) fn shared_bytes(left: &[u8], right: &[u8]) -> usize {
    let mut shared = 0;
    for (left, right) in left.as_chunks().0.iter().zip(right.as_chunks().0) {
        let difference = u64::from_le_bytes(*left) ^ u64::from_le_bytes(*right);
        if difference != 0 {
            return shared + difference.trailing_zeros() as usize / 8;
        }
        shared += 8;
    }
    let rest = left[shared..].iter().zip(&right[shared..]);
    shared + rest.take_while(|(left, right)| left == right).count()
}
