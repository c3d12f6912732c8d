//! DBSIZE: the number of keys in a view.

use std::ops::Range;
use std::sync::Arc;

use kelp_raft::{KeyScope, Raft, StateCounts, StateError, StateView};
use kelp_redis::acl::{KeyAccess, Rights};
use kelp_redis::cluster::SLOT_COUNT;

/// The most keys that a client waits for, so that its reply is in time. A larger database is counted
/// in the background.
const READ_COUNT_MAX: u64 = 4_000_000;

/// A count that is yet to be made, on a thread that may block.
pub(super) struct KeyCount {
    counts: Arc<StateCounts>,
    view: StateView,
    rights: Arc<Rights>,
    database: u8,
    slots: Option<Range<usize>>,
    /// The slots whose keys the estimate covers.
    stored_slot_count: usize,
}

impl KeyCount {
    pub(super) fn new(raft: &Raft, view: StateView, rights: Arc<Rights>, database: u8) -> Self {
        Self {
            counts: Arc::clone(raft.counts()),
            view,
            rights,
            database,
            slots: None,
            stored_slot_count: raft
                .slot_guard()
                .served()
                .map_or(SLOT_COUNT, |own| own.slots().len().max(1)),
        }
    }

    pub(super) fn within_slots(mut self, slots: Range<usize>) -> Self {
        self.slots = Some(slots);
        self
    }

    /// The keys that the user may read. It is an estimate until a large database has been counted.
    /// A part of the keys has no estimate, and is counted to its end.
    pub(super) fn run(&self) -> Result<usize, StateError> {
        let mut scope = KeyScope::readable(self.database, &self.rights);
        if let Some(slots) = self.slots.clone() {
            scope = scope.within_slots(slots);
        }
        let has_all = self.rights.allow_all_keys(KeyAccess::Read);
        let estimate = self.counts.estimate_keys(self.database);
        let read_count_max = match estimate {
            _ if !has_all => u64::MAX,
            ..=READ_COUNT_MAX => READ_COUNT_MAX,
            _ => 0,
        };
        if let Some(count) = self.counts.count(&self.view, &scope, read_count_max)? {
            return Ok(usize::try_from(count).unwrap_or(usize::MAX));
        }
        let all = usize::try_from(estimate.max(READ_COUNT_MAX)).unwrap_or(usize::MAX);
        let slot_count = self
            .slots
            .as_ref()
            .map_or(self.stored_slot_count, Range::len);
        Ok(all.saturating_mul(slot_count) / self.stored_slot_count)
    }
}
