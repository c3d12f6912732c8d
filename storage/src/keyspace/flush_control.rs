//! State shared between the flush job and the rest of the engine.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use kelp_seams::JobHandle;

use super::install_request::{InstallCallback, InstallRequest};
use crate::base::error::StorageError;
use crate::base::event::Events;
use crate::base::metrics::StorageMetrics;
use crate::base::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use crate::base::sync::{Mutex, RwLock};
use crate::disk::quarantine::DamageWatch;
use crate::entries::memtable::Reclaimer;
use crate::keyspace::memory_budget::MemoryBudget;
use crate::keyspace::notices::{HandleId, Notices};
use crate::keyspace::pace::{L0Forecast, Throughput};
use crate::keyspace::{Keyspace, Limits, lock};
use crate::log::wal::group_commit::GroupCommit;
use crate::log::wal::poison::PoisonWatch;
use crate::tables::catalog::Catalog;
use crate::tables::staged::StagedVersion;

type Failure = (Option<HandleId>, StorageError);

/// Wakes the flush job, and holds its state that belongs to no single keyspace.
pub(crate) struct FlushControl {
    /// Weak, so that a handle of a keyspace does not keep all others in memory.
    catalog: Weak<Catalog>,
    commits: Weak<GroupCommit>,
    notices: Arc<Notices>,
    budget: MemoryBudget,
    /// How many keyspaces have a backlog above their own limits.
    stalled_count: AtomicUsize,
    /// The count of the failures that waiters for a flush must report, and the last one with
    /// its keyspace, if it concerns only one.
    failure: Mutex<(u64, Option<Failure>)>,
    damage: Arc<DamageWatch>,
    poison: Arc<PoisonWatch>,
    jobs: OnceLock<FlushJobs>,
    /// Whether each [`Role`] has a flush in flight.
    flushing: [AtomicBool; 2],
    reclaimer: Arc<Reclaimer>,
    counters: Counters,
    events: Arc<Events>,
    /// The flush rate and the L0 drain forecast, for write throttling.
    memtables: Throughput,
    tables: Arc<L0Forecast>,
    installs: Mutex<VecDeque<InstallRequest>>,
    /// Whether the last flush failed because the disk was full.
    full: AtomicBool,
    closed: AtomicBool,
    /// Read while a caller's thread updates a store. A close waits for that.
    open: RwLock<()>,
}

/// The jobs that take [update locks](super::update_lock). Each gets a thread when it is first notified.
pub(crate) struct FlushJobs {
    pub(crate) main: JobHandle,
    pub(crate) second: JobHandle,
    pub(crate) rewriter: JobHandle,
}

/// One of the two flush jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Main,
    /// It flushes other keyspaces while the main job flushes one.
    Second,
}

/// Why a writer had to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stall {
    /// Too many memtables wait to be flushed.
    Memtables,
    /// L0 has too many tables.
    Tables,
    /// The writer was throttled, not stopped.
    Paced,
}

#[derive(Default)]
pub(crate) struct Counters {
    stall_nanos_memtables: AtomicU64,
    stall_nanos_tables: AtomicU64,
    paced_nanos: AtomicU64,
    flushes: AtomicU64,
    bytes: AtomicU64,
    failures: AtomicU64,
    stalls: AtomicU64,
    rebuilds: AtomicU64,
}

impl FlushControl {
    pub(crate) fn new(
        catalog: &Arc<Catalog>,
        commits: &Arc<GroupCommit>,
        notices: Arc<Notices>,
        limits: &Limits,
        reclaimer: Arc<Reclaimer>,
        tables: Arc<L0Forecast>,
    ) -> Self {
        Self {
            catalog: Arc::downgrade(catalog),
            commits: Arc::downgrade(commits),
            notices,
            budget: MemoryBudget::new(limits),
            stalled_count: AtomicUsize::new(0),
            failure: Mutex::default(),
            damage: Arc::clone(&commits.wal().damage),
            poison: Arc::clone(&commits.wal().poison),
            jobs: OnceLock::new(),
            flushing: Default::default(),
            reclaimer,
            counters: Counters::default(),
            events: Arc::clone(catalog.events()),
            memtables: Throughput::default(),
            tables,
            installs: Mutex::default(),
            full: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            open: RwLock::default(),
        }
    }

    /// The catalog and the write-ahead log, unless the database is gone.
    pub(super) fn database(&self) -> Result<(Arc<Catalog>, Arc<GroupCommit>), StorageError> {
        let parts = self.catalog.upgrade().zip(self.commits.upgrade());
        parts.ok_or(StorageError::Closed)
    }

    pub(crate) fn notices(&self) -> &Notices {
        &self.notices
    }

    pub(crate) fn budget(&self) -> &MemoryBudget {
        &self.budget
    }

    /// Records a change of one keyspace's backlog.
    pub(super) fn count_stalled(&self, was_stalled: bool, is_stalled: bool) {
        if is_stalled && !was_stalled {
            self.stalled_count.fetch_add(1, Ordering::AcqRel);
        } else if was_stalled && !is_stalled {
            self.stalled_count.fetch_sub(1, Ordering::AcqRel);
        }
    }

    /// Whether no keyspace is in a write stall.
    pub(crate) fn accept_writes(&self) -> bool {
        let is_stalled = self.stalled_count.load(Ordering::Acquire) > 0;
        !(is_stalled || self.budget.is_exhausted()) || self.is_closed() || self.check().is_err()
    }

    /// Records why a flush of `keyspace`, or of any, cannot end now.
    pub(crate) fn note_failure(&self, keyspace: Option<HandleId>, error: StorageError) {
        let mut failure = lock(&self.failure);
        *failure = (failure.0 + 1, Some((keyspace, error.typed_if_no_space())));
    }

    /// The count of failures so far, and the last one if it concerns `keyspace`.
    pub(crate) fn last_failure(&self, keyspace: HandleId) -> (u64, Option<StorageError>) {
        let (count, last) = lock(&self.failure).clone();
        let own = last.filter(|(failed, _)| failed.is_none_or(|failed| failed == keyspace));
        (count, own.map(|(_, error)| error))
    }

    /// Refuses writes that could never be flushed: after damage, and once the log has failed.
    #[inline]
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        self.damage.check()?;
        self.poison.check()
    }

    /// Whether nothing can be flushed until there is space on the disk.
    pub(crate) fn is_full(&self) -> bool {
        self.full.load(Ordering::Acquire)
    }

    pub(crate) fn set_full(&self, is_full: bool) {
        self.full.store(is_full, Ordering::Release);
    }

    /// Sets the jobs, and wakes those that have work from before their start.
    pub(crate) fn attach(&self, jobs: FlushJobs) {
        self.reclaimer.attach(jobs.main.clone());
        let _ = self.jobs.set(jobs);
        if !self.notices.memtables.is_empty() {
            self.notify();
        }
        if !self.notices.rewrites.is_empty() {
            self.notify_rewriter();
        }
    }

    /// Wakes the flush jobs to check for work.
    pub(crate) fn notify(&self) {
        if let Some(jobs) = self.jobs.get() {
            jobs.main.notify();
        }
        self.notify_second();
    }

    /// Wakes the second job if it can have work. With one keyspace it so never gets a thread.
    fn notify_second(&self) {
        let may_have_work = self.is_flushing(Role::Second)
            || self.is_flushing(Role::Main) && self.budget.keyspace_count() > 1;
        if may_have_work && let Some(jobs) = self.jobs.get() {
            jobs.second.notify();
        }
    }

    pub(super) fn notify_rewriter(&self) {
        if let Some(jobs) = self.jobs.get() {
            jobs.rewriter.notify();
        }
    }

    pub(crate) fn is_flushing(&self, role: Role) -> bool {
        self.flushing[role as usize].load(Ordering::SeqCst)
    }

    pub(crate) fn set_flushing(&self, role: Role, is_flushing: bool) {
        self.flushing[role as usize].store(is_flushing, Ordering::SeqCst);
        self.notify_second();
    }

    pub(crate) fn reclaimer(&self) -> &Arc<Reclaimer> {
        &self.reclaimer
    }

    pub(crate) fn events(&self) -> &Events {
        &self.events
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    pub(crate) fn memtables(&self) -> &Throughput {
        &self.memtables
    }

    pub(crate) fn tables(&self) -> &L0Forecast {
        &self.tables
    }

    /// Queues an install, or fails it if the database is closed.
    pub(crate) fn install(
        &self,
        keyspace: Keyspace,
        staged: StagedVersion,
        answer: InstallCallback,
    ) {
        let request = InstallRequest::new(keyspace, staged, answer);
        let mut installs = lock(&self.installs);
        if self.is_closed() {
            drop(installs);
            return request.answer(Err(StorageError::Closed));
        }
        installs.push_back(request);
        drop(installs);
        self.notify();
    }

    pub(crate) fn take_install(&self) -> Option<InstallRequest> {
        lock(&self.installs).pop_front()
    }

    pub(crate) fn is_install_waiting(&self, keyspace: &Keyspace) -> bool {
        let installs = lock(&self.installs);
        installs.iter().any(|request| request.is_of(keyspace))
    }

    /// Whether the database is closed: nothing is flushed any more.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Runs `work` while the directory cannot pass to another owner. It must end soon after
    /// [`is_closed`](Self::is_closed) turns true.
    pub(crate) fn while_open<T>(
        &self,
        work: impl FnOnce() -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let _open = self.open.read();
        if self.is_closed() {
            return Err(StorageError::Closed);
        }
        work()
    }

    /// Stops the jobs, waits for them, and fails all queued installs.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        if let Some(jobs) = self.jobs.get() {
            jobs.main.stop();
            jobs.second.stop();
            jobs.rewriter.stop();
        }
        drop(self.open.write());
        let waiting = std::mem::take(&mut *lock(&self.installs));
        for request in waiting {
            request.answer(Err(StorageError::Closed));
        }
        self.reclaimer.close();
    }
}

impl Counters {
    pub(crate) fn fill(&self, metrics: &mut StorageMetrics) {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let time = |counter| Duration::from_nanos(read(counter));
        metrics.flushes = read(&self.flushes);
        metrics.flush_bytes = read(&self.bytes);
        metrics.flush_failures = read(&self.failures);
        metrics.memtable_rebuilds = read(&self.rebuilds);
        metrics.stalls = read(&self.stalls);
        metrics.stall_time_memtables = time(&self.stall_nanos_memtables);
        metrics.stall_time_tables = time(&self.stall_nanos_tables);
        metrics.paced_time = time(&self.paced_nanos);
    }

    pub(crate) fn count_flush(&self, bytes: u64) {
        self.flushes.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn count_rebuild(&self) {
        self.rebuilds.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_failure(&self) {
        self.failures.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn count_wait(&self, stall: Stall, waited: Duration) {
        let counter = match stall {
            Stall::Memtables => &self.stall_nanos_memtables,
            Stall::Tables => &self.stall_nanos_tables,
            Stall::Paced => &self.paced_nanos,
        };
        let nanos = u64::try_from(waited.as_nanos()).unwrap_or(u64::MAX);
        counter.fetch_add(nanos, Ordering::Relaxed);
    }

    /// Counts the start of a write stall.
    pub(crate) fn count_stall(&self) {
        self.stalls.fetch_add(1, Ordering::Relaxed);
    }
}
