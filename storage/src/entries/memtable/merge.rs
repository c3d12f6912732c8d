//! Merges frozen memtables into the newest version of every key, for a flush.

use std::hint::black_box;
use std::sync::Arc;

use bytes::Bytes;

use super::Memtable;
use super::sort::sorted;
use super::versions::{PREFETCH_COUNT, Version};
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::range_tombstone::RangeSet;

/// The number of a memtable, and the position of a version in it.
type VersionId = (u32, u32);

/// Yields each key's newest version in key order, or a tombstone if a later range deleted it.
pub(crate) struct MemtableMerge {
    memtables: Vec<Arc<Memtable>>,
    rest: std::vec::IntoIter<VersionId>,
    /// The length of `rest` at which the next versions are prefetched.
    prefetch_at: usize,
}

impl MemtableMerge {
    /// Sorts the keys of `memtables`, which take no more writes.
    pub(crate) fn new(memtables: &[Arc<Memtable>]) -> Self {
        let ids = (0..).zip(memtables).flat_map(|(number, memtable)| {
            memtable
                .versions
                .newest()
                .map(move |position| (number, position))
        });
        Self {
            rest: sorted(ids, 0, |id| version_at(memtables, id)).into_iter(),
            memtables: memtables.to_vec(),
            prefetch_at: usize::MAX,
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

    /// Splits off the first of `count` similar key ranges, and returns it with its last key.
    pub(crate) fn split_off_first(&mut self, count: usize) -> Option<(Self, Bytes)> {
        let key = |id: &VersionId| version_at(&self.memtables, *id).key.as_slice();
        let rest = self.rest.as_slice();
        let last = key(rest.get((rest.len() / count).checked_sub(1)?)?);
        let length = rest.partition_point(|id| key(id) <= last);
        let last = Bytes::copy_from_slice(last);
        let ids: Vec<_> = self.rest.by_ref().take(length).collect();
        let first = Self {
            memtables: self.memtables.clone(),
            rest: ids.into_iter(),
            prefetch_at: usize::MAX,
        };
        Some((first, last))
    }

    /// The next key, with the trailer and the value of its newest version.
    pub(crate) fn next(&mut self) -> Option<(&[u8], Trailer, &[u8])> {
        if self.rest.len() <= self.prefetch_at {
            self.prefetch();
        }
        let newest = version_at(&self.memtables, self.rest.next()?);
        let (key, sequence) = (newest.key.as_slice(), newest.trailer.sequence());
        while let Some(next) = self.rest.as_slice().first()
            && version_at(&self.memtables, *next).key.as_slice() == key
        {
            self.rest.next();
        }
        let is_deleted = self.memtables.iter().any(|memtable| {
            memtable
                .ranges
                .is_deleted(key, sequence, memtable.published())
        });
        Some(if is_deleted {
            (key, Trailer::new(sequence, Kind::Delete), &[])
        } else {
            (key, newest.trailer, &newest.value)
        })
    }

    /// Loads the next versions and values into the CPU cache. In key order they are scattered in
    /// memory, and the loads of a short loop wait for it in parallel.
    fn prefetch(&mut self) {
        let ids = self.rest.as_slice().iter().take(PREFETCH_COUNT);
        let versions = ids.map(|id| version_at(&self.memtables, *id));
        black_box(
            versions
                .clone()
                .map(|version| version.key.as_slice().len() + version.value.len())
                .max(),
        );
        for Version { value, .. } in versions {
            black_box(
                [0, value.len() / 2, value.len().saturating_sub(1)]
                    .map(|at| value.get(at).copied()),
            );
        }
        self.prefetch_at = self.rest.len().saturating_sub(PREFETCH_COUNT - 1);
    }
}

fn version_at(memtables: &[Arc<Memtable>], (number, position): VersionId) -> &Version {
    memtables[number as usize].versions.at(position)
}
