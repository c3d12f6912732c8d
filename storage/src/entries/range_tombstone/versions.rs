//! The range tombstones of a memtable, with their sequence numbers.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::RangeSet;
use crate::base::sync::atomic::{AtomicBool, Ordering};
use crate::base::sync::{PoisonError, RwLock, RwLockReadGuard};
use crate::entries::sequence_number::SequenceNumber;

/// Parts of the key space, each with the operations that deleted it.
///
/// Invariants:
/// - Parts do not overlap.
/// - The sequence numbers of a part ascend.
#[derive(Default)]
pub(crate) struct RangeVersions {
    /// Whether `parts` is non-empty. Lets readers skip the lock in the common case.
    any: AtomicBool,
    parts: RwLock<BTreeMap<Bytes, Part>>,
}

/// The half-open range from its map key to `end`.
#[derive(Clone)]
struct Part {
    end: Bytes,
    deleted_by: Vec<SequenceNumber>,
}

/// Approximate memory of a part, without its keys.
const PART_BYTES: usize = 128;

impl RangeVersions {
    /// Deletes `start..end` at `sequence`, which must be the highest so far. Returns the bytes
    /// used.
    pub(crate) fn insert(&self, start: &Bytes, end: &Bytes, sequence: SequenceNumber) -> usize {
        if start >= end {
            return 0;
        }
        let mut parts = self.parts.write().unwrap_or_else(PoisonError::into_inner);
        split_at(&mut parts, start);
        split_at(&mut parts, end);
        let inside = (Bound::Included(start), Bound::Excluded(end));
        let mut gaps = Vec::new();
        let (mut reached, mut bytes) = (start.clone(), 0);
        for (from, part) in parts.range_mut::<Bytes, _>(inside) {
            if reached < *from {
                gaps.push((reached, from.clone()));
            }
            part.deleted_by.push(sequence);
            bytes += size_of::<SequenceNumber>();
            reached = part.end.clone();
        }
        if reached < *end {
            gaps.push((reached, end.clone()));
        }
        for (from, end) in gaps {
            bytes += from.len() + end.len() + PART_BYTES;
            let deleted_by = vec![sequence];
            parts.insert(from, Part { end, deleted_by });
        }
        drop(parts);
        self.any.store(true, Ordering::Release);
        bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.any.load(Ordering::Acquire)
    }

    /// The newest tombstone at or below `sequence` that covers `key`, with the range of its part.
    pub(crate) fn newest(
        &self,
        key: &[u8],
        sequence: SequenceNumber,
    ) -> Option<(SequenceNumber, (Bytes, Bytes))> {
        if self.is_empty() {
            return None;
        }
        let parts = self.read();
        let up_to = (Bound::Unbounded, Bound::Included(key));
        let (start, part) = parts.range::<[u8], _>(up_to).next_back()?;
        if *key >= *part.end {
            return None;
        }
        let count = part.deleted_by.partition_point(|by| *by <= sequence);
        let newest = *part.deleted_by.get(count.checked_sub(1)?)?;
        Some((newest, (start.clone(), part.end.clone())))
    }

    pub(crate) fn to_set(&self) -> RangeSet {
        if self.is_empty() {
            return RangeSet::default();
        }
        let parts = self.read();
        let ranges = parts
            .iter()
            .map(|(start, part)| (start.clone(), part.end.clone()));
        RangeSet::new(ranges)
    }

    fn read(&self) -> RwLockReadGuard<'_, BTreeMap<Bytes, Part>> {
        self.parts.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Splits the part that spans `key`, if any, at `key`.
fn split_at(parts: &mut BTreeMap<Bytes, Part>, key: &Bytes) {
    let before = (Bound::Unbounded, Bound::Excluded(key));
    let Some((_, part)) = parts.range_mut::<Bytes, _>(before).next_back() else {
        return;
    };
    if part.end > *key {
        let rest = part.clone();
        part.end = key.clone();
        parts.insert(key.clone(), rest);
    }
}

#[cfg(test)]
mod tests;
