//! Visits the keyspaces of a changing map in turn.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::keyspace::notices::HandleId;

/// How many unchanged keyspaces a job checks for one decision. Most databases have fewer, so each
/// decision sees all of them. A check takes about a microsecond.
pub(super) const REVISITS_MAX: usize = 16;

/// A position in a map.
#[derive(Default)]
pub(super) struct Rotation {
    last: Option<HandleId>,
}

impl Rotation {
    /// The key after the last one returned, or else the first key.
    pub(super) fn next<T>(&mut self, map: &BTreeMap<HandleId, T>) -> Option<HandleId> {
        let start = self.last.map_or(Bound::Unbounded, Bound::Excluded);
        let mut in_turn = map.range((start, Bound::Unbounded)).chain(map);
        self.last = Some(*in_turn.next()?.0);
        self.last
    }

    /// The next [`REVISITS_MAX`] keys, or all if there are fewer.
    pub(super) fn next_few<T>(&mut self, map: &BTreeMap<HandleId, T>) -> Vec<HandleId> {
        let count = map.len().min(REVISITS_MAX);
        (0..count).filter_map(|_| self.next(map)).collect()
    }
}
