//! The range tombstones of a memtable, with their sequence numbers.
//!
//! They are in a skip list, so readers and the writer do not wait for each other. A lookup searches it
//! only if a range has the first byte of its key and is newer than its version, and a scan once for
//! each range that it meets.

mod deletes;

use std::ops::{Bound, Range};
use std::sync::OnceLock;

use bytes::Bytes;
use crossbeam_skiplist::SkipMap;
use crossbeam_skiplist::map::Entry;

use super::RangeSet;
use crate::base::direction::Direction;
use crate::base::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use crate::base::sync::{Mutex, lock};
use crate::entries::disjoint_ranges::DisjointRanges;
use crate::entries::key_range::{Bounds, first_bytes, is_before_end, key_of};
use crate::entries::sequence_number::SequenceNumber;
use deletes::Deletes;

/// Parts of the key space, each with the operations that deleted it. A part reaches from one boundary
/// to the next.
///
/// Invariants:
/// - The last boundary has no deletes.
/// - No boundary is removed, and a new one starts with the deletes of the one before it. So a reader
///   gets the same result for a published sequence number, whichever new boundaries it sees.
#[derive(Default)]
pub(crate) struct RangeVersions {
    /// The first bytes of the deleted keys; see [`byte_mask`].
    first_bytes: AtomicU64,
    /// The highest sequence number of all parts.
    last: AtomicU64,
    /// The parts that have a delete.
    part_count: AtomicUsize,
    /// Made by the first insert: an empty list takes half a KiB, and most memtables need none.
    boundaries: OnceLock<Box<Boundaries>>,
    /// The deleted ranges that have had no put since, and so need no second delete. Retention deletes
    /// all keys below a rising bound, which would otherwise be added to the parts of all earlier ones.
    /// Made by the first delete that repeats many others. Until then, puts need not be noted.
    emptied: OnceLock<Mutex<DisjointRanges>>,
}

type Boundaries = SkipMap<Bytes, Deletes>;
type Boundary<'a> = Entry<'a, Bytes, Deletes>;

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

/// Approximate memory of a boundary, without its key.
const BOUNDARY_BYTES: usize = 96;

/// After a delete of more parts than this, only ranges with new puts are deleted again.
const REPEATED_PARTS_MAX: usize = 32;

impl RangeVersions {
    /// Deletes `start..end` at `sequence`, which must be the highest so far. Returns the bytes
    /// used. The caller is the only writer.
    pub(crate) fn insert(&self, start: &Bytes, end: &Bytes, sequence: SequenceNumber) -> usize {
        if start >= end {
            return 0;
        }
        let Some(emptied) = self.emptied.get() else {
            return self.delete_parts(start, end, sequence);
        };
        let new = lock(emptied).add(start, end).into_iter();
        new.map(|range| self.delete_parts(&range.start, &range.end, sequence))
            .sum()
    }

    /// Call it for each put. Returns the bytes used. The caller is the only writer.
    #[inline]
    pub(crate) fn note_put(&self, key: &[u8]) -> usize {
        self.emptied
            .get()
            .map_or(0, |emptied| lock(emptied).remove(key))
    }

    fn delete_parts(&self, start: &Bytes, end: &Bytes, sequence: SequenceNumber) -> usize {
        let boundaries = self.boundaries.get_or_init(Box::default);
        let mut bytes = self.split_at(boundaries, start) + self.split_at(boundaries, end);
        let from_start = std::iter::successors(boundaries.get(start), Entry::next);
        for (count, part) in from_start.take_while(|part| part.key() < end).enumerate() {
            if count == REPEATED_PARTS_MAX {
                self.emptied.get_or_init(Mutex::default);
            }
            if part.value().push(sequence) {
                self.part_count.fetch_add(1, Ordering::Relaxed);
            } else {
                bytes += size_of::<SequenceNumber>();
            }
        }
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
        self.has_first_bytes(first..first + 1) && self.deleted_by(key, sequence) > Some(written)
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
        self.part_count.load(Ordering::Relaxed)
    }

    /// A copy with only the newest delete of each part, and the bytes that it uses.
    pub(crate) fn newest_only(&self) -> (Self, usize) {
        let copy = |word: &AtomicU64| AtomicU64::new(word.load(Ordering::Acquire));
        let newest = Self {
            first_bytes: copy(&self.first_bytes),
            last: copy(&self.last),
            part_count: AtomicUsize::new(self.part_count()),
            ..Self::default()
        };
        let mut bytes = 0;
        for boundary in self.in_order() {
            let copies = newest.boundaries.get_or_init(Box::default);
            copies.insert(boundary.key().clone(), boundary.value().newest_only());
            bytes += boundary.key().len() + BOUNDARY_BYTES;
        }
        (newest, bytes)
    }

    /// All deleted ranges. During an insert it may lack a part.
    pub(crate) fn to_set(&self) -> RangeSet {
        if self.is_empty() {
            return RangeSet::default();
        }
        RangeSet::new(self.in_order().filter_map(|start| {
            start.value().newest()?;
            Some((start.key().clone(), start.next()?.key().clone()))
        }))
    }

    fn has_first_bytes(&self, bytes: Range<usize>) -> bool {
        self.first_bytes.load(Ordering::Acquire) & byte_mask(bytes) != 0
    }

    fn deleted_by(&self, key: &[u8], sequence: SequenceNumber) -> Option<SequenceNumber> {
        let start = self.boundaries.get()?.upper_bound(Bound::Included(key))?;
        start.value().newest_at(sequence)
    }

    fn in_order(&self) -> impl Iterator<Item = Boundary<'_>> {
        let first = self.boundaries.get().and_then(|all| all.front());
        std::iter::successors(first, Entry::next)
    }

    /// Makes `key` a boundary, and returns the bytes used.
    fn split_at(&self, boundaries: &Boundaries, key: &Bytes) -> usize {
        let deletes = match boundaries.upper_bound(Bound::Included(key)) {
            Some(before) if before.key() == key => return 0,
            Some(before) => before.value().copy(),
            None => Deletes::default(),
        };
        let is_deleted = deletes.newest().is_some();
        self.part_count
            .fetch_add(is_deleted.into(), Ordering::Relaxed);
        let bytes = key.len() + BOUNDARY_BYTES + deletes.heap_bytes();
        boundaries.insert(key.clone(), deletes);
        bytes
    }

    /// The ends of the part of `key` if that has a delete, or else of the next part in `direction`.
    fn part_from(&self, key: Option<&[u8]>, direction: Direction) -> Option<[Boundary<'_>; 2]> {
        let boundaries = self.boundaries.get()?;
        let around = match (key, direction) {
            // Two searches: a step from the first result could meet a new boundary before `key`.
            (Some(key), _) => (
                boundaries.upper_bound(Bound::Included(key)),
                boundaries.lower_bound(Bound::Excluded(key)),
            ),
            (None, Direction::Forward) => (None, boundaries.front()),
            (None, Direction::Reverse) => (boundaries.back(), None),
        };
        match (around, direction) {
            ((Some(start), Some(end)), _) if start.value().newest().is_some() => Some([start, end]),
            ((_, Some(start)), Direction::Forward) => start.next().map(|end| [start, end]),
            ((Some(end), _), Direction::Reverse) => end.prev().map(|start| [start, end]),
            _ => None,
        }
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
        let found = versions.part_from(key, self.direction);
        self.part = found.map(|[start, end]| SeenPart {
            range: (start.key().clone(), end.key().clone()),
            deleted_by: start.value().newest_at(self.sequence),
        });
    }
}

/// A set of byte values as a word, with one bit for all that are equal modulo 64.
fn byte_mask(bytes: Range<usize>) -> u64 {
    if bytes.len() >= 64 {
        return u64::MAX;
    }
    bytes.fold(0, |mask, byte| mask | 1 << (byte % 64))
}

#[cfg(test)]
mod tests;
