//! The skip list that scans of a memtable read. Scans fill it, not writes.
//!
//! A scan inserts the missing versions whose first key byte is within its bounds. So a periodic scan
//! of one kind of key, such as an expiry index, does not sort all the others.
//!
//! No node is ever replaced or removed, so the epoch guard has nothing to free. It is pinned only
//! because the list asks for it.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use crossbeam_skiplist::base::SkipList;

use super::key::MemKey;
use super::sort::sorted;
use super::versions::Versions;
use crate::base::sync::{Mutex, lock};
use crate::entries::key_range::Bounds;

/// Invariant: each version before `Missing::end` is either in `list` or in `Missing::by_first_byte`.
pub(super) struct Order {
    pub(super) list: SkipList<MemKey, Bytes>,
    /// Held while a scan inserts. Writes and point lookups never take it.
    missing: Mutex<Missing>,
}

#[derive(Default)]
struct Missing {
    end: u32,
    by_first_byte: BTreeMap<u8, Vec<u32>>,
}

impl Default for Order {
    fn default() -> Self {
        Self {
            list: SkipList::new(crossbeam_epoch::default_collector().clone()),
            missing: Mutex::default(),
        }
    }
}

impl Order {
    /// Inserts at least the versions within `bounds`, and returns how many it inserted.
    pub(super) fn cover(&self, versions: &Versions, bounds: &Bounds) -> usize {
        let mut missing = lock(&self.missing);
        let Missing { end, by_first_byte } = &mut *missing;
        while let Some(version) = versions.get(*end) {
            let first = first_byte(version.key.as_slice());
            by_first_byte.entry(first).or_default().push(*end);
            *end += 1;
        }
        let first_of = |bound: &Bound<Bytes>, unbounded| match bound {
            Bound::Included(key) | Bound::Excluded(key) => first_byte(key),
            Bound::Unbounded => unbounded,
        };
        let within = first_of(&bounds.0, u8::MIN)..=first_of(&bounds.1, u8::MAX);
        let due = by_first_byte.extract_if(within, |_, _| true);
        // In key order, consecutive inserts search the same nodes.
        let due = sorted(due.flat_map(|(_, positions)| positions), |position| {
            versions.at(position)
        });
        let guard = crossbeam_epoch::pin();
        for version in due.iter().map(|position| versions.at(*position)) {
            let key = MemKey::new(version.key.clone(), version.trailer);
            self.list
                .insert(key, version.value.clone(), &guard)
                .release(&guard);
        }
        due.len()
    }
}

fn first_byte(key: &[u8]) -> u8 {
    key.first().copied().unwrap_or(u8::MIN)
}
