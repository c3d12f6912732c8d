//! Divides a result that is stored in steps into parts of bounded size.

use std::collections::BTreeMap;
use std::ops::Range;

use super::Item;
use crate::collection::members::{HASH_END, hash_of};

/// The cost of a part: 4,096 small members or 4 MiB, so that other writes wait only for milliseconds.
pub(super) const PART_COST_MAX: u64 = 4 << 20;
/// The cost of reading or writing a member, besides its bytes.
const MEMBER_COST: u64 = 1 << 10;

/// Members of a result that are in no other part.
pub(crate) struct Part {
    pub(crate) items: Vec<Item>,
    /// Where the next part starts, unless this is the last. The first starts at 0.
    pub(crate) next: Option<u64>,
}

/// The cost of a member. Each of its rows repeats the user key.
pub(super) fn cost_of(name: &[u8], key_bytes: usize) -> u64 {
    MEMBER_COST + (name.len() + key_bytes) as u64
}

/// Finds the longest range of hashes whose members fit a part. It keeps at least one member's hash.
pub(super) struct HashWindow {
    pub(super) hashes: Range<u64>,
    costs: BTreeMap<u64, u64>,
    total: u64,
}

impl HashWindow {
    pub(super) fn starting_at(from: u64) -> Self {
        Self {
            hashes: from..HASH_END,
            costs: BTreeMap::new(),
            total: 0,
        }
    }

    /// Counts a member, which may shorten the range. Returns false if it was outside the range.
    pub(super) fn add(&mut self, name: &[u8], cost: u64) -> bool {
        let hash = hash_of(name);
        if !self.hashes.contains(&hash) {
            return false;
        }
        *self.costs.entry(hash).or_default() += cost;
        self.total += cost;
        while self.total > PART_COST_MAX
            && self.costs.len() > 1
            && let Some((last, cost)) = self.costs.pop_last()
        {
            self.hashes.end = last;
            self.total -= cost;
        }
        true
    }
}
