//! Puts entries into a block.

use super::hash_index::HashIndexBuilder;
use super::{
    FLAG_HASHED, FLAG_WIDE, NARROW_BYTES_MAX, RESTART_COUNT_BITS, RESTART_ENTRIES, shared_bytes,
};
use crate::base::codec::{long, push_varint, short};
use crate::entries::internal_key::Trailer;

/// An entry header is at most four 10-byte varints and the kind.
const ENTRY_HEADER_BYTES_MAX: usize = 4 * 10 + 1;

/// Builds a block. The caller must add entries in order.
#[derive(Debug, Default)]
pub(in super::super) struct BlockBuilder {
    bytes: Vec<u8>,
    restarts: Vec<u32>,
    /// The user key of the last entry.
    key: Vec<u8>,
    entry_count: usize,
    /// `None` for a block without a hash index.
    hashes: Option<HashIndexBuilder>,
}

impl BlockBuilder {
    /// A builder that adds a hash index for point lookups.
    pub(in super::super) fn hashed() -> Self {
        Self {
            hashes: Some(HashIndexBuilder::default()),
            ..Self::default()
        }
    }

    pub(in super::super) fn is_empty(&self) -> bool {
        self.entry_count == 0
    }

    /// The current encoded size, assuming wide restart offsets.
    pub(in super::super) fn bytes(&self) -> usize {
        let hashes = self.hashes.as_ref().map_or(0, HashIndexBuilder::bytes);
        self.bytes.len() + self.restarts.len() * 4 + hashes + super::TAIL_BYTES
    }

    /// An upper bound on the size of one entry, excluding up to two bytes of hash index.
    pub(in super::super) fn entry_bytes_max(user_key: &[u8], value: &[u8]) -> usize {
        ENTRY_HEADER_BYTES_MAX + user_key.len() + value.len() + 4
    }

    /// Appends an entry, which sorts after all before it.
    pub(in super::super) fn add(&mut self, user_key: &[u8], trailer: Trailer, value: &[u8]) {
        let shared = if self.entry_count.is_multiple_of(RESTART_ENTRIES) {
            self.restarts.push(short(self.bytes.len()));
            0
        } else {
            shared_bytes(&self.key, user_key)
        };
        if let Some(hashes) = &mut self.hashes
            && (self.entry_count == 0 || self.key != user_key)
        {
            hashes.add(user_key, self.restarts.len() - 1);
        }
        let suffix = &user_key[shared..];
        push_varint(&mut self.bytes, long(shared));
        push_varint(&mut self.bytes, long(suffix.len()));
        push_varint(&mut self.bytes, long(value.len()));
        self.bytes.push(trailer.kind() as u8);
        push_varint(&mut self.bytes, trailer.sequence().get());
        self.bytes.extend_from_slice(suffix);
        self.bytes.extend_from_slice(value);
        self.key.truncate(shared);
        self.key.extend_from_slice(suffix);
        self.entry_count += 1;
    }

    /// Ends the block and gives its bytes to `take`; the builder is empty afterwards.
    ///
    /// # Panics
    /// When there is no entry.
    pub(in super::super) fn finish<T>(&mut self, take: impl FnOnce(&[u8]) -> T) -> T {
        assert!(!self.is_empty(), "a block has at least one entry");
        let narrow = self.bytes.len() <= NARROW_BYTES_MAX;
        for &restart in &self.restarts {
            match u16::try_from(restart) {
                Ok(restart) if narrow => self.bytes.extend_from_slice(&restart.to_le_bytes()),
                _ => self.bytes.extend_from_slice(&restart.to_le_bytes()),
            }
        }
        let count = short(self.restarts.len());
        assert!(
            count < 1 << RESTART_COUNT_BITS,
            "{count} restart points are more than a block can count"
        );
        let index = self.hashes.as_mut();
        let hashed = index.is_some_and(|index| index.finish(&mut self.bytes));
        let mut tail = count;
        if !narrow {
            tail |= FLAG_WIDE;
        }
        if hashed {
            tail |= FLAG_HASHED;
        }
        self.bytes.extend_from_slice(&tail.to_le_bytes());
        let taken = take(&self.bytes);
        self.bytes.clear();
        self.restarts.clear();
        self.key.clear();
        self.entry_count = 0;
        taken
    }
}
