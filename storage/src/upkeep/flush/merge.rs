//! Merges memtables into the newest version of every key.

use std::convert::Infallible;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::base::direction::Direction;
use crate::entries::batch::Change;
use crate::entries::key_merge::{KeyMerge, KeySource, Newest};
use crate::entries::memtable::{Memtable, MemtableCursor, Stop};
use crate::entries::range_tombstone::RangeSet;

/// Yields each key's newest version in key order, or a tombstone if a later range deleted it.
pub(super) struct MemtableMerge {
    merge: KeyMerge<MemtableCursor>,
    /// Element `i` holds the range tombstones of all memtables newer than `i`; the last holds all.
    deleted: Vec<RangeSet>,
}

impl KeySource for MemtableCursor {
    type Item = Stop;
    type Error = Infallible;

    fn next(&mut self) -> Result<Option<(Bytes, Stop)>, Infallible> {
        Ok(self.next().map(|stop| (stop.key.clone(), stop)))
    }

    fn skip_to(&mut self, bound: Bound<Bytes>) {
        self.skip_to(bound);
    }
}

impl MemtableMerge {
    /// Starts before the first key of the frozen `memtables`, which are newest first.
    pub(super) fn new(memtables: &[Arc<Memtable>]) -> Self {
        let cursor = |memtable: &Arc<Memtable>| {
            let everything = (Bound::Unbounded, Bound::Unbounded);
            let last = memtable.published();
            MemtableCursor::new(Arc::clone(memtable), last, everything, Direction::Forward)
        };
        let mut deleted = vec![RangeSet::default()];
        for memtable in memtables {
            let newer = deleted.last().expect("there is one from the start");
            deleted.push(newer.union(&memtable.ranges().to_set()));
        }
        let cursors = memtables.iter().map(cursor).collect();
        Self {
            merge: KeyMerge::new(cursors, Direction::Forward),
            deleted,
        }
    }

    /// All ranges that were deleted in the memtables.
    pub(super) fn deleted(&self) -> &RangeSet {
        self.deleted.last().expect("there is one from the start")
    }

    /// The newest version of the next key.
    pub(super) fn next(&mut self) -> Option<Stop> {
        let Ok(next) = self.merge.next();
        let Newest {
            place,
            key,
            item: stop,
        } = next?;
        if self.deleted[place].covering(&key).is_none() {
            return Some(stop);
        }
        Some(Stop {
            change: Change::Delete,
            ..stop
        })
    }
}
