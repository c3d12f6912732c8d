//! The last change of each key that a connection watches.
//!
//! Apply compares revisions, which cannot show that an absent key was created and removed again. So
//! the node checks that case here before it proposes the transaction, and apply covers the entries
//! in between (`raft/state/src/apply/execute/removals.rs`).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use kelp_state::{Change, Revision};

/// A database and a user key.
pub(super) type Key = (u8, Bytes);

#[derive(Default)]
pub(super) struct Watches {
    /// The number of watchers and the last change.
    keys: BTreeMap<Key, (usize, Revision)>,
    /// How often changes were skipped.
    gaps: u64,
}

impl Watches {
    pub(super) fn add(&mut self, key: Key) {
        self.keys.entry(key).or_default().0 += 1;
    }

    pub(super) fn remove(&mut self, key: Key) {
        if let Entry::Occupied(mut entry) = self.keys.entry(key) {
            entry.get_mut().0 -= 1;
            if entry.get().0 == 0 {
                entry.remove();
            }
        }
    }

    pub(super) fn gaps(&self) -> u64 {
        self.gaps
    }

    pub(super) fn was_written_after(&self, key: &Key, revision: Revision) -> bool {
        self.keys.get(key).is_some_and(|(_, last)| *last > revision)
    }

    pub(super) fn changed(&mut self, changes: &[Change]) {
        if self.keys.is_empty() {
            return;
        }
        for change in changes {
            if let Some((_, last)) = self.keys.get_mut(&(change.database, change.key.clone())) {
                *last = change.revision;
            }
        }
    }

    pub(super) fn change_all(&mut self) {
        self.gaps += 1;
    }
}
