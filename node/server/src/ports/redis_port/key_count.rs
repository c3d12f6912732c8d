//! DBSIZE: the number of keys in a view.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kelp_redis::acl::Rights;
use kelp_redis::{Error, Reply};
use kelp_seams::Clock;
use kelp_state::{KeyScope, StateCounts, StateError, StateView};

use crate::ports::connections::PortContext;

/// The longest time for which a count reads keys while its client waits. Common clients time out
/// after 3 to 5 s.
pub(super) const COUNT_TIME_MAX: Duration = Duration::from_millis(2_400);

/// Above this many keys, a client starts no scan beside one that runs.
const SHARED_SCAN_KEYS_MIN: u64 = 4_000_000;

const STILL_COUNTING: &str = "ERR this node is still counting the keys; ask again soon, or see the estimate in INFO keyspace";

/// A count that is yet to be made, on a thread that may block.
pub(super) struct KeyCount {
    counts: Arc<StateCounts>,
    clock: Arc<dyn Clock>,
    rights: Arc<Rights>,
    database: u8,
    slots: Option<Range<usize>>,
}

impl KeyCount {
    pub(super) fn new(port: &PortContext, rights: Arc<Rights>, database: u8) -> Self {
        Self {
            counts: Arc::clone(port.replica.raft.counts()),
            clock: Arc::clone(&port.clock),
            rights,
            database,
            slots: None,
        }
    }

    pub(super) fn within_slots(mut self, slots: Range<usize>) -> Self {
        self.slots = Some(slots);
        self
    }

    /// The number of keys that the user may read, or an error while the background work counts them.
    pub(super) fn reply(&self, view: &StateView) -> Result<Reply, StateError> {
        let mut scope = KeyScope::readable(self.database, &self.rights);
        if let Some(slots) = self.slots.clone() {
            scope = scope.within_slots(slots);
        }
        let is_large = self.counts.estimate_keys(self.database) > SHARED_SCAN_KEYS_MIN;
        let count = if is_large && self.counts.is_scanning(&scope) {
            None
        } else {
            let end = self.clock.monotonic() + COUNT_TIME_MAX;
            let may_scan = || self.clock.monotonic() < end;
            self.counts.count(view, &scope, &may_scan)?
        };
        Ok(count.map_or_else(|| Error::of(STILL_COUNTING).into(), Reply::count))
    }
}
