//! Remembers where the leader changed in the discarded part of the log.
//!
//! A snapshot names only its last entry, so its receiver cannot tell whether it continues the
//! receiver's own log. After a rollback, the first entry of the next leader has an index that the
//! receiver has committed for another. The sender therefore announces these ids before a snapshot.

use std::collections::VecDeque;

use kelp_storage::raft::{Log, LogIndex, LogPosition};

use crate::base::lock::Lock;
use crate::base::type_config::{LogId, log_id_of};

/// Two for each of the last eight leader changes. Each costs a small message per snapshot.
const IDS_MAX: usize = 16;

/// The ids on both sides of each leader change that this process has discarded. All are committed.
#[derive(Debug, Default)]
pub(crate) struct TermBoundaries {
    ids: Lock<VecDeque<LogId>>,
}

impl TermBoundaries {
    /// Records the leader changes up to `through`. Call before those entries are discarded.
    pub(crate) fn note_discard(&self, log: &Log, through: LogIndex) {
        // An installed snapshot also discards entries that were never committed.
        let committed = log.committed().map(|committed| committed.index);
        let end = committed.and_then(|committed| log.position(committed.min(through)));
        let Some((mut from, end)) = log.purged().or(log.first()).zip(end) else {
            return;
        };
        let mut ids = self.ids.lock();
        while let Some([before, after]) = first_change(log, from, end) {
            ids.extend([before, after].map(log_id_of));
            let excess = ids.len().saturating_sub(IDS_MAX);
            ids.drain(..excess);
            from = after;
        }
    }

    /// The ids, oldest first.
    pub(crate) fn ids(&self) -> Vec<LogId> {
        self.ids.lock().iter().copied().collect()
    }
}

/// The first two neighbours of different leaders from `low` to `high`, by binary search.
fn first_change(
    log: &Log,
    mut low: LogPosition,
    mut high: LogPosition,
) -> Option<[LogPosition; 2]> {
    if low.term == high.term {
        return None;
    }
    while low.index.next() < high.index {
        let middle = log.position(LogIndex::new(low.index.get().midpoint(high.index.get())))?;
        if middle.term == low.term {
            low = middle;
        } else {
            high = middle;
        }
    }
    Some([low, high])
}
