//! An immutable sorted list of a memtable's keys, to which a few more are cheap to add.
//!
//! Most keys are in one array, which successive lists share. The others are in a short second one
//! and know their places in the first, so a walk merges the two without comparing keys.

use std::ops::{Bound, Range};
use std::sync::Arc;

use super::versions::Versions;
use crate::base::direction::Direction;
use crate::entries::key_range::{Bounds, is_after_start, is_before_end};

/// Each addition copies the short array, and one in so many the long one. With 100,000 keys, both
/// come to about 2 KB for each addition.
const RECENT_MAX: usize = 256;

/// Keys, as their numbers.
///
/// Invariant: both arrays are in key order, and have no key in common.
pub(super) struct SortedKeys {
    settled: Arc<[u32]>,
    recent: Vec<Recent>,
    /// The highest of all numbers.
    latest: u32,
}

#[derive(Clone, Copy)]
struct Recent {
    number: u32,
    /// The number of settled keys before it.
    rank: u32,
}

/// The keys that a scan has yet to visit. It takes them from one end.
pub(super) struct KeyWalk {
    keys: Arc<SortedKeys>,
    settled: Range<usize>,
    recent: Range<usize>,
}

impl SortedKeys {
    /// The list of `sorted`, whose highest number is `latest`.
    pub(super) fn new(sorted: Vec<u32>, latest: u32) -> Self {
        Self {
            settled: sorted.into(),
            recent: Vec::new(),
            latest,
        }
    }

    /// This list and the sorted, later keys `added`, whose highest number is `latest`.
    pub(super) fn with(&self, versions: &Versions, added: &[u32], latest: u32) -> Self {
        let mut recent = Vec::with_capacity(self.recent.len() + added.len());
        let (mut rank, mut rest) = (0, self.recent.as_slice());
        for &number in added {
            let key = versions.key(number);
            rank += self.settled[rank..].partition_point(|other| versions.key(*other) < key);
            let before = rest.partition_point(|other| {
                let by_rank = (other.rank as usize).cmp(&rank);
                let by_key = || versions.key(other.number).cmp(key);
                by_rank.then_with(by_key).is_lt()
            });
            recent.extend_from_slice(&rest[..before]);
            rest = &rest[before..];
            let rank = u32::try_from(rank).expect("each key has a 32-bit number");
            recent.push(Recent { number, rank });
        }
        recent.extend_from_slice(rest);
        if recent.len() > RECENT_MAX {
            return Self::new(merged(&self.settled, &recent), latest);
        }
        Self {
            settled: Arc::clone(&self.settled),
            recent,
            latest,
        }
    }

    pub(super) fn latest(&self) -> u32 {
        self.latest
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.settled.len() + self.recent.len()
    }

    /// The numbers of settled and of recent keys in the leading part for which `is_before` holds.
    fn split(&self, is_before: impl Fn(u32) -> bool) -> (usize, usize) {
        let settled = self.settled.partition_point(|key| is_before(*key));
        let recent = self.recent.partition_point(|key| {
            let rank = key.rank as usize;
            rank < settled || (rank == settled && is_before(key.number))
        });
        (settled, recent)
    }
}

fn merged(settled: &[u32], recent: &[Recent]) -> Vec<u32> {
    let mut all = Vec::with_capacity(settled.len() + recent.len());
    let mut copied = 0;
    for key in recent {
        all.extend_from_slice(&settled[copied..key.rank as usize]);
        copied = key.rank as usize;
        all.push(key.number);
    }
    all.extend_from_slice(&settled[copied..]);
    all
}

impl KeyWalk {
    /// Begins where a scan of `bounds` in `direction` begins. The caller checks the other bound.
    pub(super) fn new(
        keys: Arc<SortedKeys>,
        versions: &Versions,
        bounds: &Bounds,
        direction: Direction,
    ) -> Self {
        let (mut settled, mut recent) = (0..keys.settled.len(), 0..keys.recent.len());
        match (direction, bounds) {
            (Direction::Forward, (Bound::Unbounded, _))
            | (Direction::Reverse, (_, Bound::Unbounded)) => {}
            (Direction::Forward, (start, _)) => {
                let is_before = |key| !is_after_start(versions.key(key), start);
                (settled.start, recent.start) = keys.split(is_before);
            }
            (Direction::Reverse, (_, end)) => {
                (settled.end, recent.end) = keys.split(|key| is_before_end(versions.key(key), end));
            }
        }
        Self {
            keys,
            settled,
            recent,
        }
    }

    /// The number of the next key.
    #[inline]
    pub(super) fn next(&mut self, direction: Direction) -> Option<u32> {
        let recent = &self.keys.recent[self.recent.clone()];
        let settled = match (direction, recent) {
            (Direction::Forward, [key, ..]) if key.rank as usize <= self.settled.start => {
                self.recent.start += 1;
                return Some(key.number);
            }
            (Direction::Reverse, [.., key]) if key.rank as usize >= self.settled.end => {
                self.recent.end -= 1;
                return Some(key.number);
            }
            (Direction::Forward, _) => self.settled.next(),
            (Direction::Reverse, _) => self.settled.next_back(),
        };
        Some(self.keys.settled[settled?])
    }
}
