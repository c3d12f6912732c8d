//! The job: one compaction at a time over all keyspaces, the most urgent first.
//!
//! A deep merge takes many seconds. If L0 fills up meanwhile, the merge is suspended for one L0
//! compaction, provided that the two share no level. Such interruptions get a fixed share of the work.

use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Clock, Completion, Job, Monotonic, Next, Step};

use super::candidates::{Candidates, Picked};
use super::full::FullCompactions;
use super::pick::{Compaction, pick_from_l0};
use super::retry::Retry;
use super::run::Failure;
use super::shape::shape;
use super::split::{RunPart, SplitRun, part_count};
use super::{CompactionCounters, CompactionOptions};
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::base::event::Event;
use crate::base::ids::KeyspaceId;
use crate::keyspace::pace::{L0Forecast, Throughput, time_at_rate};
use crate::keyspace::subject::Subject;
use crate::tables::catalog::{Catalog, Committed, CompactionStyle, TableChange};
use crate::tables::sstable::SstableError;
use crate::tables::table::Table;
use crate::tables::version::Version;
use crate::upkeep::parts::{Helpers, Outcome};

/// A deep merge is suspended when L0 reaches 1/N of the stall limit, where throttling begins.
const URGENT_DIVISOR: usize = 3;

/// After an interruption, deep merges read this many times its input before the next one. L0 would
/// otherwise fill the base level faster than they empty it, and each of its compactions would have to
/// rewrite more. Interruptions so add at most a quarter to the work.
const DEEP_WORK_FACTOR: u64 = 4;

/// How often tables are checked for expired values. Reclaiming space lags by up to this.
const EXPIRY_POLL: Duration = Duration::from_mins(1);

/// Takes the keyspaces that have new tables or requests since the last call.
type Subjects = Box<dyn Fn() -> Vec<Arc<dyn Subject>> + Send>;

/// Compacts the keyspaces of a database.
///
/// A keyspace with corrupt inputs is no longer compacted: intact data stays readable and damage
/// does not spread. The table reports the damage to the database, which refuses writes. After any
/// other failure, the outputs are discarded and the compaction is retried later.
///
/// Invariant: the manifest lists only durable tables, and all other outputs are discarded.
pub(crate) struct Compactor {
    catalog: Arc<Catalog>,
    subjects: Subjects,
    options: CompactionOptions,
    clock: Arc<dyn Clock>,
    counters: Arc<CompactionCounters>,
    /// How fast inputs are merged.
    speed: Throughput,
    /// The L0 drain forecast that throttles writers.
    l0_forecast: Arc<L0Forecast>,
    /// When tables last left L0, or L0 became due. `None` while it is not due.
    last_drained: Option<Monotonic>,
    candidates: Candidates,
    /// When all keyspaces with expiring values are rated again.
    expiry_poll: Monotonic,
    requested: FullCompactions,
    /// Whether the last pick was part of a requested compaction. They take turns with the others.
    is_requested: bool,
    work: Option<Work>,
    /// The compaction that was suspended for `work`.
    suspended: Option<Suspended>,
    /// What deep merges have to read before one is suspended again. It outlasts a single merge.
    owed_bytes: u64,
    /// When the rate limit allows the next step.
    resume: Option<Monotonic>,
    retry: Retry,
    /// Callbacks to run after the step, with no locks held.
    completions: Vec<Completion>,
    /// Dropped after the work, so that they have nothing left to do when they are stopped.
    helpers: Helpers,
}

/// A running compaction.
struct Work {
    subject: Arc<dyn Subject>,
    id: KeyspaceId,
    compaction: Compaction<Table>,
    run: SplitRun,
    begun: Monotonic,
}

/// A deep compaction that is suspended for an L0 compaction.
struct Suspended {
    work: Work,
    since: Monotonic,
}

impl Work {
    /// Whether this work is independent of a merge of L0 into `base` in `version`.
    fn is_independent_of(&self, version: &Version, base: usize) -> bool {
        let levels = [self.compaction.upper_level, self.compaction.output_level];
        version.id() != self.id || !levels.contains(&base)
    }

    /// Whether the keyspace was cleared, dropped or replaced since the start.
    fn is_obsolete(&self) -> bool {
        let version = self.subject.version();
        version.id() != self.id || version.is_empty()
    }
}

impl Compactor {
    pub(crate) fn new(
        catalog: Arc<Catalog>,
        subjects: Subjects,
        options: CompactionOptions,
        clock: Arc<dyn Clock>,
        counters: Arc<CompactionCounters>,
        l0_forecast: Arc<L0Forecast>,
        helpers: Helpers,
    ) -> Self {
        Self {
            catalog,
            subjects,
            options,
            expiry_poll: clock.monotonic() + EXPIRY_POLL,
            clock,
            counters,
            speed: Throughput::default(),
            l0_forecast,
            last_drained: None,
            candidates: Candidates::new(options),
            requested: FullCompactions::default(),
            is_requested: false,
            work: None,
            suspended: None,
            owed_bytes: 0,
            resume: None,
            retry: Retry::default(),
            completions: Vec::new(),
            helpers,
        }
    }

    /// Picks the most urgent compaction of all keyspaces and begins with it.
    fn begin(&mut self) -> Next {
        let space = self.catalog.space();
        space.note_merged(0);
        let options = self.options.within(space, 0);
        let now = self.clock.monotonic();
        if now >= self.expiry_poll {
            self.candidates.poll_expiry();
            self.expiry_poll = now + EXPIRY_POLL;
        }
        let due = self.candidates.pick(&options);
        self.counters.set_debt(self.candidates.debt());
        let has_turn = due.is_none() || !self.is_requested;
        let (candidates, completions) = (&self.candidates, &mut self.completions);
        let pick = || {
            self.requested
                .pick(&self.catalog, candidates, &options, completions)
        };
        let requested = has_turn.then(pick).flatten();
        self.is_requested = requested.is_some();
        self.l0_forecast.expect_in(Duration::ZERO);
        let Some((subject, version, compaction)) = requested.or(due) else {
            (self.last_drained, self.owed_bytes) = (None, 0);
            return self.wait_for_expiry();
        };
        self.last_drained.get_or_insert(now);
        self.start(&subject, &version, compaction, &options)
    }

    /// Takes the notices, and ends the work on tables that are gone, which keeps them on disk.
    fn take_notices(&mut self) {
        for subject in (self.subjects)() {
            self.requested.accept(&subject);
            self.candidates.note(subject);
        }
        self.suspended.take_if(|held| held.work.is_obsolete());
        self.work.take_if(|work| work.is_obsolete());
    }

    /// Starts a compaction. A trivial move is committed immediately.
    fn start(
        &mut self,
        subject: &Arc<dyn Subject>,
        version: &Arc<Version>,
        compaction: Compaction<Table>,
        fitted: &CompactionOptions,
    ) -> Next {
        if compaction.trivial_move {
            return self.commit(&**subject, version.id(), &compaction, Vec::new());
        }
        let (bytes, time) = (fitted.table_bytes, subject.expired_by());
        let count = part_count(
            compaction.input_bytes(),
            fitted,
            self.helpers.thread_count(),
        );
        match SplitRun::start(&self.catalog, version, &compaction, bytes, time, count) {
            Ok(run) => {
                let work = Work {
                    subject: Arc::clone(subject),
                    id: version.id(),
                    compaction,
                    run,
                    begun: self.clock.monotonic(),
                };
                self.continue_with(work)
            }
            Err(failure) => self.fail(&**subject, version.id(), &failure),
        }
    }

    /// Goes idle, or schedules the next expiry check if any value can expire.
    fn wait_for_expiry(&self) -> Next {
        if !self.candidates.has_expiring_values() {
            return Next::Idle;
        }
        self.catalog.remember_time();
        Next::At(self.expiry_poll)
    }

    /// The L0 compaction that should preempt `work`, if any.
    fn urgent(&self, work: &Work) -> Option<Picked> {
        if work.compaction.upper_level == 0 || self.owed_bytes > 0 {
            return None;
        }
        self.candidates.fullest_in_level_0().find_map(|subject| {
            let version = subject.version();
            let is_urgent = version.level(0).len() * URGENT_DIVISOR >= self.options.l0_stop;
            let is_leveled = version.options().compaction == CompactionStyle::Leveled;
            if !is_urgent || !is_leveled {
                return None;
            }
            let (space, written) = (self.catalog.space(), work.run.bytes_written());
            let options = self.options.within(space, written);
            let compaction = pick_from_l0(&shape(&version), &options)?;
            let is_independent = work.is_independent_of(&version, compaction.output_level);
            is_independent.then(|| (Arc::clone(subject), version, compaction))
        })
    }

    /// Resumes the suspended compaction.
    fn unsuspend(&mut self, suspended: Suspended) -> Next {
        let Suspended { mut work, since } = suspended;
        let pause = self.clock.monotonic().saturating_duration_since(since);
        work.begun = work.begun + pause;
        self.continue_with(work)
    }

    fn continue_with(&mut self, work: Work) -> Next {
        work.run.share_with(&self.helpers);
        self.forecast(&work);
        self.work = Some(work);
        Next::Again
    }

    fn advance_work(&mut self, work: Work) -> Next {
        let (begun, before) = (self.clock.monotonic(), work.run.bytes_read());
        let progress = work.run.step();
        let merged = work.run.bytes_read() - before;
        if work.compaction.upper_level > 0 {
            self.owed_bytes = self.owed_bytes.saturating_sub(merged);
        }
        let rate = self.options.bytes_per_second;
        // The rate limit delays the next step, even that of another compaction.
        self.resume = rate.map(|rate| begun + time_at_rate(merged, rate));
        match progress {
            Ok(outcome @ (Outcome::More | Outcome::Waiting)) => {
                if !self.has_space_for(&work) {
                    let error = StorageError::DiskFull { is_visible: false };
                    return self.retry_later(work.subject.name(), &error);
                }
                self.forecast(&work);
                self.work = Some(work);
                match outcome {
                    Outcome::Waiting => Next::Idle,
                    _ => self.resume.map_or(Next::Again, Next::At),
                }
            }
            Ok(Outcome::Done(parts)) => {
                let now = self.clock.monotonic();
                let elapsed = now.saturating_duration_since(work.begun);
                self.speed.measured(work.compaction.input_bytes(), elapsed);
                if work.compaction.upper_level == 0 {
                    let since = now.saturating_duration_since(self.last_drained.unwrap_or(now));
                    self.l0_forecast
                        .left(long(work.compaction.upper.len()), since);
                    self.last_drained = Some(now);
                }
                if let Some(resume) = self.resume {
                    // No table leaves L0 during the pause.
                    let pause = resume.saturating_duration_since(now);
                    self.l0_forecast.expect_in(pause);
                }
                self.commit(&*work.subject, work.id, &work.compaction, parts)
            }
            Err(failure) => self.fail(&*work.subject, work.id, &failure),
        }
    }

    /// Whether the merge leaves enough disk space for writing deletes.
    fn has_space_for(&self, work: &Work) -> bool {
        let suspended = self.suspended.as_ref();
        let suspended = suspended.map_or(0, |suspended| suspended.work.run.bytes_written());
        let written = work.run.bytes_written().saturating_add(suspended);
        let space = self.catalog.space();
        space.note_merged(written);
        written <= space.merge_bytes_max(written)
    }

    /// Updates the forecast of when tables next leave L0.
    fn forecast(&mut self, work: &Work) {
        let (now, input_bytes) = (self.clock.monotonic(), work.compaction.input_bytes());
        let mut left = work.run.remaining_bytes(input_bytes);
        let (done, elapsed) = (
            input_bytes - left,
            now.saturating_duration_since(work.begun),
        );
        if work.compaction.upper_level > 0 {
            let due = self.candidates.fullest_in_level_0().filter_map(|subject| {
                let version = subject.version();
                let shape = shape(&version);
                let then = shape.due_in_l0(&self.options)?;
                // L0 must wait for this work, or until the work can be suspended.
                let base = shape.targets(&self.options).base;
                let before = if work.is_independent_of(&version, base) {
                    self.owed_bytes.min(self.candidates.debt())
                } else {
                    left
                };
                Some(before.saturating_add(then))
            });
            if let Some(then) = due.max() {
                left = then;
                self.last_drained.get_or_insert(now);
            } else {
                left = 0;
                self.last_drained = None;
            }
        }
        self.l0_forecast
            .expect_in(self.speed.time_after(done, elapsed, left));
    }

    /// Commits the outputs of `parts` in place of the inputs, or a trivial move, in one edit.
    fn commit(
        &mut self,
        subject: &dyn Subject,
        id: KeyspaceId,
        compaction: &Compaction<Table>,
        parts: Vec<RunPart>,
    ) -> Next {
        let tables: Vec<_> = if compaction.trivial_move {
            let moved = compaction.upper.iter();
            moved.map(|table| table.meta().clone()).collect()
        } else {
            parts.iter().flat_map(RunPart::tables).collect()
        };
        let output_level = compaction.output_level;
        let written: u64 = tables.iter().map(|table| table.bytes).sum();
        let (count, moved) = (tables.len(), compaction.trivial_move);
        let removed = compaction.inputs();
        let change = TableChange {
            to_deepest: false,
            added: tables
                .into_iter()
                .map(|table| (output_level, table))
                .collect(),
            removed: removed
                .map(|(level, table)| (level, table.meta().number))
                .collect(),
            last_sequence: None,
        };
        let publish = |version: &Arc<Version>| subject.publish(version);
        match self.catalog.commit(id, change, publish) {
            Ok(Committed::Published(_)) => {
                parts.into_iter().for_each(RunPart::keep);
                let read = compaction.input_bytes();
                if !moved {
                    self.counters.done(read, written);
                }
                self.candidates.done(subject.handle_id(), compaction);
                if self.is_requested {
                    self.requested.done(compaction);
                }
                self.retry = Retry::default();
                let (read_bytes, written_bytes) = if moved { (0, 0) } else { (read, written) };
                let notification = self.catalog.events().notifier(|| Event::Compacted {
                    keyspace: subject.name().to_owned(),
                    from_level: compaction.upper_level,
                    to_level: output_level,
                    read_bytes,
                    written_bytes,
                });
                self.completions.extend(notification);
                tracing::info!(
                    keyspace = subject.name(),
                    from_level = compaction.upper_level,
                    to_level = output_level,
                    inputs = compaction.inputs().count(),
                    outputs = count,
                    read_bytes = read,
                    written_bytes = written,
                    moved,
                    "tables compacted"
                );
                Next::Again
            }
            Ok(Committed::Declined) => Next::Again,
            Err(error) => self.retry_later(subject.name(), &error),
        }
    }

    fn fail(&mut self, subject: &dyn Subject, id: KeyspaceId, failure: &Failure) -> Next {
        match failure {
            Failure::Input(error @ (SstableError::Corruption(_) | SstableError::Newer { .. })) => {
                self.candidates
                    .halt(subject.handle_id(), id, error.clone().into());
                self.counters.failed();
                let keyspace = subject.name();
                tracing::error!(keyspace, %error, "compaction stopped: an input is corrupt");
                Next::Again
            }
            Failure::Input(error) | Failure::Output(error) => {
                self.retry_later(subject.name(), &error.clone().into())
            }
        }
    }

    /// Schedules a retry.
    fn retry_later(&mut self, keyspace: &str, error: &StorageError) -> Next {
        self.counters.failed();
        let space = self.catalog.space();
        space.note_merged(0);
        if error.is_no_space() {
            space.note_short();
            let subjects = self.candidates.subjects();
            let refused = subjects.flat_map(|subject| subject.take_refused());
            self.completions.extend(refused);
        }
        if self.is_requested {
            self.requested.failed(error);
        }
        let delay = self.retry.next_delay();
        let until = self.clock.monotonic() + delay;
        self.retry.until = Some(until);
        tracing::warn!(keyspace, %error, ?delay, "compaction failed and is tried again");
        Next::At(until)
    }
}

impl Job for Compactor {
    fn step(&mut self) -> Step {
        self.take_notices();
        let now = self.clock.monotonic();
        let waits = [self.retry.until, self.resume].into_iter().flatten();
        if let Some(until) = waits.max().filter(|until| now < *until) {
            return Step::then(Next::At(until));
        }
        self.resume = None;
        self.retry.until = None;
        let next = match (self.work.take(), self.suspended.take()) {
            (None, None) => self.begin(),
            (None, Some(suspended)) => self.unsuspend(suspended),
            (Some(work), None) => match self.urgent(&work) {
                None => self.advance_work(work),
                Some((subject, version, compaction)) => {
                    self.suspended = Some(Suspended { work, since: now });
                    self.owed_bytes = compaction.input_bytes().saturating_mul(DEEP_WORK_FACTOR);
                    let options = self.options.within(self.catalog.space(), 0);
                    self.start(&subject, &version, compaction, &options)
                }
            },
            (Some(work), suspended) => {
                self.suspended = suspended;
                self.advance_work(work)
            }
        };
        Step {
            next,
            completions: std::mem::take(&mut self.completions),
        }
    }
}
