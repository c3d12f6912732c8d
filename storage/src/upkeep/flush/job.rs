//! The flush job's state machine.

use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Clock, Completion, Job, JobHandle, Monotonic, Next, Step, mutant};

use super::install::Install;
use super::rewrite::Rewrite;
use super::run::Flush;
use super::schedule::Schedule;
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::base::event::Event;
use crate::keyspace::Keyspace;
use crate::keyspace::flush_control::FlushControl;
use crate::keyspace::notices::HandleId;
use crate::log::wal::Wal;
use crate::tables::catalog::Catalog;
use crate::upkeep::parts::Helpers;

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

/// Flushes and installs, and frees memtables.
pub(crate) struct FlushJob {
    parts: FlushParts,
    control: Arc<FlushControl>,
    work: Work,
    /// It runs beside the work for other keyspaces.
    rewrite: Option<Box<Rewrite>>,
    /// The pause after the next failure.
    back_off: Duration,
    /// The log has failed, so no flush can commit any more.
    log_failed: bool,
    /// A flush has failed in this step.
    has_failed: bool,
    /// Whether a rewrite has just ended. A flush comes before the next one.
    has_rewritten: bool,
    schedule: Schedule,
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
        if let Some(rewrite) = self.rewrite.take() {
            self.rewrite = rewrite.step(&self.parts.catalog, &mut completions);
            self.has_rewritten = self.rewrite.is_none();
            next = Next::Again;
        }
        if self.control.reclaimer().free_one() {
            next = Next::Again;
        }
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
    pub(crate) fn new(parts: FlushParts, control: Arc<FlushControl>) -> Self {
        Self {
            parts,
            control,
            work: Work::None,
            rewrite: None,
            back_off: BACK_OFF_MIN,
            log_failed: false,
            has_failed: false,
            has_rewritten: false,
            schedule: Schedule::default(),
        }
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
            Work::BackOff(_) | Work::None => self.begin(completions),
        }
    }

    /// Starts the next install, rewrite or flush.
    fn begin(&mut self, completions: &mut Vec<Completion>) -> Next {
        if self.begin_install() {
            return Next::Again;
        }
        // After a failure of the log, a rewrite only gives the error to its callers.
        let has_turn = !std::mem::take(&mut self.has_rewritten) || self.log_failed;
        if has_turn && self.begin_rewrite(completions) {
            return Next::Again;
        }
        if self.log_failed {
            return Next::Idle;
        }
        self.schedule.update(&self.parts, &self.control);
        let rewritten = self.rewrite.as_ref().map(|own| own.keyspace().handle_id());
        let Some(keyspace) = self.schedule.next_ready(rewritten) else {
            if self.begin_rewrite(completions) {
                return Next::Again;
            }
            return self.schedule.next_due().map_or(Next::Idle, Next::At);
        };
        // There is nothing to flush if the keyspace was just cleared, of which a notice follows.
        if let Some(flush) = Flush::begin(&keyspace, &self.parts, &self.control) {
            self.work = Work::Flush(Box::new(flush));
        }
        Next::Again
    }

    /// Returns whether a rewrite was asked for, even if it has nothing to do.
    fn begin_rewrite(&mut self, completions: &mut Vec<Completion>) -> bool {
        if self.rewrite.is_some() {
            return false;
        }
        let Some(keyspace) = self.control.notices().rewrites.pop() else {
            return false;
        };
        self.rewrite = Rewrite::begin(keyspace, &self.parts.catalog, completions);
        self.has_rewritten = true;
        true
    }

    fn begin_install(&mut self) -> bool {
        let Some(request) = self.control.take_install() else {
            return false;
        };
        let install = Install::begin(request, &self.parts, &self.control);
        self.work = Work::Install(Box::new(install));
        true
    }

    fn flush(&mut self, mut flush: Box<Flush>, completions: &mut Vec<Completion>) -> Next {
        if flush.is_obsolete() || self.control.is_install_waiting(flush.keyspace()) {
            // Abandon the flush, as its output would be discarded.
            return Next::Again;
        }
        if !flush.is_written() {
            return match flush.write_some() {
                Ok(next) => {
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
                if keyspace.is_logged() {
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
        if store.is_some_and(|store| Rewrite::frees_short_disk(store, &self.parts.catalog)) {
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
