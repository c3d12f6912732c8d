//! Hides a write that waits for its sync from readers, so that none sees what a power cut takes back.
//!
//! Such a write is in the memtable at once: later writes and transactions build on it, and share the
//! sync. Its writer leaves a view of the state before it, which readers get until the sync has ended.
//!
//! Invariant: a write is shown exactly if its record ends at or before [`GroupCommit::shown`], or it
//! has left no view. One position for all keyspaces keeps a batch atomic.
//! Test: `a_write_is_hidden_from_other_threads_until_its_sync_ends`.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{Keyspace, Sources, time_of_reads};
use crate::base::error::StorageError;
use crate::base::ids::Lsn;
use crate::base::sync::atomic::{AtomicBool, Ordering};
use crate::base::sync::{Mutex, lock};
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::read_view::ReadView;
use crate::log::wal::group_commit::{GroupCommit, WaitLevel};

/// The writes of one keyspace that may be hidden. There is at most one for each writing thread.
#[derive(Default)]
pub(super) struct UnsyncedWrites {
    /// Whether `writes` has any. It is set before the write is published.
    has_any: AtomicBool,
    /// In the order of the log.
    writes: Mutex<VecDeque<Unsynced>>,
}

struct Unsynced {
    /// Where its record ends.
    end: Lsn,
    /// The state before it.
    sources: Arc<Sources>,
    sequence: SequenceNumber,
}

/// Lets a transaction that writes nothing end only when all that it could read is shown.
pub(crate) struct UnsyncedReads {
    log: Arc<GroupCommit>,
    end: Option<Lsn>,
}

impl UnsyncedWrites {
    #[inline]
    pub(super) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Acquire)
    }

    /// Hides the write that follows the newest of `sources`. Call it under the writer lock, before
    /// the write is published.
    pub(super) fn hide(&self, end: Lsn, sources: &Arc<Sources>) {
        let mut writes = lock(&self.writes);
        writes.push_back(Unsynced {
            end,
            sources: Arc::clone(sources),
            sequence: sources.active().published(),
        });
        self.has_any.store(true, Ordering::Release);
    }

    /// Frees the views of the writes that are shown.
    pub(super) fn forget_through(&self, shown: Lsn) {
        let mut writes = lock(&self.writes);
        let count = writes.partition_point(|write| write.end <= shown);
        let forgotten: Vec<_> = writes.drain(..count).collect();
        self.has_any.store(!writes.is_empty(), Ordering::Release);
        // The last reference to a memtable or table is dropped without the lock.
        drop(writes);
        drop(forgotten);
    }

    fn newest_end(&self) -> Option<Lsn> {
        let newest = || lock(&self.writes).back().map(|write| write.end);
        self.has_any().then(newest)?
    }
}

impl Keyspace {
    /// The state without the hidden writes that end after `shown`.
    pub(super) fn view_through(&self, shown: impl FnOnce() -> Lsn) -> ReadView {
        // Under the lock, no further write can be hidden and published.
        let writes = lock(&self.shared.unsynced.writes);
        let shown = shown();
        let Some(first) = writes.iter().find(|write| write.end > shown) else {
            return self.newest_view();
        };
        let time = time_of_reads(self.shared.log.as_deref(), &first.sources);
        ReadView::new(Arc::clone(&first.sources), first.sequence).at_time(time)
    }
}

impl UnsyncedReads {
    /// For the newest views of `keyspaces`. Call it under their writer locks.
    pub(super) fn of(log: &Arc<GroupCommit>, keyspaces: &[&Keyspace]) -> Self {
        let ends = keyspaces.iter();
        let ends = ends.filter_map(|keyspace| keyspace.shared.unsynced.newest_end());
        Self {
            log: Arc::clone(log),
            end: ends.max(),
        }
    }

    /// Waits for the sync that their writers wait for.
    pub(crate) fn wait(&mut self) -> Result<(), StorageError> {
        let end = self.end.take().filter(|end| *end > self.log.shown());
        end.map_or(Ok(()), |end| self.log.wait(end, WaitLevel::Synced))
    }

    /// The transaction's own write follows them in the log, or the transaction is repeated.
    pub(crate) fn disregard(&mut self) {
        self.end = None;
    }
}

impl Drop for UnsyncedReads {
    fn drop(&mut self) {
        // A rollback has no result. The writers get the error.
        let _synced_or_failed = self.wait();
    }
}
