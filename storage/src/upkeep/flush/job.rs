//! The flush job's state machine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Clock, Completion, Job, JobHandle, Monotonic, Next, Step, mutant};

use super::install::Install;
use super::run::{FLUSH_MEMTABLES_MAX, Flush};
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::base::event::Event;
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::flush_control::FlushControl;
use crate::keyspace::{Keyspace, Keyspaces, Sources};
use crate::log::wal::Wal;
use crate::tables::catalog::Catalog;

/// The first retry delay, long enough for a transient failure to pass.
const BACK_OFF_MIN: Duration = Duration::from_millis(100);

/// The longest pause: a disk that was full is used again within seconds of having space.
const BACK_OFF_MAX: Duration = Duration::from_secs(5);

/// A memtable that deletes much table data is flushed after 1/N of the interval, to free space.
const EARLY_DIVISOR: u32 = 10;

/// The divisor for all memtables while disk space is too short for puts.
const SHORT_DIVISOR: u32 = 60;

/// The minimum of hidden bytes for an early flush.
const EARLY_BYTES_MIN: u64 = 4 << 20;

/// The dependencies of the job.
pub(crate) struct FlushParts {
    pub(crate) keyspaces: Arc<Keyspaces>,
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
}

/// Flushes and installs, and frees memtables.
pub(crate) struct FlushJob {
    parts: FlushParts,
    control: Arc<FlushControl>,
    work: Work,
    /// The pause after the next failure.
    back_off: Duration,
    /// The log has failed, so no flush can commit any more.
    log_failed: bool,
    /// The keyspace flushed last, for round-robin.
    last: String,
    /// By keyspace, how long the active memtable has waited.
    waiting: BTreeMap<String, Waiting>,
}

/// An active memtable that is not empty.
#[derive(Clone, Copy)]
struct Waiting {
    /// Identifies the memtable.
    start: SequenceNumber,
    since: Monotonic,
    /// When to check it again or freeze it.
    due: Monotonic,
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
        if self.control.reclaimer().free_one() {
            next = Next::Again;
        }
        completions.extend(self.parts.keyspaces.take_wakes());
        Step { next, completions }
    }
}

impl FlushJob {
    pub(crate) fn new(parts: FlushParts, control: Arc<FlushControl>) -> Self {
        Self {
            parts,
            control,
            work: Work::None,
            back_off: BACK_OFF_MIN,
            log_failed: false,
            last: String::new(),
            waiting: BTreeMap::new(),
        }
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
        if self.log_failed {
            return Next::Idle;
        }
        let keyspaces = self.parts.keyspaces.all();
        for keyspace in &keyspaces {
            self.freeze_if_due(keyspace);
        }
        let turn = keyspaces.partition_point(|keyspace| keyspace.name() <= self.last.as_str());
        let (before, after) = keyspaces.split_at(turn);
        for keyspace in after.iter().chain(before) {
            if let Some(flush) = Flush::begin(keyspace, &self.parts, &self.control) {
                keyspace.name().clone_into(&mut self.last);
                self.work = Work::Flush(Box::new(flush));
                return Next::Again;
            }
        }
        let earliest = self.waiting.values().map(|waiting| waiting.due).min();
        earliest.map_or(Next::Idle, Next::At)
    }

    fn begin_install(&mut self) -> bool {
        let Some(request) = self.control.take_install() else {
            return false;
        };
        let install = Install::begin(request, &self.parts, &self.control);
        self.work = Work::Install(Box::new(install));
        true
    }

    /// Freezes the active memtable if requested or due, unless a full flush is already queued.
    fn freeze_if_due(&mut self, keyspace: &Keyspace) {
        // Read the flag before the sources, so that they include all writes it refers to.
        let wanted = keyspace.take_flush_wanted();
        let sources = keyspace.sources();
        let active = sources.active();
        if active.is_empty() {
            self.waiting.remove(keyspace.name());
            return;
        }
        let now = self.parts.clock.monotonic();
        let due = self.due(keyspace.name(), &sources, now);
        let logged = active.logged_from();
        let holds_up_log = logged.is_some_and(|from| {
            self.parts.wal.files.written().0.saturating_sub(from.0) > self.parts.wal_bytes_max
        });
        if !wanted && !holds_up_log && now < due {
            return;
        }
        if sources.frozen_count() < FLUSH_MEMTABLES_MAX {
            keyspace.freeze_active();
            self.waiting.remove(keyspace.name());
        } else if wanted {
            keyspace.want_flush();
        }
    }

    /// When to freeze the active memtable of `sources`, or check it again.
    fn due(&mut self, keyspace: &str, sources: &Sources, now: Monotonic) -> Monotonic {
        let active = sources.active();
        let known = self.waiting.get(keyspace);
        let known = known.filter(|waiting| waiting.start == active.start());
        let since = known.map_or(now, |waiting| waiting.since);
        let is_short = self.parts.catalog.space().is_short();
        let divisor = if is_short {
            SHORT_DIVISOR
        } else {
            EARLY_DIVISOR
        };
        let early = since + self.parts.interval / divisor;
        let deletes = active.tombstones() > 0 || !active.ranges().is_empty();
        let hides_much = || {
            let hidden = sources.hidden_by_active();
            is_short || (hidden.bytes >= EARLY_BYTES_MIN && hidden.is_worth_merging(0))
        };
        let due = if (deletes || is_short) && (now < early || hides_much()) {
            early
        } else {
            since + self.parts.interval
        };
        let start = active.start();
        let waiting = Waiting { start, since, due };
        self.waiting.insert(keyspace.to_owned(), waiting);
        due
    }

    fn flush(&mut self, mut flush: Box<Flush>, completions: &mut Vec<Completion>) -> Next {
        if self.control.is_install_waiting(flush.keyspace()) {
            // Abandon the flush, as the install will replace its output.
            return Next::Again;
        }
        if !flush.is_written() {
            return match flush.write_some() {
                Ok(()) => {
                    self.work = Work::Flush(flush);
                    Next::Again
                }
                Err(error) => self.pause(&error),
            };
        }
        if mutant!("flush_ahead_of_log") {
            return self.commit(*flush, completions);
        }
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
                keyspace.release_log();
                if keyspace.is_logged() {
                    self.parts.wal.release_files();
                }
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
            Err(error) => self.pause(&error),
        }
    }

    /// Tries again later.
    fn pause(&mut self, error: &StorageError) -> Next {
        self.control.set_full(error.is_no_space());
        tracing::warn!(%error, pause = ?self.back_off, "a flush failed and is tried again");
        self.control.counters().count_failure();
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
