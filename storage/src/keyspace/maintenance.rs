//! Calls that wait for the background jobs: a flush, and a full compaction.

use kelp_seams::Completion;

use super::{Keyspace, lock};
use crate::base::error::StorageError;
use crate::base::event;
use crate::base::kind::KeyspaceKind;
use crate::base::sync::mpsc;

/// Receives the outcome of a full compaction. Dropping it reports that the work has stopped.
pub(crate) type CompactionRequest = mpsc::Sender<Result<(), StorageError>>;

impl Keyspace {
    /// Flushes everything that was written before the call, and blocks until that is durable. Later
    /// writes do not prolong the wait.
    ///
    /// # Errors
    /// - [`StorageError::DiskFull`], [`StorageError::Io`]: a flush failed. No data is lost, and the
    ///   flush is retried in the background.
    /// - [`StorageError::Closed`], [`StorageError::Damaged`], [`StorageError::Poisoned`],
    ///   [`StorageError::KeyspaceDropped`]: nothing is flushed any more.
    /// - [`StorageError::Stalled`]: the caller is a listener, which would wait for its own thread.
    pub fn flush_and_wait(&self) -> Result<(), StorageError> {
        let control = &self.shared.control;
        let wanted = self.sources().active().published();
        let last_failure = || control.last_failure(self.handle_id());
        let (mut failure_count, _) = last_failure();
        loop {
            self.check()?;
            if self.sources().version().last_sequence() >= wanted {
                return Ok(());
            }
            refuse_listener()?;
            match last_failure() {
                (count, Some(error)) if count > failure_count => return Err(error),
                (count, _) => failure_count = count,
            }
            let (wake, woken) = mpsc::channel();
            self.on_next_flush(Box::new(move || {
                // The receiver is gone if the data was already flushed.
                let _ = wake.send(());
            }));
            let sources = self.sources();
            if sources.active().start() < wanted {
                self.want_flush();
            }
            control.notify();
            let is_flushed = sources.version().last_sequence() >= wanted;
            drop(sources);
            // The callback runs only for what happens after its registration.
            if !is_flushed && self.check().is_ok() && last_failure().0 == failure_count {
                // A dropped callback also ends the wait.
                let _ = woken.recv();
            }
        }
    }

    /// Flushes everything that was written before the call and merges it into one sorted run.
    /// Blocks until the files with its overwritten, deleted and expired values are removed, except
    /// those that a view still reads.
    ///
    /// Reads and writes continue, and later writes need not be merged. The work is done in pieces
    /// that take turns with other compactions and observe their rate limit.
    ///
    /// A tree or hash keyspace is copied to a new file instead. That needs free disk space for its
    /// data; without it, it only gives up the free space within its file. With less than three
    /// times that space, the keyspace is not flushed meanwhile. Its flushes also wait for the copy
    /// once their keys alone would fill a memtable, and its writes then stall.
    ///
    /// # Errors
    /// As for [`flush_and_wait`](Self::flush_and_wait); [`StorageError::Corruption`]: a table is
    /// damaged. The pieces that were merged before the error stay merged.
    pub fn compact(&self) -> Result<(), StorageError> {
        refuse_listener()?;
        self.flush_and_wait()?;
        let outcome = self.request_compaction();
        // A close drops only the requests that came before it.
        self.check()?;
        let stopped = |_| self.check().and(Err(StorageError::Closed));
        outcome.recv().unwrap_or_else(stopped)
    }

    /// Asks for the compaction of what is flushed, and returns where its outcome arrives.
    pub(crate) fn request_compaction(&self) -> mpsc::Receiver<Result<(), StorageError>> {
        let (request, outcome) = mpsc::channel();
        lock(&self.shared.compaction_requests).push(request);
        if self.kind() == KeyspaceKind::Lsm {
            let notices = self.shared.control.notices();
            notices.tables.add(self);
            notices.notify_compactor();
        } else {
            self.want_rewrite();
        }
        outcome
    }

    /// Runs `wake` after the next flush, after a failed flush, or when flushing stops permanently.
    /// The caller must notify the flush job.
    pub(crate) fn on_next_flush(&self, wake: Completion) {
        lock(&self.shared.flush_waiters).push(wake);
        self.shared.control.notices().waiters.add(self);
    }

    pub(crate) fn take_flush_waiters(&self) -> Vec<Completion> {
        std::mem::take(&mut *lock(&self.shared.flush_waiters))
    }

    pub(crate) fn has_flush_waiters(&self) -> bool {
        !lock(&self.shared.flush_waiters).is_empty()
    }

    /// Whether a caller waits for a flush or for the end of a write stall.
    pub(crate) fn has_waiters(&self) -> bool {
        self.shared.stalls.is_awaited() || self.has_flush_waiters()
    }

    pub(crate) fn take_compaction_requests(&self) -> Vec<CompactionRequest> {
        std::mem::take(&mut *lock(&self.shared.compaction_requests))
    }
}

/// A listener runs on the thread of a job, so it must not wait for one.
fn refuse_listener() -> Result<(), StorageError> {
    if event::is_notifying() {
        return Err(StorageError::Stalled);
    }
    Ok(())
}
