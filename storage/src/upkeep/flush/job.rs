//! The flush job's state machine.

use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Clock, Completion, Job, JobHandle, Monotonic, Next, Step, mutant};

use super::install::Install;
use super::run::Flush;
use super::schedule::Schedule;
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::base::event::Event;
use crate::base::sync::{Mutex, lock};
use crate::keyspace::Keyspace;
use crate::keyspace::flush_control::{FlushControl, Role};
use crate::keyspace::notices::HandleId;
use crate::keyspace::update_lock::UpdateGuard;
use crate::log::wal::Wal;
use crate::tables::catalog::Catalog;
use crate::upkeep::parts::Helpers;
use crate::upkeep::rewrite::frees_short_disk;

/// The first retry delay, long enough for a transient failure to pass.
const BACK_OFF_MIN: Duration = Duration::from_millis(100);

/// The longest pause: a disk that was full is used again within seconds of having space.
const BACK_OFF_MAX: Duration = Duration::from_secs(5);

/// How often the log is checked for a full disk while a caller waits for a flush that waits for it.
const LOG_POLL: Duration = Duration::from_millis(100);

/// The dependencies of the job.
pub(crate) struct FlushParts {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) wal: Arc<Wal>,
    pub(crate) clock: Arc<dyn Clock>,
    /// Notified of new tables.
    pub(crate) compaction: JobHandle,
    /// How long a write may stay in the active memtable.
    pub(crate) interval: Duration,
    /// How much of the write-ahead log an active memtable may need.
    pub(crate) wal_bytes_max: u64,
    /// The target size of a table.
    pub(crate) table_bytes: u64,
    pub(crate) helpers: Helpers,
}

impl FlushParts {
    /// The same for flushes on one thread.
    pub(crate) fn without_helpers(&self) -> Self {
        Self {
            catalog: Arc::clone(&self.catalog),
            wal: Arc::clone(&self.wal),
            clock: Arc::clone(&self.clock),
            compaction: self.compaction.clone(),
            helpers: Helpers::default(),
            ..*self
        }
    }
}

/// Flushes and installs, and frees memtables and replaced pages.
pub(crate) struct FlushJob {
    role: Role,
    parts: FlushParts,
    control: Arc<FlushControl>,
    work: Work,
    /// Held for a flush, and dropped after it.
    update_lock: Option<UpdateGuard>,
    /// The pause after the next failure.
    back_off: Duration,
    /// The log has failed, so no flush can commit any more.
    log_failed: bool,
    /// A flush has failed in this step.
    has_failed: bool,
    /// Shared by both jobs.
    schedule: Arc<Mutex<Schedule>>,
}

enum Work {
    None,
    Flush(Box<Flush>),
    Install(Box<Install>),
    BackOff(Monotonic),
}

impl Job for FlushJob {
    fn step(&mut self) -> Step {
        if self.control.is_closed() {
            return Step::then(Next::Idle);
        }
        let mut completions = Vec::new();
        let mut next = self.advance(&mut completions);
        if !matches!(self.work, Work::Flush(_)) && self.update_lock.take().is_some() {
            self.control.set_flushing(self.role, false);
        }
        let has_freed = self.control.reclaimer().free_one();
        if self.parts.catalog.cache().remove_retired() || has_freed {
            next = Next::Again;
        }
        // One job must not miss waiters that the other has taken and is about to put back.
        let schedule = Arc::clone(&self.schedule);
        let _waking = lock(&schedule);
        // After the work and the freeing, so that this step wakes the waiters that it has served.
        let waiting = self.control.notices().waiters.take();
        if next == Next::Idle && waiting.iter().any(Keyspace::has_flush_waiters) {
            next = self.poll_log();
        }
        self.wake(&waiting, &mut completions);
        Step { next, completions }
    }
}

impl FlushJob {
    /// The main job and the second one.
    pub(crate) fn pair(parts: FlushParts, control: &Arc<FlushControl>) -> [Self; 2] {
        let (schedule, second) = (Arc::default(), parts.without_helpers());
        [(Role::Main, parts), (Role::Second, second)].map(|(role, parts)| Self {
            role,
            parts,
            control: Arc::clone(control),
            work: Work::None,
            update_lock: None,
            back_off: BACK_OFF_MIN,
            log_failed: false,
            has_failed: false,
            schedule: Arc::clone(&schedule),
        })
    }

    /// Takes the callbacks of the waiters that can proceed, and keeps notice of the others.
    fn wake(&mut self, waiting: &[Keyspace], completions: &mut Vec<Completion>) {
        let has_failed = std::mem::take(&mut self.has_failed);
        for keyspace in waiting {
            completions.extend(keyspace.take_wakes());
            if has_failed {
                completions.extend(keyspace.take_flush_waiters());
            }
            if keyspace.has_waiters() {
                self.control.notices().waiters.add(keyspace);
            }
        }
    }

    /// The log retries a write to a full disk forever and reports nothing, so a job that waits for it
    /// has to ask.
    fn poll_log(&mut self) -> Next {
        if matches!(self.work, Work::None) {
            return Next::Idle;
        }
        if self.parts.wal.is_disk_full() {
            self.note_failure(None, StorageError::DiskFull { is_visible: false });
        }
        Next::At(self.parts.clock.monotonic() + LOG_POLL)
    }

    fn note_failure(&mut self, keyspace: Option<HandleId>, error: StorageError) {
        self.control.note_failure(keyspace, error);
        self.has_failed = true;
    }

    fn advance(&mut self, completions: &mut Vec<Completion>) -> Next {
        match std::mem::replace(&mut self.work, Work::None) {
            Work::Flush(flush) => self.flush(flush, completions),
            Work::Install(install) => self.install(install, completions),
            Work::BackOff(until) if self.parts.clock.monotonic() < until => {
                if self.begin_install() {
                    return Next::Again;
                }
                self.work = Work::BackOff(until);
                Next::At(until)
            }
            Work::BackOff(_) | Work::None => self.begin(),
        }
    }

    /// Starts the next install or flush.
    fn begin(&mut self) -> Next {
        if self.begin_install() {
            return Next::Again;
        }
        let (mut schedule, is_main) = (lock(&self.schedule), self.role == Role::Main);
        // Checked under the lock, so that the main job sees the new schedule before it sets a timer.
        if self.log_failed || !is_main && !self.control.is_flushing(Role::Main) {
            return Next::Idle;
        }
        schedule.update(&self.parts, &self.control);
        // On a nearly full disk, a flush plans with all free space.
        let may_begin =
            is_main || schedule.ready_count() > 0 && !self.parts.catalog.space().is_scarce();
        let Some((keyspace, guard)) = may_begin.then(|| schedule.next_ready()).flatten() else {
            return schedule.next_due().map_or(Next::Idle, Next::At);
        };
        drop(schedule);
        self.update_lock = Some(guard);
        self.control.set_flushing(self.role, true);
        // There is nothing to flush if the keyspace was just cleared, of which a notice follows.
        if let Some(flush) = Flush::begin(&keyspace, &self.parts, &self.control) {
            self.work = Work::Flush(Box::new(flush));
        }
        Next::Again
    }

    fn begin_install(&mut self) -> bool {
        if self.role == Role::Second {
            return false;
        }
        let Some(request) = self.control.take_install() else {
            return false;
        };
        let install = Install::begin(request, &self.parts, &self.control);
        self.work = Work::Install(Box::new(install));
        true
    }

    fn flush(&mut self, mut flush: Box<Flush>, completions: &mut Vec<Completion>) -> Next {
        let yields = self.role == Role::Main && self.control.is_install_waiting(flush.keyspace());
        if flush.is_obsolete() || yields {
            // Abandon the flush, as its output would be discarded.
            return Next::Again;
        }
        if !flush.is_written() {
            return match flush.write_some() {
                Ok(next) => {
                    flush.pace_writers(&self.parts);
                    self.work = Work::Flush(flush);
                    next
                }
                Err(error) => self.pause(flush.keyspace(), &error),
            };
        }
        if mutant!("flush_ahead_of_log") {
            return self.commit(*flush, completions);
        }
        // The edit waits for the log. Otherwise a crash could leave flushed data that is ahead of
        // the log, such as the effects of entries that the log has lost.
        match flush.log().outcome() {
            None => {
                self.work = Work::Flush(flush);
                Next::Idle
            }
            Some(Err(error)) => {
                tracing::error!(%error, "the log failed, nothing is flushed any more");
                self.log_failed = true;
                Next::Again
            }
            Some(Ok(())) if flush.has_part() => match flush.commit_part() {
                Ok(()) => {
                    self.work = Work::Flush(flush);
                    Next::Again
                }
                Err(error) => self.pause(flush.keyspace(), &error),
            },
            Some(Ok(())) => self.commit(*flush, completions),
        }
    }

    fn commit(&mut self, flush: Flush, completions: &mut Vec<Completion>) -> Next {
        let keyspace = flush.keyspace().clone();
        let (freed, begun) = flush.progress();
        match flush.commit(&self.parts) {
            Ok(Some(bytes)) => {
                tracing::info!(keyspace = keyspace.name(), bytes, "flushed");
                self.control.counters().count_flush(bytes);
                let elapsed = self
                    .parts
                    .clock
                    .monotonic()
                    .saturating_duration_since(begun);
                self.control.memtables().measured(long(freed), elapsed);
                // After the edit: until it is durable, the log has the only copy of these writes.
                keyspace.release_log();
                // That takes a sync. In a backlog it is left to the last flush, or to the end of a file.
                let is_due =
                    || keyspace.frozen_memtables() == 0 || self.parts.catalog.space().is_scarce();
                if keyspace.is_logged() && is_due() {
                    self.parts.wal.release_files();
                }
                self.free_space_within(&keyspace);
                completions.extend(keyspace.take_flush_waiters());
                completions.extend(self.control.events().notifier(|| Event::Flushed {
                    keyspace: keyspace.name().to_owned(),
                    bytes,
                }));
                self.back_off = BACK_OFF_MIN;
                self.control.set_full(false);
                self.parts.compaction.notify();
                if let Some(listener) = keyspace.listener() {
                    completions.push(Box::new(move || listener()));
                }
                Next::Again
            }
            Ok(None) => Next::Again,
            Err(error) => self.pause(&keyspace, &error),
        }
    }

    /// Asks for a rewrite of the store of `keyspace` if a full disk needs its free space.
    fn free_space_within(&self, keyspace: &Keyspace) {
        let sources = keyspace.sources();
        let store = sources.version().store();
        if store.is_some_and(|store| frees_short_disk(store, &self.parts.catalog)) {
            keyspace.want_rewrite();
        }
    }

    /// Tries again later.
    fn pause(&mut self, keyspace: &Keyspace, error: &StorageError) -> Next {
        self.control.set_full(error.is_no_space());
        tracing::warn!(%error, pause = ?self.back_off, "a flush failed and is tried again");
        self.control.counters().count_failure();
        // A full disk stops the flushes of all keyspaces.
        let affected = (!error.is_no_space()).then(|| keyspace.handle_id());
        self.note_failure(affected, error.clone());
        let until = self.parts.clock.monotonic() + self.back_off;
        self.back_off = (self.back_off * 2).min(BACK_OFF_MAX);
        self.work = Work::BackOff(until);
        Next::At(until)
    }

    fn install(&mut self, install: Box<Install>, completions: &mut Vec<Completion>) -> Next {
        let (request, result) = match install.log().outcome() {
            None => {
                self.work = Work::Install(install);
                return Next::Idle;
            }
            Some(Ok(())) => install.commit(&self.parts, completions),
            Some(Err(error)) => install.refuse(error),
        };
        match &result {
            Ok(()) => {
                tracing::info!("a shipped state is installed");
                // The memtables that these waiters wanted flushed are gone.
                completions.extend(request.keyspace().take_flush_waiters());
                self.parts.compaction.notify();
            }
            Err(error) => tracing::error!(%error, "cannot install a shipped state"),
        }
        completions.push(Box::new(move || request.answer(result)));
        Next::Again
    }
}
