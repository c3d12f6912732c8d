//! Puts entries into a block.

use super::super::filter;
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
    /// The user key of the last call of `add`.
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
        if self.hashes.is_some() && (self.entry_count == 0 || self.key != user_key) {
            self.note_key(filter::hash(user_key));
        }
        self.add_sharing(shared_bytes(&self.key, user_key), user_key, trailer, value);
        user_key.clone_into(&mut self.key);
    }

    /// Notes that the next entry is the first in this block of the key with `hash`.
    #[inline]
    pub(in super::super) fn note_key(&mut self, hash: u64) {
        if let Some(hashes) = &mut self.hashes {
            hashes.add(hash, self.entry_count / RESTART_ENTRIES);
        }
    }

    /// Instead of `add`, for a caller that notes the keys, and knows the prefix that is `shared` with
    /// the last one.
    #[inline]
    pub(in super::super) fn add_sharing(
        &mut self,
        mut shared: usize,
        user_key: &[u8],
        trailer: Trailer,
        value: &[u8],
    ) {
        if self.entry_count.is_multiple_of(RESTART_ENTRIES) {
            self.restarts.push(short(self.bytes.len()));
            shared = 0;
        }
        push_head(&mut self.bytes, shared, user_key, trailer, value.len());
        self.bytes.extend_from_slice(value);
        self.entry_count += 1;
    }

    /// The bytes before and after the long `value` in a block that has only this entry.
    pub(in super::super) fn around(
        user_key: &[u8],
        trailer: Trailer,
        value: &[u8],
    ) -> (Vec<u8>, Vec<u8>) {
        let mut head = Vec::new();
        push_head(&mut head, 0, user_key, trailer, value.len());
        let (restart, tail) = (0, 1 | FLAG_WIDE);
        (head, [restart, tail].map(u32::to_le_bytes).concat())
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

/// Appends all of an entry that precedes its value.
#[inline]
fn push_head(
    out: &mut Vec<u8>,
    shared: usize,
    user_key: &[u8],
    trailer: Trailer,
    value_bytes: usize,
) {
    let suffix = &user_key[shared..];
    push_varint(out, long(shared));
    push_varint(out, long(suffix.len()));
    push_varint(out, long(value_bytes));
    out.push(trailer.kind() as u8);
    push_varint(out, trailer.sequence().get());
    out.extend_from_slice(suffix);
}
