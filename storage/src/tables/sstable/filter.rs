//! Membership filters over a table's user keys, with false positives but no false negatives.
//!
//! Short-lived upper levels get a [`Bloom`] filter, which is fast to build. Deeper levels get a
//! [`Fuse`] filter, which is smaller and has less than half the false positives. Keys are hashed to
//! 64 bits, since 32-bit collisions alone would exceed the filter's false positive rate.

mod bloom;
mod fuse;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use self::bloom::Bloom;
use self::fuse::Fuse;

/// Which filter a table gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FilterKind {
    /// None: each lookup reads a block.
    None,
    /// A Bloom filter with this many bits per key. Values beyond 20 do not help.
    Bloom(u8),
    /// A binary fuse filter with nine bits per key.
    Fuse,
}

/// The hash of a user key, as filters take it.
pub(super) fn hash(user_key: &[u8]) -> u64 {
    xxh3_64(user_key)
}

/// Builds a filter from one hash per user key. `None` if disabled or too large for a block.
pub(super) fn build(hashes: &[u64], kind: FilterKind) -> Option<Vec<u8>> {
    match kind {
        FilterKind::None | FilterKind::Bloom(0) => None,
        FilterKind::Bloom(bits_per_key) => bloom::build(hashes, bits_per_key),
        FilterKind::Fuse => fuse::build(hashes),
    }
}

/// A decoded filter.
#[derive(Clone, Debug)]
pub(super) enum Filter {
    Bloom(Bloom),
    Fuse(Fuse),
}

impl Filter {
    pub(super) fn decode(bytes: Bytes) -> Option<Self> {
        let &[.., kind, _, _, _] = &*bytes else {
            return None;
        };
        match kind {
            bloom::KIND => Bloom::decode(bytes).map(Self::Bloom),
            fuse::KIND => Fuse::decode(bytes).map(Self::Fuse),
            _ => None,
        }
    }

    /// Whether the table may hold the key with this hash: never false for one that it holds.
    pub(super) fn may_contain(&self, hash: u64) -> bool {
        match self {
            Self::Bloom(filter) => filter.may_contain(hash),
            Self::Fuse(filter) => filter.may_contain(hash),
        }
    }

    /// Begins to load what `may_contain` needs into the CPU cache.
    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        match self {
            Self::Bloom(filter) => filter.prefetch(hash),
            Self::Fuse(filter) => filter.prefetch(hash),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Bloom(filter) => filter.bytes(),
            Self::Fuse(filter) => filter.bytes(),
        }
    }
}

#[cfg(test)]
mod tests;
