//! Scrub: slowly rereads all files to find latent corruption while a good copy still exists.
//!
//! A pass covers identity, hard state, manifest, closed write-ahead log files and all tables and stores, one
//! chunk per step, within the rate limit. It holds no lock while reading (except for the two pages
//! of the hard state), pins only the file it is reading, and bypasses the block cache. Files
//! created during a pass wait for the next one.
//!
//! ```text
//! wait --> next file --> piece ... piece --> next file ... --> none: the pass is done, wait
//!            ^              | does not hold       |
//!            '--- again ----' the second time: damage
//! ```
//!
//! Reads go through the page cache, so for cached files a pass verifies memory, not the disk.

mod counters;
mod files;
mod small;
mod store;
mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Clock, Job, Monotonic, Next, Step};

pub(crate) use self::counters::ScrubCounters;
use self::files::NextFile;
pub(crate) use self::files::{ScrubFiles, ScrubFilesParts};
use crate::base::codec::long;
use crate::base::damage::{ReadError, Suspect};
use crate::disk::check::{Check, Hindrance};
use crate::disk::quarantine::DamageWatch;
use crate::keyspace::pace::time_at_rate;

/// Bytes read per step: a few milliseconds of disk time.
pub(crate) const STEP_BYTES: usize = 1 << 20;

/// The delay of the first pass, so that it does not compete with startup reads.
const FIRST_DELAY: Duration = Duration::from_mins(1);

/// Pause before a file that is being changed just now is tried again.
const BUSY_PAUSE: Duration = Duration::from_millis(10);

/// The pause after a pass that has left out a part of a file.
const RETRY_PAUSE: Duration = Duration::from_hours(1);

/// The dependencies of the job.
pub(crate) struct ScrubParts {
    /// From the beginning of a pass to that of the next one.
    pub(crate) interval: Duration,
    pub(crate) bytes_per_second: u64,
    pub(crate) files: ScrubFiles,
    pub(crate) damage: Arc<DamageWatch>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) counters: Arc<ScrubCounters>,
}

/// Runs scrub passes periodically.
pub(crate) struct ScrubJob {
    parts: ScrubParts,
    /// When the pass that runs began; none between passes.
    began: Option<Monotonic>,
    /// The earliest time for the next step.
    due: Monotonic,
    check: Option<Box<dyn Check>>,
    /// Whether the current file failed once and is being rechecked.
    again: bool,
    /// Whether this pass has left out a part of a file.
    has_gaps: bool,
}

impl ScrubJob {
    pub(crate) fn new(parts: ScrubParts) -> Self {
        let delay = FIRST_DELAY.min(parts.interval);
        let due = parts.clock.monotonic() + delay;
        Self {
            parts,
            began: None,
            due,
            check: None,
            again: false,
            has_gaps: false,
        }
    }

    /// Runs one step and returns the delay until the next.
    fn work(&mut self, now: Monotonic) -> Duration {
        let Some(mut check) = self.check.take() else {
            return self.begin_file(now);
        };
        if let Some(hindrance) = check.holds_needed_space() {
            // A file that is no longer used needs no check.
            self.has_gaps |= hindrance == Hindrance::Outdated;
            self.again = false;
            return Duration::ZERO;
        }
        match check.step(STEP_BYTES) {
            Ok(progress) => {
                self.parts.counters.read(progress.bytes);
                if progress.is_done {
                    self.again = false;
                    self.parts.counters.file_done();
                } else {
                    self.check = Some(check);
                }
                time_at_rate(long(progress.bytes), self.parts.bytes_per_second)
            }
            Err(error) => {
                self.handle_error(check, error);
                BUSY_PAUSE
            }
        }
    }

    /// Rechecks a file after one failure and reports damage after two. On an error that does not
    /// indicate damage, skips the file until the next pass.
    fn handle_error(&mut self, mut check: Box<dyn Check>, error: ReadError) {
        let Some(damage) = error.damage() else {
            let error = crate::base::error::StorageError::from(error);
            tracing::warn!(%error, "a file could not be scrubbed");
            (self.again, self.has_gaps) = (false, true);
            return;
        };
        if self.again {
            self.parts.counters.damage_found();
            self.parts.damage.report(&damage);
            return;
        }
        tracing::warn!(%damage, "a file failed its check, reading it again");
        self.parts.damage.count_reread();
        self.again = true;
        check.restart();
        self.check = Some(check);
    }

    fn begin_file(&mut self, now: Monotonic) -> Duration {
        if self.began.is_none() {
            self.began = Some(now);
            self.parts.files.begin_pass();
        }
        match self.parts.files.next() {
            NextFile::File(check) => {
                self.check = Some(check);
                Duration::ZERO
            }
            NextFile::Busy => BUSY_PAUSE,
            NextFile::End => {
                let began = self.began.take().unwrap_or(now);
                if std::mem::take(&mut self.has_gaps) {
                    tracing::warn!("not all files were scrubbed, so the pass does not count");
                    return RETRY_PAUSE.min(self.parts.interval);
                }
                self.parts.counters.pass_done(now);
                let elapsed = now.saturating_duration_since(began);
                tracing::info!(?elapsed, "all files were scrubbed");
                self.parts.interval.saturating_sub(elapsed)
            }
        }
    }
}

impl Job for ScrubJob {
    fn step(&mut self) -> Step {
        if self.parts.damage.damage().is_some() {
            // The database is already known to be damaged.
            self.check = None;
            return Step::then(Next::Idle);
        }
        let now = self.parts.clock.monotonic();
        if now < self.due {
            return Step::then(Next::At(self.due));
        }
        let pause = self.work(now);
        if pause.is_zero() {
            return Step::then(Next::Again);
        }
        self.due = now + pause;
        Step::then(Next::At(self.due))
    }
}
