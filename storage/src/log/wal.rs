//! The write-ahead log: one sequence of records for all logs of a database.
//!
//! Logs submit records into a [`Queue`](queue::Queue). The flusher writes them with one write and
//! one sync, then runs the callbacks in order. The file job preallocates the next file and deletes
//! obsolete ones. Recovery replays the files and distinguishes a torn tail from corruption. See
//! [`record`] for the record types and [`format`](mod@format) for the file layout.
//!
//! ```text
//! append -> Queue (locations, bytes, callbacks) -> flusher: write, sync, callbacks -> files
//! a thread that waits does the flusher's work itself ----^                          |
//!                                                        open: recover <-----------'
//! ```

pub(crate) mod batch_record;
mod buffer;
pub(crate) mod check;
pub(crate) mod files;
pub(crate) mod flusher;
pub(crate) mod format;
pub(crate) mod group_commit;
mod handle;
pub(crate) mod keyspaces;
pub(crate) mod poison;
mod progress;
pub(crate) mod queue;
pub(crate) mod record;
pub(crate) mod recover;
pub(crate) mod tail;

use std::io;
use std::sync::{Arc, OnceLock};

use kelp_seams::{JobHandle, Monotonic};

use self::files::WalFiles;
use self::group_commit::WaitLevel;
use self::poison::PoisonWatch;
use self::progress::Progress;
use self::queue::{Queue, Status};
use crate::base::error::StorageError;
use crate::base::ids::Lsn;
use crate::base::metrics::Counters;
use crate::base::sync::{Mutex, MutexGuard, lock};
use crate::disk::quarantine::DamageWatch;
use crate::log::Durable;

/// The shared side of the write-ahead log.
pub(crate) struct Wal {
    queue: Mutex<Queue>,
    pub(crate) files: Arc<WalFiles>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) damage: Arc<DamageWatch>,
    pub(crate) poison: Arc<PoisonWatch>,
    /// For threads that wait until something is written.
    writes: Progress,
    /// For threads that wait until something is synced.
    syncs: Progress,
    flusher: OnceLock<JobHandle>,
    file_job: OnceLock<JobHandle>,
}

/// Files of the log that are kept until this is dropped.
pub(crate) struct HeldFiles<'a> {
    wal: &'a Wal,
    from: Lsn,
}

impl HeldFiles<'_> {
    /// Files that end before this position may be deleted.
    pub(crate) fn from(&self) -> Lsn {
        self.from
    }
}

impl Drop for HeldFiles<'_> {
    fn drop(&mut self) {
        self.wal.lock().release(self.from);
    }
}

/// When the records before a callback are synced.
#[derive(Clone, Copy)]
pub(crate) enum SyncTime {
    /// Before the callback runs.
    Now,
    /// With a later sync, which starts by this time if one is given.
    Later(Option<Monotonic>),
}

/// A rejected submission, with the callback to run once no lock is held.
pub(crate) struct Refused {
    pub(crate) error: StorageError,
    pub(crate) on_durable: Option<Durable>,
}

impl Wal {
    pub(crate) fn new(
        queue: Queue,
        files: Arc<WalFiles>,
        counters: Arc<Counters>,
        damage: Arc<DamageWatch>,
    ) -> Self {
        Self {
            queue: Mutex::new(queue),
            files,
            counters,
            damage,
            poison: Arc::default(),
            writes: Progress::default(),
            syncs: Progress::default(),
            flusher: OnceLock::new(),
            file_job: OnceLock::new(),
        }
    }

    /// Starts the background work.
    pub(crate) fn attach(&self, flusher: JobHandle, file_job: JobHandle) {
        let _ = self.flusher.set(flusher);
        let _ = self.file_job.set(file_job);
    }

    /// Lets `push` queue records. A callback wakes the flusher at once. Without one, the records
    /// are written with the next group or when the log is idle.
    #[inline]
    pub(crate) fn submit<T>(
        &self,
        on_durable: Option<Durable>,
        push: impl FnOnce(&mut Queue) -> T,
    ) -> Result<T, Refused> {
        self.submit_with(SyncTime::Now, on_durable, push)
    }

    /// Like `submit`; `sync` says whether the callback waits for a sync.
    #[inline]
    pub(crate) fn submit_with<T>(
        &self,
        sync: SyncTime,
        on_durable: Option<Durable>,
        push: impl FnOnce(&mut Queue) -> T,
    ) -> Result<T, Refused> {
        if let Err(error) = self.damage.check_process() {
            return Err(Refused { error, on_durable });
        }
        let mut queue = self.lock();
        if let Err(error) = queue.status.check().and_then(|()| self.damage.check()) {
            return Err(Refused { error, on_durable });
        }
        let before = queue.waiting_bytes();
        let pushed = push(&mut queue);
        self.counters.queued(queue.waiting_bytes() - before);
        let wake = on_durable.is_some() || !queue.timer_armed;
        queue.timer_armed = true;
        if let Some(callback) = on_durable {
            queue.push_callback(callback, sync);
        }
        drop(queue);
        if wake {
            self.notify_flusher();
        }
        Ok(pushed)
    }

    #[inline]
    pub(crate) fn lock(&self) -> MutexGuard<'_, Queue> {
        // Only a broken invariant panics under this lock, and that aborts the process.
        lock(&self.queue)
    }

    pub(crate) fn notify_flusher(&self) {
        if let Some(flusher) = self.flusher.get() {
            flusher.notify();
        }
    }

    pub(crate) fn notify_file_job(&self) {
        if let Some(file_job) = self.file_job.get() {
            file_job.notify();
        }
    }

    /// Whether the last write failed for lack of disk space.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.counters.is_disk_full()
    }

    /// Deletes obsolete files without waiting for the next synced write. If all files are obsolete,
    /// starts a new small one.
    pub(crate) fn release_files(self: &Arc<Self>) {
        let mut queue = self.lock();
        let has_ended = queue.end_unneeded_file();
        let live_from = queue.live_from();
        drop(queue);
        if !has_ended && !self.files.has_dead(live_from) {
            return;
        }
        let wal = Arc::clone(self);
        let synced: Durable = Box::new(move |result| {
            // A file can be deleted only once it has a successor.
            if has_ended && result.is_ok() {
                wal.sync_soon(Box::new(|_| ()));
            }
        });
        self.sync_soon(synced);
    }

    /// Requests a sync of all submitted records. A closed or poisoned log drops the callback.
    fn sync_soon(&self, synced: Durable) {
        if let Err(Refused { error, .. }) = self.submit(Some(synced), |_| ()) {
            tracing::debug!(%error, "files of the log stay until the next open");
        }
    }

    /// Pins the live files while the caller copies them.
    pub(crate) fn hold_files(&self) -> HeldFiles<'_> {
        let from = self.lock().hold();
        HeldFiles { wal: self, from }
    }

    /// Stops the background jobs and waits for them.
    pub(crate) fn stop_jobs(&self) {
        for job in [self.flusher.get(), self.file_job.get()]
            .into_iter()
            .flatten()
        {
            job.stop();
        }
        // Waiting threads must now do the writing themselves.
        self.moved();
    }

    /// Takes the callbacks that will never succeed, once damage was found.
    pub(crate) fn refuse_writes(&self) -> Vec<Durable> {
        let mut queue = self.lock();
        let callbacks = match self.damage.damage() {
            Some(damage) if matches!(queue.status, Status::Open) => {
                queue.status = Status::Damaged(Arc::clone(damage));
                queue.take_callbacks()
            }
            _ => Vec::new(),
        };
        drop(queue);
        self.moved();
        callbacks
    }

    /// Wakes the threads that wait for the log. The caller must hold no log lock.
    pub(crate) fn moved(&self) {
        self.writes.moved();
        self.syncs.moved();
    }

    /// Like `moved`, for those that wait for no sync.
    fn wrote(&self) {
        self.writes.moved();
    }

    fn progress(&self, level: WaitLevel) -> &Progress {
        match level {
            WaitLevel::Written => &self.writes,
            WaitLevel::Synced => &self.syncs,
        }
    }

    /// Rejects all further submissions and returns the pending callbacks. The caller must fail them
    /// and then notify the listeners of `poison`.
    pub(crate) fn poison(&self, error: io::Error) -> (StorageError, Vec<Durable>) {
        let mut queue = self.lock();
        let error = Arc::new(error);
        queue.status = Status::Poisoned(Arc::clone(&error));
        self.counters.set_poisoned();
        self.poison.set(&error);
        (StorageError::Poisoned(error), queue.take_callbacks())
    }

    /// After a close: fails unless all records are durable behind a seal.
    pub(crate) fn check_sealed(&self) -> Result<(), StorageError> {
        match &self.lock().status {
            Status::Closed => Ok(()),
            status => status.check(),
        }
    }
}
