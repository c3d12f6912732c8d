//! A per-block hash index from a key to its restart point.
//!
//! Each bucket holds a restart point. Point lookups skip the binary search; scans do not use it.

use crate::base::codec::{index, long};

/// Reserved bucket values: empty, and a collision, which needs a search.
const NO_KEY: u8 = 255;
const SEVERAL_KEYS: u8 = 254;

/// The size of the bucket count that follows the buckets.
pub(super) const COUNT_BYTES: usize = 2;

/// The result of a hash index lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    /// The key is not in the block.
    Absent,
    /// If present, the key follows this restart point.
    Restart(usize),
    /// The block must be searched.
    Unknown,
}

/// Collects the keys of a block.
#[derive(Debug, Default)]
pub(super) struct HashIndexBuilder {
    keys: Vec<(u64, usize)>,
    buckets: Vec<u8>,
}

impl HashIndexBuilder {
    /// Adds the hash of a key whose newest version follows `restart`.
    #[inline]
    pub(super) fn add(&mut self, hash: u64, restart: usize) {
        self.keys.push((hash, restart));
    }

    /// The length that the index would have now.
    pub(super) fn bytes(&self) -> usize {
        bucket_count(self.keys.len()) + COUNT_BYTES
    }

    /// Appends the index to `out` and resets. Returns false if the block is too large to index.
    pub(super) fn finish(&mut self, out: &mut Vec<u8>) -> bool {
        let keys = std::mem::take(&mut self.keys);
        let count = bucket_count(keys.len());
        let last = keys.last().map_or(0, |(_, restart)| *restart);
        let (Ok(stored_count), true) = (u16::try_from(count), last < usize::from(SEVERAL_KEYS))
        else {
            return false;
        };
        self.buckets.clear();
        self.buckets.resize(count, NO_KEY);
        for (hash, restart) in &keys {
            let bucket = &mut self.buckets[bucket(*hash, count)];
            *bucket = match u8::try_from(*restart) {
                Ok(restart) if *bucket == NO_KEY || *bucket == restart => restart,
                _ => SEVERAL_KEYS,
            };
        }
        out.extend_from_slice(&self.buckets);
        out.extend_from_slice(&stored_count.to_le_bytes());
        self.keys = keys;
        self.keys.clear();
        true
    }
}

/// Looks up a key's hash in a block's buckets.
pub(super) fn probe(buckets: &[u8], hash: u64) -> Probe {
    match buckets.get(bucket(hash, buckets.len())) {
        None | Some(&SEVERAL_KEYS) => Probe::Unknown,
        Some(&NO_KEY) => Probe::Absent,
        Some(&restart) => Probe::Restart(usize::from(restart)),
    }
}

/// A quarter of the buckets stays free.
fn bucket_count(keys: usize) -> usize {
    keys + keys / 3 + 1
}

fn bucket(hash: u64, count: usize) -> usize {
    let scaled = (hash & u64::from(u32::MAX)) * long(count);
    index(scaled >> 32)
}
