//! The deleted ranges of a table.

use bytes::Bytes;

use crate::base::codec::{Reader, long, push_varint};
use crate::base::limits::KEY_BYTES_MAX;
use crate::entries::internal_key::successor;
use crate::entries::key_range::{Bounds, is_before_end, key_of};

/// Deleted half-open ranges, without sequence numbers.
///
/// Invariants:
/// - No range is empty.
/// - Ranges are sorted and neither overlap nor touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RangeSet(Vec<(Bytes, Bytes)>);

impl RangeSet {
    /// The union of the half-open `ranges`.
    pub(crate) fn new(ranges: impl IntoIterator<Item = (Bytes, Bytes)>) -> Self {
        let mut sorted: Vec<_> = ranges
            .into_iter()
            .filter(|(start, end)| start < end)
            .collect();
        sorted.sort();
        let mut merged: Vec<(Bytes, Bytes)> = Vec::with_capacity(sorted.len());
        for (start, end) in sorted {
            match merged.last_mut() {
                Some((_, last)) if start <= *last => {
                    if end > *last {
                        *last = end;
                    }
                }
                _ => merged.push((start, end)),
            }
        }
        Self(merged)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The ranges in key order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &(Bytes, Bytes)> {
        self.0.iter()
    }

    /// The range that contains `key`.
    pub(crate) fn covering(&self, key: &[u8]) -> Option<&(Bytes, Bytes)> {
        let after = self.0.partition_point(|(start, _)| **start <= *key);
        let range = self.0.get(after.checked_sub(1)?)?;
        (*key < *range.1).then_some(range)
    }

    /// Whether a key within `bounds` may be deleted.
    pub(crate) fn may_cover(&self, bounds: &Bounds) -> bool {
        let from = key_of(&bounds.0).unwrap_or_default();
        let first = self
            .0
            .get(self.0.partition_point(|(_, end)| **end <= *from));
        first.is_some_and(|(start, _)| is_before_end(start, &bounds.1))
    }

    /// Whether every key from `smallest` to `largest` is deleted.
    pub(crate) fn covers_all(&self, smallest: &[u8], largest: &[u8]) -> bool {
        let range = self.covering(smallest);
        range.is_some_and(|(_, end)| *largest < **end)
    }

    pub(crate) fn union(&self, other: &Self) -> Self {
        if other.is_empty() {
            return self.clone();
        }
        Self::new(self.0.iter().chain(&other.0).cloned())
    }

    /// The intersection with the inclusive key `spans`.
    pub(crate) fn within<'a>(&self, spans: impl Iterator<Item = (&'a Bytes, &'a Bytes)>) -> Self {
        if self.is_empty() {
            return Self::default();
        }
        let mut pieces = Vec::new();
        for (smallest, largest) in spans {
            let first = self.0.partition_point(|(_, end)| end <= smallest);
            let met = self.0[first..]
                .iter()
                .take_while(|(start, _)| start <= largest);
            pieces.extend(met.map(|(start, end)| {
                let start = start.max(smallest).clone();
                (start, end.clone().min(successor(largest)))
            }));
        }
        Self::new(pieces)
    }

    /// Splits off the part up to and including `last`, a table's last key.
    pub(crate) fn split_through(&mut self, last: &[u8]) -> Self {
        let count = self.0.partition_point(|(start, _)| **start <= *last);
        let rest = self.0.split_off(count);
        let mut taken = std::mem::replace(&mut self.0, rest);
        if let Some((_, end)) = taken.last_mut() {
            let cut = successor(last);
            if *end > cut {
                let end = std::mem::replace(end, cut.clone());
                self.0.insert(0, (cut, end));
            }
        }
        Self(taken)
    }

    /// The first key that is deleted.
    pub(crate) fn smallest(&self) -> Option<&Bytes> {
        self.0.first().map(|(start, _)| start)
    }

    /// An upper bound of the deleted keys. It is rarely exact: most keys have no predecessor.
    pub(crate) fn largest(&self) -> Option<Bytes> {
        let (_, end) = self.0.last()?;
        Some(match end.split_last() {
            Some((0, before)) => end.slice(..before.len()),
            _ => end.clone(),
        })
    }

    /// Memory usage.
    pub(crate) fn bytes(&self) -> usize {
        let lengths = self.0.iter().map(|(start, end)| start.len() + end.len());
        lengths.sum::<usize>() + size_of_val(self.0.as_slice())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for key in self.0.iter().flat_map(|(start, end)| [start, end]) {
            push_varint(&mut out, long(key.len()));
            out.extend_from_slice(key);
        }
        out
    }

    /// `None` if the bytes are malformed.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(bytes);
        let mut ranges: Vec<(Bytes, Bytes)> = Vec::new();
        while !reader.rest().is_empty() {
            let (start, end) = (take_key(&mut reader)?, take_key(&mut reader)?);
            let last = ranges.last();
            if start >= end || last.is_some_and(|(_, last)| *last >= start) {
                return None;
            }
            ranges.push((start, end));
        }
        Some(Self(ranges))
    }
}

fn take_key(reader: &mut Reader<'_>) -> Option<Bytes> {
    let length = usize::try_from(reader.varint()?).ok()?;
    // One more for the successor of the longest key.
    (length <= KEY_BYTES_MAX + 1).then(|| reader.take(length).map(Bytes::copy_from_slice))?
}

#[cfg(test)]
mod tests;
