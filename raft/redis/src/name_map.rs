//! Hashes keys and names for tables in memory. The seed differs per process, so that clients cannot
//! prepare names that collide. No result may depend on a hash, or on the order of such a table.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, BuildHasherDefault, Hasher, RandomState};
use std::sync::LazyLock;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A map by the names of members.
pub(crate) type NameMap<V> = HashMap<Bytes, V, BuildHasherDefault<NameHasher>>;

/// A set of such names.
pub(crate) type NameSet = HashSet<Bytes, BuildHasherDefault<NameHasher>>;

#[derive(Default)]
pub(crate) struct NameHasher(u64);

impl Hasher for NameHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = self.0.rotate_left(1) ^ seeded_hash(bytes);
    }

    /// This is the length of the name, which the hash of its bytes includes.
    fn write_usize(&mut self, _: usize) {}

    fn finish(&self) -> u64 {
        self.0
    }
}

pub(crate) fn seeded_hash(bytes: &[u8]) -> u64 {
    #[expect(clippy::disallowed_methods, reason = "no result depends on this seed")]
    static SEED: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(0_u8));
    xxh3_64_with_seed(bytes, *SEED)
}
