//! The keys of a walk that are evicted first, in bounded memory.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{ANY_REVISION, SizedKey};

/// The memory for candidates: about 150,000 short keys. Evicting more takes another walk.
const MEMORY_BYTES_MAX: usize = 32 << 20;
/// The memory of a candidate besides its key.
const OVERHEAD_BYTES: usize = 192;
/// A command evicts this many keys or about this many bytes, so that other writes wait little.
const BATCH_KEYS_MAX: usize = 1_024;
const BATCH_BYTES_TARGET: u64 = 4 << 20;

/// A key with a lower rank is evicted earlier.
pub type Rank = [u64; 3];

/// The keys with the lowest ranks so far.
pub struct Candidates {
    /// By rank and order of arrival.
    keys: BTreeMap<(Rank, u64), SizedKey>,
    offered_count: u64,
    offered_bytes: u64,
    memory_bytes: usize,
    live_bytes: u64,
    wanted_bytes: u64,
}

impl Candidates {
    /// Keeps no more keys than it takes to free `wanted_bytes`.
    pub fn new(wanted_bytes: u64) -> Self {
        Self {
            keys: BTreeMap::new(),
            offered_count: 0,
            offered_bytes: 0,
            memory_bytes: 0,
            live_bytes: 0,
            wanted_bytes,
        }
    }

    /// The live bytes of all keys that were offered.
    pub fn offered_bytes(&self) -> u64 {
        self.offered_bytes
    }

    /// Adds a key that may be evicted.
    pub fn offer(&mut self, rank: Rank, mut key: SizedKey) {
        self.offered_count += 1;
        self.offered_bytes += key.bytes;
        let has_enough =
            self.live_bytes >= self.wanted_bytes || self.memory_bytes >= MEMORY_BYTES_MAX;
        let last = self.keys.last_key_value();
        if has_enough && last.is_none_or(|((last, _), _)| *last <= rank) {
            return;
        }
        // A copy, so that it does not retain a block of the engine.
        key.key = Bytes::copy_from_slice(&key.key);
        self.live_bytes += key.bytes;
        self.memory_bytes += OVERHEAD_BYTES + key.key.len();
        self.keys.insert((rank, self.offered_count), key);
        while let Some(last) = self.keys.last_entry() {
            let live_bytes = self.live_bytes - last.get().bytes;
            let memory_bytes = self.memory_bytes - OVERHEAD_BYTES - last.get().key.len();
            if live_bytes < self.wanted_bytes && memory_bytes < MEMORY_BYTES_MAX {
                break;
            }
            last.remove();
            (self.live_bytes, self.memory_bytes) = (live_bytes, memory_bytes);
        }
    }

    /// Lets the keys be evicted even if they were written since the walk.
    pub fn ignore_revisions(&mut self) {
        for key in self.keys.values_mut() {
            key.revision = ANY_REVISION;
        }
    }

    /// The key arguments of the `kelp.evict` commands that free `bytes`, or as much as possible.
    pub fn into_batches(self, mut bytes: u64) -> impl Iterator<Item = Vec<Bytes>> {
        let mut keys = self.keys.into_values();
        std::iter::from_fn(move || {
            let (mut batch, end) = (Vec::new(), bytes.saturating_sub(BATCH_BYTES_TARGET));
            while bytes > end
                && batch.len() < BATCH_KEYS_MAX
                && let Some(key) = keys.next()
            {
                bytes = bytes.saturating_sub(key.bytes);
                batch.push([
                    key.database.to_string().into(),
                    key.key,
                    key.revision.to_be_bytes().to_vec().into(),
                ]);
            }
            (!batch.is_empty()).then(|| batch.into_flattened())
        })
    }
}
