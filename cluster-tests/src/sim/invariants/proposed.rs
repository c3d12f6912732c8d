//! Copies of the entries that a leader has appended and not yet committed.
//!
//! With a short log retention, every node may commit, apply and discard an entry within one tick.
//! Its leader has appended it at least one tick earlier, because a message takes a tick.

use kelp_raft::{EntrySource, InspectedEntry};
use kelp_state::LogIndex;
use kelp_storage::raft::LogPosition;

use super::Observed;

/// Consecutive entries of one node's log.
#[derive(Default)]
pub(super) struct Proposed {
    entries: Vec<InspectedEntry>,
}

impl Proposed {
    /// Copies the entries of `log` in `from..end`.
    pub(super) fn follow(&mut self, log: &dyn Observed, from: LogIndex, end: LogIndex) {
        self.entries.retain(|entry| entry.position.index >= from);
        let last = self.entries.last().map(|entry| entry.position);
        let next = match last {
            Some(last) if log.position(last.index) == Some(last) => last.index.next(),
            _ => {
                self.entries.clear();
                from
            }
        };
        if next < end {
            let read = log.entries(next, end.get() - next.get(), EntrySource::Memory);
            self.entries.extend(read.ok().flatten().unwrap_or_default());
        }
    }

    /// The entries from `from` through `committed`. By log matching they are committed too.
    pub(super) fn through(
        &self,
        from: LogIndex,
        committed: LogPosition,
    ) -> Option<&[InspectedEntry]> {
        let first = self
            .entries
            .iter()
            .position(|entry| entry.position.index == from)?;
        let last = self
            .entries
            .iter()
            .position(|entry| entry.position == committed)?;
        self.entries.get(first..=last)
    }
}
