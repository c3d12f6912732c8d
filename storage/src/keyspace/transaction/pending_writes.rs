//! The uncommitted writes of a transaction to one keyspace.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::time::Duration;

use bytes::Bytes;
use kelp_seams::WallMillis;

use crate::base::direction::Direction;
use crate::entries::batch::WriteBatch;
use crate::entries::disjoint_ranges::DisjointRanges;
use crate::entries::key_range::{Bounds, is_crossed, key_bounds};

/// A value with its TTL, or `None` for a delete.
pub(super) type Pending = Option<(Bytes, Option<Duration>)>;

/// Invariant: a key in `keys` was written after any range in `removed` that contains it.
#[derive(Clone, Default)]
pub(crate) struct PendingWrites {
    keys: BTreeMap<Bytes, Pending>,
    removed: DisjointRanges,
    /// When the TTLs start, if not at the commit.
    pub(super) ttls_start: Option<WallMillis>,
}

impl PendingWrites {
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.removed.is_empty()
    }

    pub(super) fn set(&mut self, key: Bytes, pending: Pending) {
        self.keys.insert(key, pending);
    }

    /// Removes the keys in `range`, which is not empty.
    pub(super) fn remove_range(&mut self, range: Range<Bytes>) {
        let overwritten = self.keys.extract_if(range.clone(), |_, _| true);
        overwritten.for_each(drop);
        self.removed.add(&range.start, &range.end);
    }

    /// The transaction's own version of `key`, if it has one.
    pub(super) fn get(&self, key: &[u8]) -> Option<Pending> {
        let written = self.keys.get(key).cloned();
        written.or_else(|| self.removed_range_of(key).map(|_| None))
    }

    /// The start and the end of the removed range that contains `key`.
    pub(super) fn removed_range_of(&self, key: &[u8]) -> Option<(&Bytes, &Bytes)> {
        self.removed.containing(key)
    }

    /// The first written key within `bounds` in `direction`, and its value unless it is deleted.
    pub(super) fn first(
        &self,
        bounds: &Bounds,
        direction: Direction,
    ) -> Option<(Bytes, Option<Bytes>)> {
        if is_crossed(bounds) {
            return None;
        }
        let bounds = (bounds.0.as_ref(), bounds.1.as_ref());
        let mut within = self.keys.range::<Bytes, _>(bounds);
        let (key, pending) = match direction {
            Direction::Forward => within.next(),
            Direction::Reverse => within.next_back(),
        }?;
        Some((key.clone(), pending.clone().map(|(value, _)| value)))
    }

    /// The batch that commits these writes. Adds what it writes to `touched`.
    pub(super) fn into_batch(self, touched: &mut Vec<Bounds>) -> WriteBatch {
        let mut batch = WriteBatch::new();
        for (start, end) in self.removed.into_ranges() {
            touched.push((Bound::Included(start.clone()), Bound::Excluded(end.clone())));
            batch.delete_range(start, end);
        }
        for (key, pending) in self.keys {
            touched.push(key_bounds(key.clone()));
            match pending {
                Some((value, None)) => batch.put(key, value),
                Some((value, Some(ttl))) => batch.put_with_ttl(key, value, ttl),
                None => batch.delete(key),
            }
        }
        if let Some(start) = self.ttls_start {
            batch.start_ttls(start);
        }
        batch
    }
}
