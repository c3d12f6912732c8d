//! The hash of a key in the in-memory hash tables. It is never stored.

use std::hash::{BuildHasher, BuildHasherDefault, Hasher, RandomState};
use std::sync::LazyLock;

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Differs per process, as in the standard `HashMap`, so that clients cannot prepare colliding keys.
#[expect(clippy::disallowed_methods, reason = "no result depends on this seed")]
static SEED: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(0_u8));

/// A key with its hash, which one lookup uses in several tables.
#[derive(Clone, Copy)]
pub(crate) struct HashedKey<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) hash: u64,
}

impl<'a> HashedKey<'a> {
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        let hash = xxh3_64_with_seed(bytes, *SEED);
        Self { bytes, hash }
    }
}

/// For a `HashMap` whose keys are byte strings, or hashes of them.
pub(crate) type KeyHashing = BuildHasherDefault<KeyHasher>;

/// Hashes bytes like [`HashedKey`], and passes numbers through.
#[derive(Default)]
pub(crate) struct KeyHasher(u64);

impl Hasher for KeyHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0 ^= HashedKey::new(bytes).hash;
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 ^= hash;
    }

    /// Skips the length prefix of a slice: the hash of its bytes covers the length.
    fn write_usize(&mut self, _length: usize) {}
}
