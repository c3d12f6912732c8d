//! The range tombstones of a memtable, with their sequence numbers.
//!
//! They are behind a lock, which readers rarely need. A lookup takes it only if a range has the
//! first byte of its key and is newer than its version, and a scan once for each range that it meets.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use bytes::Bytes;

use super::RangeSet;
use crate::base::direction::Direction;
use crate::base::sync::atomic::{AtomicU64, Ordering};
use crate::base::sync::{PoisonError, RwLock, RwLockReadGuard};
use crate::entries::key_range::{Bounds, first_bytes, is_before_end, key_of};
use crate::entries::sequence_number::SequenceNumber;

/// Parts of the key space, each with the operations that deleted it.
///
/// Invariants:
/// - Parts do not overlap.
/// - The sequence numbers of a part ascend.
#[derive(Default)]
pub(crate) struct RangeVersions {
    /// The first bytes of the deleted keys; see [`byte_mask`].
    first_bytes: AtomicU64,
    /// The highest sequence number in `parts`.
    last: AtomicU64,
    parts: RwLock<BTreeMap<Bytes, Part>>,
}

/// The half-open range from its map key to `end`.
#[derive(Clone)]
struct Part {
    end: Bytes,
    deleted_by: Vec<SequenceNumber>,
}

/// Follows a scan through the parts, as of one sequence number.
#[derive(Clone)]
pub(crate) struct RangeCursor {
    sequence: SequenceNumber,
    direction: Direction,
    /// The part that the scan is in, or else the next one. Later inserts may split it or add parts
    /// before it, but change nothing as of `sequence`.
    part: Option<SeenPart>,
}

#[derive(Clone)]
struct SeenPart {
    range: (Bytes, Bytes),
    /// `None` if all its deletes are too new.
    deleted_by: Option<SequenceNumber>,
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
        let bounds = (Bound::Included(start.clone()), Bound::Excluded(end.clone()));
        self.first_bytes
            .fetch_or(byte_mask(first_bytes(&bounds)), Ordering::Release);
        self.last.store(sequence.get(), Ordering::Release);
        bytes
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.first_bytes.load(Ordering::Acquire) == 0
    }

    /// Whether a tombstone after `written`, and at or below `sequence`, covers `key`.
    #[inline]
    pub(crate) fn is_deleted(
        &self,
        key: &[u8],
        written: SequenceNumber,
        sequence: SequenceNumber,
    ) -> bool {
        if self.last.load(Ordering::Acquire) <= written.get() {
            return false;
        }
        let first = key.first().map_or(0, |byte| usize::from(*byte));
        self.has_first_bytes(first..first + 1)
            && covering(&self.read(), key)
                .is_some_and(|(_, part)| part.newest_at(sequence) > Some(written))
    }

    /// A cursor for a scan of `bounds` in `direction`, as of `sequence`.
    pub(crate) fn cursor(
        &self,
        sequence: SequenceNumber,
        bounds: &Bounds,
        direction: Direction,
    ) -> RangeCursor {
        let mut cursor = RangeCursor {
            sequence,
            direction,
            part: None,
        };
        if self.is_empty() || !self.has_first_bytes(first_bytes(bounds)) {
            return cursor;
        }
        match direction {
            Direction::Forward => cursor.seek(self, key_of(&bounds.0)),
            Direction::Reverse => cursor.seek(self, key_of(&bounds.1)),
        }
        cursor
            .part
            .take_if(|SeenPart { range, .. }| match direction {
                Direction::Forward => !is_before_end(&range.0, &bounds.1),
                Direction::Reverse => key_of(&bounds.0).is_some_and(|start| *range.1 <= *start),
            });
        cursor
    }

    pub(crate) fn part_count(&self) -> usize {
        self.read().len()
    }

    /// A copy with only the newest delete of each part, and the bytes that it uses.
    pub(crate) fn newest_only(&self) -> (Self, usize) {
        let (mut parts, mut bytes) = (self.read().clone(), 0);
        for (start, part) in &mut parts {
            part.deleted_by = part.deleted_by.last().copied().into_iter().collect();
            bytes += start.len() + part.end.len() + PART_BYTES;
        }
        let copy = |word: &AtomicU64| AtomicU64::new(word.load(Ordering::Acquire));
        let newest = Self {
            first_bytes: copy(&self.first_bytes),
            last: copy(&self.last),
            parts: RwLock::new(parts),
        };
        (newest, bytes)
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

    fn has_first_bytes(&self, bytes: Range<usize>) -> bool {
        self.first_bytes.load(Ordering::Acquire) & byte_mask(bytes) != 0
    }

    fn read(&self) -> RwLockReadGuard<'_, BTreeMap<Bytes, Part>> {
        self.parts.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RangeCursor {
    /// Whether no further key of the scan is covered.
    pub(crate) fn has_ended(&self) -> bool {
        self.part.is_none()
    }

    /// The newest tombstone in `versions` that covers `key`, with the range of its part. Keys must
    /// come in the order of the scan.
    #[inline]
    pub(crate) fn newest(
        &mut self,
        versions: &RangeVersions,
        key: &[u8],
    ) -> Option<(SequenceNumber, &(Bytes, Bytes))> {
        let (start, end) = &self.part.as_ref()?.range;
        let is_passed = match self.direction {
            Direction::Forward => *key >= **end,
            Direction::Reverse => *key < **start,
        };
        if is_passed {
            self.seek(versions, Some(key));
        }
        let SeenPart { range, deleted_by } = self.part.as_ref()?;
        let deleted_by = (*deleted_by)?;
        (*range.0 <= *key && *key < *range.1).then_some((deleted_by, range))
    }

    /// Goes to the part of `key` or the next one; without a key, to the first of the scan.
    fn seek(&mut self, versions: &RangeVersions, key: Option<&[u8]>) {
        let parts = versions.read();
        let from = key.map_or(Bound::Unbounded, Bound::Included);
        let found = match self.direction {
            Direction::Forward => key
                .and_then(|key| covering(&parts, key))
                .or_else(|| parts.range::<[u8], _>((from, Bound::Unbounded)).next()),
            Direction::Reverse => parts.range::<[u8], _>((Bound::Unbounded, from)).next_back(),
        };
        self.part = found.map(|(start, part)| SeenPart {
            range: (start.clone(), part.end.clone()),
            deleted_by: part.newest_at(self.sequence),
        });
    }
}

impl Part {
    /// Its newest delete at or below `sequence`.
    fn newest_at(&self, sequence: SequenceNumber) -> Option<SequenceNumber> {
        let count = self.deleted_by.partition_point(|by| *by <= sequence);
        self.deleted_by[..count].last().copied()
    }
}

/// The part that contains `key`, with its start.
fn covering<'a>(parts: &'a BTreeMap<Bytes, Part>, key: &[u8]) -> Option<(&'a Bytes, &'a Part)> {
    let up_to = (Bound::Unbounded, Bound::Included(key));
    let before = parts.range::<[u8], _>(up_to).next_back();
    before.filter(|(_, part)| *key < *part.end)
}

/// A set of byte values as a word, with one bit for all that are equal modulo 64.
fn byte_mask(bytes: Range<usize>) -> u64 {
    if bytes.len() >= 64 {
        return u64::MAX;
    }
    bytes.fold(0, |mask, byte| mask | 1 << (byte % 64))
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
