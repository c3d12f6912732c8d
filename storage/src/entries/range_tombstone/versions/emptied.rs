//! The deleted ranges of a memtable that have had no put since, and so need no second delete.
//!
//! Retention deletes all keys below a bound that rises. Each such delete would otherwise be added to
//! the parts of all earlier ones.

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
#[derive(Default)]
pub(super) struct Emptied {
    ranges: BTreeMap<Bytes, Bytes>,
}

impl Emptied {
    /// Adds a range that is not empty, and returns its parts that are new.
    pub(super) fn add(&mut self, start: &Bytes, end: &Bytes) -> Vec<Range<Bytes>> {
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

    /// Takes out the key of a put, and returns the bytes used.
    pub(super) fn remove(&mut self, key: &[u8]) -> usize {
        let Some((start, end)) = self.last_from(key).filter(|(_, end)| *key < ***end) else {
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

    fn last_from(&self, key: &[u8]) -> Option<(&Bytes, &Bytes)> {
        self.ranges
            .range::<[u8], _>((Unbounded, Included(key)))
            .next_back()
    }
}
