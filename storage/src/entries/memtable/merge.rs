//! Merges frozen memtables into the newest version of every key, for a flush.

use std::sync::Arc;

use bytes::Bytes;

use super::Memtable;
use super::arena::Version;
use super::sort::sorted;
use super::versions::{PREFETCH_COUNT, ROW_LINES};
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::key_hash::HashedKey;
use crate::entries::range_tombstone::RangeSet;
use crate::entries::sequence_number::SequenceNumber;

/// The number of a memtable, from 0 for the newest, and the position of a version in it.
type VersionId = (u32, u32);

/// Yields each key's newest version, or a tombstone if a later range deleted it.
pub(crate) struct MemtableMerge {
    memtables: Vec<Arc<Memtable>>,
    rest: std::vec::IntoIter<VersionId>,
    /// Whether older versions of a key may follow it in `rest`.
    has_repeats: bool,
    has_ranges: bool,
}

impl MemtableMerge {
    /// A merge in key order. The `memtables` come newest first, and take no more writes.
    pub(crate) fn new(memtables: &[Arc<Memtable>]) -> Self {
        let ids = newest_ids(memtables);
        if ascend(memtables) {
            return Self::of(memtables, ids, false);
        }
        let ids = sorted(ids.into_iter(), 0, |id| version_at(memtables, id).key());
        Self::of(memtables, ids, memtables.len() > 1)
    }

    /// Like `new`, but in an order that the writes determine, which needs no sort.
    pub(crate) fn unordered(memtables: &[Arc<Memtable>]) -> Self {
        let ids = newest_ids(memtables);
        if memtables.len() == 1 || ascend(memtables) {
            return Self::of(memtables, ids, false);
        }
        let key = |id| version_at(memtables, id).key();
        let newer = |(number, _): VersionId| memtables[..number as usize].iter();
        let is_newest = |id: &VersionId| {
            let newest = |newer: &Arc<Memtable>| {
                let key = HashedKey::new(key(*id));
                newer.versions.newest_at(key, SequenceNumber::MAX).is_none()
            };
            newer(*id).all(newest)
        };
        let mut kept = Vec::with_capacity(ids.len());
        for next in ids.chunks(PREFETCH_COUNT) {
            for id in next {
                for newer in newer(*id) {
                    newer.versions.prefetch_slot(key(*id));
                }
            }
            kept.extend(next.iter().copied().filter(is_newest));
        }
        Self::of(memtables, kept, false)
    }

    /// Whether all keys of `memtables` were written in ascending order.
    pub(crate) fn ascends(memtables: &[Arc<Memtable>]) -> bool {
        ascend(memtables)
    }

    fn of(memtables: &[Arc<Memtable>], ids: Vec<VersionId>, has_repeats: bool) -> Self {
        Self {
            memtables: memtables.to_vec(),
            rest: ids.into_iter(),
            has_repeats,
            has_ranges: memtables.iter().any(|table| !table.ranges.is_empty()),
        }
    }

    /// All ranges that were deleted in the memtables.
    pub(crate) fn deleted(&self) -> RangeSet {
        let sets = self
            .memtables
            .iter()
            .map(|memtable| memtable.ranges.to_set());
        sets.fold(RangeSet::default(), |all, set| all.union(&set))
    }

    /// Splits off the first of `count` similar key ranges, and returns it with its last key. The
    /// merge must be in key order.
    pub(crate) fn split_off_first(&mut self, count: usize) -> Option<(Self, Bytes)> {
        let key = |id: &VersionId| version_at(&self.memtables, *id).key();
        let rest = self.rest.as_slice();
        let last = key(rest.get((rest.len() / count).checked_sub(1)?)?);
        let length = rest.partition_point(|id| key(id) <= last);
        let last = Bytes::copy_from_slice(last);
        let ids = self.rest.by_ref().take(length).collect();
        Some((Self::of(&self.memtables, ids, self.has_repeats), last))
    }

    /// The next key, with the trailer and the value of its newest version.
    #[inline]
    pub(crate) fn next(&mut self) -> Option<(&[u8], Trailer, &[u8])> {
        let (memtables, rest) = (&self.memtables, &mut self.rest);
        let newest = version_at(memtables, take(memtables, rest)?);
        let (key, sequence) = (newest.key(), newest.trailer().sequence());
        while self.has_repeats
            && let Some(next) = rest.as_slice().first()
            && version_at(memtables, *next).key() == key
        {
            take(memtables, rest);
        }
        let deletes =
            |table: &Arc<Memtable>| table.ranges.is_deleted(key, sequence, table.published());
        Some(if self.has_ranges && memtables.iter().any(deletes) {
            (key, Trailer::new(sequence, Kind::Delete), &[])
        } else {
            (key, newest.trailer(), newest.value())
        })
    }
}

/// Takes the next of `ids`, and begins to load a later one: in key order they are scattered in memory.
#[inline]
fn take(memtables: &[Arc<Memtable>], ids: &mut std::vec::IntoIter<VersionId>) -> Option<VersionId> {
    if let Some(later) = ids.as_slice().get(PREFETCH_COUNT) {
        version_at(memtables, *later).prefetch(ROW_LINES);
    }
    ids.next()
}

/// The newest version of each key in each memtable, in the order of the first writes.
fn newest_ids(memtables: &[Arc<Memtable>]) -> Vec<VersionId> {
    let mut ids = Vec::with_capacity(memtables.iter().map(|table| table.key_count()).sum());
    for (number, memtable) in (0..u32::MAX).zip(memtables).rev() {
        let positions = memtable.versions.newest_positions();
        ids.extend(positions.map(|position| (number, position)));
    }
    ids
}

/// Whether each key is known to be higher than all that were written before it.
fn ascend(memtables: &[Arc<Memtable>]) -> bool {
    let all = memtables.iter().rev().map(|memtable| &memtable.versions);
    let ends = all.clone().filter_map(|versions| {
        let last = u32::try_from(versions.key_count().checked_sub(1)?).ok()?;
        Some((versions.key(0), versions.key(last)))
    });
    all.clone().all(super::Versions::ascends) && ends.is_sorted_by(|old, new| old.1 < new.0)
}

#[inline]
fn version_at(memtables: &[Arc<Memtable>], (number, position): VersionId) -> Version<'_> {
    memtables[number as usize].versions.at(position)
}
