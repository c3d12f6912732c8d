//! A consistent view of a log's positions, for monitoring.

use bytes::Bytes;

use super::{Log, LogPosition};

/// The vote and positions of a log at one point in time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogMarks {
    /// The last vote put, durable or not.
    pub vote: Option<Bytes>,
    /// The last committed position put, durable or not.
    pub committed: Option<LogPosition>,
    /// The last position discarded.
    pub purged: Option<LogPosition>,
    /// The last entry present.
    pub last: Option<LogPosition>,
    /// The last synced entry present. Entries recovered at open count as synced.
    pub durable: Option<LogPosition>,
}

impl Log {
    /// How many files the write-ahead log of its database has.
    pub fn file_count(&self) -> usize {
        self.shared.wal.files.count()
    }

    /// The current vote and positions. Does no I/O.
    pub fn marks(&self) -> LogMarks {
        let state = self.shared.lock();
        LogMarks {
            vote: state.vote.as_ref().map(|stored| stored.vote.clone()),
            committed: state.committed,
            purged: state.purged,
            last: state.last(),
            durable: state.last_before(self.shared.wal.files.durable()),
        }
    }
}
