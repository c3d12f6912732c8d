//! The hash table of a shard, from the ids of rows to their positions.
//!
//! An entry has only four bytes, so that the table of many rows stays in the CPU cache. The caller
//! therefore compares the id in the row, and fills a larger table from the rows.

use kelp_mapped::{matching_words, prefetch};

use crate::base::codec::{index, long};

/// The bits of a position. The other bits of an entry are a tag from the id, which is never 0.
pub(super) const POSITION_BITS: u32 = 21;
const POSITION_MASK: u32 = (1 << POSITION_BITS) - 1;

const BUCKET_ENTRIES: usize = 15;

/// With a higher average, many lookups would visit a second bucket.
const BUCKET_LOAD_MAX: usize = 11;

/// An entry is in the first bucket from its home on that had space when it was inserted.
#[derive(Default)]
pub(super) struct Table {
    buckets: Vec<Bucket>,
    entry_count: usize,
}

#[derive(Clone, Copy, Default)]
#[repr(C, align(64))]
struct Bucket {
    /// An unused one is 0.
    entries: [u32; BUCKET_ENTRIES],
    /// The count of entries that found this bucket full.
    passed: u32,
}

impl Table {
    pub(super) const BUCKET_BYTES: usize = size_of::<Bucket>();

    /// An empty table of at most `bytes`.
    pub(super) fn new(bytes: usize) -> Self {
        Self {
            buckets: vec![Bucket::default(); bytes / Self::BUCKET_BYTES],
            entry_count: 0,
        }
    }

    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.buckets.len() * Self::BUCKET_BYTES
    }

    #[inline]
    pub(super) fn is_full(&self) -> bool {
        self.entry_count >= self.buckets.len() * BUCKET_LOAD_MAX
    }

    /// The first position with the tag of `id` that `is_wanted`.
    #[inline]
    pub(super) fn find(&self, id: u64, mut is_wanted: impl FnMut(u32) -> bool) -> Option<u32> {
        let mut at = self.home(id);
        for _ in 0..self.buckets.len() {
            let bucket = &self.buckets[at];
            let mut matches = matching_words(&bucket.entries, tag(id), !POSITION_MASK);
            while matches != 0 {
                let position = bucket.entries[matches.trailing_zeros() as usize] & POSITION_MASK;
                if is_wanted(position) {
                    return Some(position);
                }
                matches &= matches - 1;
            }
            if bucket.passed == 0 {
                break;
            }
            at = self.after(at);
        }
        None
    }

    #[inline]
    pub(super) fn prefetch(&self, id: u64) {
        if let Some(bucket) = self.buckets.get(self.home(id)) {
            prefetch(bucket);
        }
    }

    /// The table must not be full.
    pub(super) fn insert(&mut self, id: u64, position: u32) {
        self.entry_count += 1;
        *self.entry(id, 0, 1) = tag(id) | position;
    }

    /// Removes an entry that exists.
    pub(super) fn remove(&mut self, id: u64, position: u32) {
        self.entry_count -= 1;
        *self.entry(id, tag(id) | position, -1) = 0;
    }

    /// Changes the position of an entry that exists.
    pub(super) fn replace(&mut self, id: u64, old: u32, new: u32) {
        *self.entry(id, tag(id) | old, 0) = tag(id) | new;
    }

    /// The first entry from the home of `id` on that is `wanted`. Adds `passed` to the buckets before.
    #[inline]
    fn entry(&mut self, id: u64, wanted: u32, passed: i32) -> &mut u32 {
        let mut at = self.home(id);
        for _ in 0..self.buckets.len() {
            let matches = matching_words(&self.buckets[at].entries, wanted, u32::MAX);
            if matches != 0 {
                return &mut self.buckets[at].entries[matches.trailing_zeros() as usize];
            }
            self.buckets[at].passed = self.buckets[at].passed.wrapping_add_signed(passed);
            at = self.after(at);
        }
        unreachable!("the table has no entry {wanted}");
    }

    /// Uses the low half of the id. The bits above it choose the shard, and the highest are the tag.
    #[inline]
    fn home(&self, id: u64) -> usize {
        index(((id & u64::from(u32::MAX)) * long(self.buckets.len())) >> u32::BITS)
    }

    #[inline]
    fn after(&self, at: usize) -> usize {
        (at + 1) % self.buckets.len()
    }
}

#[inline]
fn tag(id: u64) -> u32 {
    ((id >> u32::BITS) as u32 & !POSITION_MASK).max(1 << POSITION_BITS)
}
