//! The keys and ranges in which two states of a store may differ.

use std::ops::Range;

use crate::entries::range_tombstone::RangeSet;

#[derive(Default)]
pub(crate) struct ChangedKeys {
    /// The bytes of all keys.
    buffer: Vec<u8>,
    keys: Vec<Range<usize>>,
    /// The later state has a key in these ranges only if it is among `keys`.
    deleted: RangeSet,
}

impl ChangedKeys {
    pub(crate) fn new(deleted: RangeSet) -> Self {
        Self {
            deleted,
            ..Self::default()
        }
    }

    pub(crate) fn add(&mut self, key: &[u8]) {
        let start = self.buffer.len();
        self.buffer.extend_from_slice(key);
        self.keys.push(start..self.buffer.len());
    }

    pub(crate) fn extend(&mut self, later: &Self) {
        for key in &later.keys {
            self.add(&later.buffer[key.clone()]);
        }
        self.deleted = self.deleted.union(&later.deleted);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.deleted.is_empty()
    }

    /// About its memory.
    pub(crate) fn bytes(&self) -> usize {
        let ranges = self.deleted.iter();
        let ranges = ranges.map(|range| size_of_val(range) + range.0.len() + range.1.len());
        self.buffer.len() + size_of_val(&self.keys[..]) + ranges.sum::<usize>()
    }

    pub(crate) fn deleted(&self) -> &RangeSet {
        &self.deleted
    }

    /// Makes `pop` return each key once, in ascending order.
    pub(crate) fn sort(&mut self) {
        let bytes = |key: &Range<usize>| &self.buffer[key.clone()];
        self.keys
            .sort_unstable_by(|left, right| bytes(right).cmp(bytes(left)));
        self.keys
            .dedup_by(|left, right| bytes(left) == bytes(right));
    }

    pub(crate) fn pop(&mut self) -> Option<&[u8]> {
        Some(&self.buffer[self.keys.pop()?])
    }
}
