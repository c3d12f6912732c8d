//! Limits the number of unapplied entries.
//!
//! openraft's core answers no heartbeat and no vote while the queue to its state machine is full.
//!
//! An engine without disk space may apply nothing for hours. So a follower refuses new entries
//! while [`UNAPPLIED_MAX`] are waiting, and the queue has capacity for that many. It still
//! answers heartbeats and votes. A leader stops proposing until its entries are applied.
//!
//! Entries that overwrite others are accepted, because some waiting entries may never commit.

use kelp_state::LogIndex;
use kelp_storage::raft::Log;
use tokio::sync::watch;

use crate::applier::Progress;

/// The most unapplied entries: a minute at 2,000 per second. Each may take a few hundred bytes in
/// the state machine's queue.
pub(crate) const UNAPPLIED_MAX: u64 = 1 << 17;

/// Compares the end of the log with what is applied.
pub(crate) struct Backlog {
    pub(crate) log: Log,
    pub(crate) progress: watch::Receiver<Progress>,
    pub(crate) unapplied_max: u64,
}

impl Backlog {
    /// Whether entries after `previous` must be refused for now.
    pub(crate) fn is_full_after(&self, previous: Option<LogIndex>) -> bool {
        let end_after = |last: Option<LogIndex>| last.map_or(0, |last| last.next().get());
        let last = self.log.last().or_else(|| self.log.purged());
        let end = end_after(last.map(|last| last.index));
        let waiting = end.saturating_sub(end_after(self.progress.borrow().applied));
        waiting >= self.unapplied_max && end_after(previous) >= end
    }
}
