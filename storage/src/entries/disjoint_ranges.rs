//! A set of key ranges that is changed in place, in logarithmic time.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::ops::Range;

use bytes::Bytes;

use crate::entries::internal_key::successor;

/// The memory of a range, without its keys.
const RANGE_BYTES: usize = 96;

/// The end of each range by its start.
///
/// Invariant: the ranges are not empty, and neither overlap nor touch.
#[derive(Clone, Default)]
pub(crate) struct DisjointRanges {
    ranges: BTreeMap<Bytes, Bytes>,
}

impl DisjointRanges {
    /// Adds a range that is not empty, and returns its parts that are new.
    pub(crate) fn add(&mut self, start: &Bytes, end: &Bytes) -> Vec<Range<Bytes>> {
        let before = self.last_from(start).filter(|(_, end)| *end >= start);
        let first = before.map_or(start, |(start, _)| start).clone();
        let (mut new, mut from) = (Vec::new(), start.clone());
        for (known, known_end) in self
            .ranges
            .extract_if(first.clone()..=end.clone(), |_, _| true)
        {
            new.push(std::mem::replace(&mut from, known_end)..known);
        }
        self.ranges.insert(first, end.max(&from).clone());
        new.push(from..end.clone());
        new.retain(|range| !range.is_empty());
        new
    }

    /// Takes out one key, and returns by how many bytes the set has grown.
    pub(crate) fn remove(&mut self, key: &[u8]) -> usize {
        let Some((start, end)) = self.containing(key) else {
            return 0;
        };
        let halves = [
            (start.clone(), Bytes::copy_from_slice(key)),
            (successor(key), end.clone()),
        ];
        self.ranges.remove(&halves[0].0);
        self.ranges
            .extend(halves.into_iter().filter(|(start, end)| start < end));
        RANGE_BYTES + 2 * key.len()
    }

    /// The start and the end of the range that contains `key`.
    pub(crate) fn containing(&self, key: &[u8]) -> Option<(&Bytes, &Bytes)> {
        self.last_from(key).filter(|(_, end)| *key < ***end)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// The start and the end of each range, ascending.
    pub(crate) fn into_ranges(self) -> impl Iterator<Item = (Bytes, Bytes)> {
        self.ranges.into_iter()
    }

    fn last_from(&self, key: &[u8]) -> Option<(&Bytes, &Bytes)> {
        self.ranges
            .range::<[u8], _>((Unbounded, Included(key)))
            .next_back()
    }
}
