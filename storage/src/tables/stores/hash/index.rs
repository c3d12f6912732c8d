//! The index: a hash table in memory from the tags of keys to the addresses of their records.
//!
//! A tag is the high 52 bits of a key's hash. The table has no keys, so the caller compares the key
//! in the record. A clone shares all chunks, and copies a chunk when it first changes it.
//!
//! The hash differs between processes, so no result may depend on the order of the entries.

use std::iter;
use std::sync::Arc;

use super::extent::{Address, SLOT_BITS};
use crate::base::codec::{index, long};

/// As many as fit one cache line.
const BUCKET_ENTRIES: usize = 5;

/// The unit of copying: 4 KiB.
const CHUNK_BUCKETS: usize = 64;
const CHUNK_ENTRIES: usize = CHUNK_BUCKETS * BUCKET_ENTRIES;

/// Chunks are shared in sections, so that a clone costs one pointer for each 256 KiB.
const SECTION_CHUNKS: usize = 64;

/// Above this load, many lookups would visit a second bucket.
const LOAD_PERCENT_MAX: usize = 80;
/// The load after a resize, so that the next one is due after 60% more entries.
const RESIZED_LOAD_PERCENT: usize = 50;
/// The load after an open, when the store may not grow at all.
const RESERVED_LOAD_PERCENT: usize = 70;
/// Below this load the table shrinks.
const LOAD_PERCENT_MIN: usize = 20;

const SLOT_MASK: u64 = (1 << SLOT_BITS) - 1;

type Chunk = [Bucket; CHUNK_BUCKETS];

/// An entry is in the first bucket from its home on that had space when it was inserted.
#[derive(Clone)]
pub(super) struct Index {
    sections: Vec<Arc<[Arc<Chunk>]>>,
    bucket_count: usize,
    entry_count: usize,
    tag_mask: u64,
}

#[derive(Clone, Copy, Default)]
#[repr(align(64))]
struct Bucket {
    /// The tag in the high bits, the slot in the low ones.
    words: [u64; BUCKET_ENTRIES],
    extents: [u32; BUCKET_ENTRIES],
    /// The count of entries that found this bucket full. It stays at its maximum once there.
    passed: u16,
    count: u8,
}

const _: () = assert!(size_of::<Bucket>() == 64);

impl Index {
    pub(super) const fn new() -> Self {
        Self::with_tag_mask(u64::MAX)
    }

    /// Uses only these bits of a hash. Tests force collisions with it.
    pub(super) const fn with_tag_mask(mask: u64) -> Self {
        Self {
            sections: Vec::new(),
            bucket_count: 0,
            entry_count: 0,
            tag_mask: mask & !SLOT_MASK,
        }
    }

    /// An index with room for `count` entries, which has those of this one that `is_kept`.
    pub(super) fn filtered(&self, count: u64, is_kept: impl Fn(Address) -> bool) -> Self {
        let mut filtered = Self::with_tag_mask(self.tag_mask);
        filtered.resize(index(count), RESERVED_LOAD_PERCENT);
        let entries = (0..self.bucket_count).flat_map(|at| self.bucket(at).entries());
        for (tag, address) in entries.filter(|(_, address)| is_kept(*address)) {
            filtered.add(tag, address);
        }
        filtered
    }

    /// The records whose keys have the tag of `hash`.
    #[inline]
    pub(super) fn candidates(&self, hash: u64) -> impl Iterator<Item = Address> {
        let tag = hash & self.tag_mask;
        let entries = self.probe(tag).flat_map(|at| self.bucket(at).entries());
        entries.filter_map(move |(found, address)| (found == tag).then_some(address))
    }

    pub(super) fn insert(&mut self, hash: u64, address: Address) {
        if self.entry_count * 100 >= self.capacity() * LOAD_PERCENT_MAX {
            self.resize(self.entry_count + 1, RESIZED_LOAD_PERCENT);
        }
        self.add(hash & self.tag_mask, address);
    }

    /// Changes the address of an entry that exists.
    pub(super) fn replace(&mut self, hash: u64, old: Address, new: Address) {
        let tag = hash & self.tag_mask;
        let (at, position) = self.find(tag, old);
        self.bucket_mut(at).set(position, tag, new);
    }

    /// Removes an entry that exists.
    pub(super) fn remove(&mut self, hash: u64, address: Address) {
        let tag = hash & self.tag_mask;
        let (found, position) = self.find(tag, address);
        let bucket = self.bucket_mut(found);
        bucket.count -= 1;
        bucket.words[position] = bucket.words[usize::from(bucket.count)];
        bucket.extents[position] = bucket.extents[usize::from(bucket.count)];
        self.entry_count -= 1;
        let mut at = self.home(tag);
        while at != found {
            let bucket = self.bucket_mut(at);
            bucket.passed -= u16::from(bucket.passed != u16::MAX);
            at = self.after(at);
        }
    }

    /// Frees memory after many removals.
    pub(super) fn shrink(&mut self) {
        let is_sparse = self.entry_count * 100 < self.capacity() * LOAD_PERCENT_MIN;
        if is_sparse && self.bucket_count > CHUNK_BUCKETS {
            self.resize(self.entry_count, RESIZED_LOAD_PERCENT);
        }
    }

    /// The memory of the buckets.
    #[cfg(test)]
    pub(super) fn bytes(&self) -> usize {
        self.bucket_count * size_of::<Bucket>()
    }

    fn capacity(&self) -> usize {
        self.bucket_count * BUCKET_ENTRIES
    }

    fn resize(&mut self, entry_count: usize, load_percent: usize) {
        let chunk_count = (entry_count * 100).div_ceil(CHUNK_ENTRIES * load_percent);
        let chunk = |_| Arc::new([Bucket::default(); CHUNK_BUCKETS]);
        let section = |first| {
            (first..chunk_count)
                .take(SECTION_CHUNKS)
                .map(chunk)
                .collect()
        };
        let firsts = (0..chunk_count).step_by(SECTION_CHUNKS);
        let old = std::mem::replace(&mut self.sections, firsts.map(section).collect());
        self.bucket_count = chunk_count * CHUNK_BUCKETS;
        self.entry_count = 0;
        for section in old {
            let buckets = section.iter().flat_map(|chunk| chunk.iter());
            for (tag, address) in buckets.flat_map(Bucket::entries) {
                self.add(tag, address);
            }
        }
    }

    /// The table is never full, so this ends.
    fn add(&mut self, tag: u64, address: Address) {
        self.entry_count += 1;
        let mut at = self.home(tag);
        loop {
            let bucket = self.bucket_mut(at);
            if usize::from(bucket.count) < BUCKET_ENTRIES {
                bucket.set(usize::from(bucket.count), tag, address);
                bucket.count += 1;
                return;
            }
            bucket.passed = bucket.passed.saturating_add(1);
            at = self.after(at);
        }
    }

    /// The bucket of an entry, and its position there.
    fn find(&self, tag: u64, address: Address) -> (usize, usize) {
        let found = self.probe(tag).find_map(|at| {
            let mut entries = self.bucket(at).entries();
            Some((at, entries.position(|entry| entry == (tag, address))?))
        });
        found.expect("each live record has an entry")
    }

    /// The buckets that may have entries with `tag`.
    #[inline]
    fn probe(&self, tag: u64) -> impl Iterator<Item = usize> {
        let home = (self.bucket_count > 0).then(|| self.home(tag));
        let next = |at: &usize| (self.bucket(*at).passed > 0).then(|| self.after(*at));
        iter::successors(home, next).take(self.bucket_count)
    }

    /// Scales the tag to the table. Homes keep their order in a resize, which so moves through both
    /// tables sequentially.
    fn home(&self, tag: u64) -> usize {
        let scaled = (u128::from(tag) * u128::from(long(self.bucket_count))) >> u64::BITS;
        usize::try_from(scaled).expect("it is below the count of buckets")
    }

    fn after(&self, at: usize) -> usize {
        if at + 1 == self.bucket_count {
            0
        } else {
            at + 1
        }
    }

    fn bucket(&self, at: usize) -> &Bucket {
        let chunk = at / CHUNK_BUCKETS;
        &self.sections[chunk / SECTION_CHUNKS][chunk % SECTION_CHUNKS][at % CHUNK_BUCKETS]
    }

    fn bucket_mut(&mut self, at: usize) -> &mut Bucket {
        let chunk = at / CHUNK_BUCKETS;
        let section = Arc::make_mut(&mut self.sections[chunk / SECTION_CHUNKS]);
        &mut Arc::make_mut(&mut section[chunk % SECTION_CHUNKS])[at % CHUNK_BUCKETS]
    }
}

impl Bucket {
    #[inline]
    fn entries(&self) -> impl Iterator<Item = (u64, Address)> {
        let entries = self.words.iter().zip(&self.extents);
        entries.take(usize::from(self.count)).map(|(word, extent)| {
            let address = Address::new(*extent, index(word & SLOT_MASK));
            (word & !SLOT_MASK, address)
        })
    }

    fn set(&mut self, position: usize, tag: u64, address: Address) {
        self.words[position] = tag | long(address.slot);
        self.extents[position] = address.extent;
    }
}
