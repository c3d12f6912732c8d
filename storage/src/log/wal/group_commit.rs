//! Threads that wait until their records are written or synced.
//!
//! A waiting thread that finds the writer idle writes the records of all threads, with one write
//! and at most one sync. This avoids waiting for the flusher's thread to wake up. Callbacks still
//! run on the flusher, to keep their order. A thread that waits only for the operating system leaves
//! every sync to others.

use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Clock, Monotonic};

use super::Wal;
use super::batch_record::BatchPart;
use super::flusher::WaitsFor;
use super::flusher::shared::SharedWriter;
use crate::base::codec::long;
use crate::base::durability::Durability;
use crate::base::error::StorageError;
use crate::base::guarded_clock::GuardedClock;
use crate::base::ids::Lsn;
use crate::base::sync::atomic::{AtomicU64, Ordering};
use crate::disk::disk_space::DiskSpace;
use crate::entries::batch::Operations;
use crate::log::Durable;

/// Queue size at which even buffered writes block, to bound memory. One efficient write.
const QUEUED_BYTES_MAX: usize = 8 << 20;

/// The durability that a thread waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitLevel {
    /// Written to the operating system.
    Written,
    /// Synced to disk.
    Synced,
}

/// The write-ahead log as keyspaces use it.
pub(crate) struct GroupCommit {
    wal: Arc<Wal>,
    writer: Arc<SharedWriter>,
    clock: Arc<dyn Clock>,
    time: Arc<GuardedClock>,
    space: Arc<DiskSpace>,
    /// See [`Self::show_through`].
    shown_unsynced: AtomicU64,
}

impl GroupCommit {
    pub(crate) fn new(
        wal: Arc<Wal>,
        writer: Arc<SharedWriter>,
        clock: Arc<dyn Clock>,
        time: Arc<GuardedClock>,
        space: Arc<DiskSpace>,
    ) -> Self {
        Self {
            wal,
            writer,
            clock,
            time,
            space,
            shown_unsynced: AtomicU64::new(0),
        }
    }

    /// The clock for TTL expiry.
    pub(crate) fn time(&self) -> &GuardedClock {
        &self.time
    }

    pub(crate) fn wal(&self) -> &Wal {
        &self.wal
    }

    /// Readers see the records up to here, also if their writers wait for a sync.
    pub(crate) fn shown(&self) -> Lsn {
        let unsynced = Lsn(self.shown_unsynced.load(Ordering::Acquire));
        self.wal.files.durable().max(unsynced)
    }

    /// Shows a write that returns without a sync, and so all earlier ones.
    pub(crate) fn show_through(&self, end: Lsn) {
        self.shown_unsynced.fetch_max(end.0, Ordering::AcqRel);
    }

    /// Deletes the files that nothing needs any more.
    pub(crate) fn release_files(&self) {
        self.wal.release_files();
    }

    /// Like `release_files`, but on this thread, and also for a short current file.
    pub(crate) fn remove_unneeded_files(&self) -> Result<(), StorageError> {
        if self.wal.lock().end_if_unneeded(true) {
            // If another thread has the turn, the file stays until the next flush.
            self.writer.try_sync(|| false);
        }
        // A file can be removed only once it has a durable successor.
        self.sync_queued()?;
        while self.wal.files.remove_dead() {}
        Ok(())
    }

    /// Waits until the files before the newest are synced.
    pub(crate) fn sync_sealed(&self) -> Result<(), StorageError> {
        self.wait(self.wal.files.newest_start(), WaitLevel::Synced)
    }

    pub(crate) fn now(&self) -> Monotonic {
        self.clock.monotonic()
    }

    pub(crate) fn pause(&self, pause: Duration) {
        self.clock.sleep(pause);
    }

    /// Fails if the disk is full.
    #[inline]
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        if self.wal.is_disk_full() {
            return Err(StorageError::DiskFull { is_visible: false });
        }
        Ok(())
    }

    /// Claims disk space for `bytes` of puts; false if only the reserve for deletes is left.
    /// `reusable` is the free space within the store that they go to.
    #[inline]
    pub(crate) fn claim_space(&self, bytes: usize, reusable: impl FnOnce() -> u64) -> bool {
        let unflushed = || {
            let live_from = self.wal.lock().live_from();
            self.wal.files.written().0.saturating_sub(live_from.0)
        };
        self.space.claim(long(bytes), unflushed, reusable)
    }

    /// Whether only the reserve for deletes is left, or a compaction has no space.
    pub(crate) fn is_short_of_space(&self) -> bool {
        self.space.is_short()
    }

    /// Queues a batch, and returns its start and end in the log. The caller holds the locks that
    /// assign the sequence numbers.
    pub(crate) fn submit(
        &self,
        parts: &[BatchPart<'_, impl Operations>],
    ) -> Result<(Lsn, Lsn), StorageError> {
        let pushed = self.wal.submit(None, |queue| queue.push_batch(parts));
        pushed.map_err(|refused| refused.error)
    }

    /// Like `submit` for one keyspace, and returns the end. Once the log has accepted the batch,
    /// `publish` gets its start and end, and must release the caller's lock: the log may then wait for the disk.
    #[inline]
    pub(crate) fn submit_one(
        &self,
        part: &BatchPart<'_, impl Operations>,
        durability: Durability,
        mut publish: impl FnMut((Lsn, Lsn)),
    ) -> Result<Lsn, StorageError> {
        if matches!(durability, Durability::Os | Durability::Interval(_))
            && let Some(end) = self.writer.try_write_direct(part, &mut publish)
        {
            return Ok(end);
        }
        let (start, end) = self.submit(std::slice::from_ref(part))?;
        publish((start, end));
        Ok(end)
    }

    /// Waits until everything before `end` has reached `durability`.
    #[expect(clippy::inline_always, reason = "a call costs each write")]
    #[inline(always)]
    pub(crate) fn reach(&self, end: Lsn, durability: Durability) -> Result<(), StorageError> {
        match durability {
            Durability::Buffered => return self.bound_queue(end),
            Durability::Always => return self.wait(end, WaitLevel::Synced),
            Durability::Interval(interval) => self.sync_within(interval),
            Durability::Os => {}
        }
        if self.has_reached(end, WaitLevel::Written) {
            return Ok(());
        }
        self.wait(end, WaitLevel::Written)
    }

    /// Schedules a sync of all queued records within `interval`.
    pub(crate) fn sync_within(&self, interval: Duration) {
        let due = self.clock.monotonic() + interval;
        let mut queue = self.wal.lock();
        if queue.sync_due.is_none_or(|known| due < known) {
            queue.sync_due = Some(due);
            drop(queue);
            self.wal.notify_flusher();
        }
    }

    /// Waits until all queued records are written.
    pub(crate) fn write_queued(&self) -> Result<(), StorageError> {
        let end = self.wal.lock().waiting_end();
        self.wait(end, WaitLevel::Written)
    }

    /// Waits until all queued records are synced.
    pub(crate) fn sync_queued(&self) -> Result<(), StorageError> {
        let end = self.wal.lock().end();
        self.wait(end, WaitLevel::Synced)
    }

    /// Runs `callback` once all queued records are synced.
    pub(crate) fn on_synced(&self, callback: Durable) {
        if let Err(refused) = self.wal.submit(Some(callback), |_| ())
            && let Some(callback) = refused.on_durable
        {
            callback(Err(refused.error));
        }
    }

    /// Keeps the queue within its bound.
    fn bound_queue(&self, end: Lsn) -> Result<(), StorageError> {
        if self.wal.counters.queued_bytes() < QUEUED_BYTES_MAX {
            return Ok(());
        }
        self.wait(end, WaitLevel::Written)
    }

    /// Waits until everything before `end` is written or synced, according to `level`.
    ///
    /// # Errors
    /// [`StorageError::DiskFull`]: the write completes once there is space. Others: unknown
    /// outcome.
    pub(crate) fn wait(&self, end: Lsn, level: WaitLevel) -> Result<(), StorageError> {
        self.wal.damage.check_process()?;
        self.wait_for(end, level)?;
        // Never acknowledge a sync on a damaged disk.
        match level {
            WaitLevel::Written => Ok(()),
            WaitLevel::Synced => self.wal.damage.check(),
        }
    }

    fn wait_for(&self, end: Lsn, level: WaitLevel) -> Result<(), StorageError> {
        // Fast path: without another writer there is no need to register as a waiter.
        if self.has_reached(end, level)
            || self.write_inline(end, level)? && self.has_reached(end, level)
        {
            return Ok(());
        }
        let mut waiting = self.wal.progress(level).watch();
        while !self.has_reached(end, level) {
            self.wal.lock().status.check()?;
            if !self.write_inline(end, level)? {
                waiting.next();
            }
        }
        Ok(())
    }

    fn has_reached(&self, end: Lsn, level: WaitLevel) -> bool {
        let files = &self.wal.files;
        end <= match level {
            WaitLevel::Written => files.written(),
            WaitLevel::Synced => files.durable(),
        }
    }

    /// Writes the queued records unless another thread is writing; false if the caller must wait.
    fn write_inline(&self, end: Lsn, level: WaitLevel) -> Result<bool, StorageError> {
        let sync = || self.writer.try_sync(|| self.has_reached(end, level));
        let attempt = match level {
            WaitLevel::Written => match self.writer.try_write() {
                Some(Err(WaitsFor::Sync)) => sync(),
                attempt => attempt,
            },
            WaitLevel::Synced => sync(),
        };
        match attempt {
            Some(Ok(())) => Ok(true),
            None | Some(Err(WaitsFor::File | WaitsFor::Sync)) => Ok(false),
            Some(Err(WaitsFor::Space)) => Err(StorageError::DiskFull { is_visible: true }),
            Some(Err(WaitsFor::Descriptor(error))) => Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::tests::stage::Stage;
    use crate::disk::vfs::MemFs;

    #[test]
    fn a_thread_that_locks_the_writer_and_has_nothing_to_write_wakes_the_waiters() {
        let stage = Stage::new(Arc::new(MemFs::new()));
        let database = stage.open().unwrap();
        let keyspace = database.keyspace("test").unwrap();
        let log = keyspace.log().unwrap();
        for level in [WaitLevel::Written, WaitLevel::Synced] {
            let progress = log.wal.progress(level);
            let _waiting = progress.watch();
            let before = *progress.lock();
            assert!(log.write_inline(Lsn(0), level).unwrap());
            assert!(*progress.lock() > before);
        }
    }
}
