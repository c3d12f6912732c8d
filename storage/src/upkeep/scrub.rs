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
use crate::base::damage::{ReadError, Suspect};
use crate::disk::check::Check;
use crate::disk::quarantine::DamageWatch;

/// Bytes read per step: a few milliseconds of disk time.
pub(crate) const STEP_BYTES: usize = 1 << 20;

/// The delay of the first pass, so that it does not compete with startup reads.
const FIRST_DELAY: Duration = Duration::from_mins(1);

/// Pause before a file that is being changed just now is tried again.
const BUSY_PAUSE: Duration = Duration::from_millis(10);

/// The scrub schedule and rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScrubOptions {
    /// From the beginning of a pass to that of the next one.
    interval: Duration,
    bytes_per_second: u64,
}

impl ScrubOptions {
    /// Returns `None` if scrubbing is disabled. A rate of 0 counts as 1.
    pub(crate) fn new(interval: Option<Duration>, bytes_per_second: u64) -> Option<Self> {
        interval.map(|interval| Self {
            interval,
            bytes_per_second: bytes_per_second.max(1),
        })
    }

    /// How long `bytes` take at the allowed rate.
    fn time_of(&self, bytes: usize) -> Duration {
        let nanos = u128::try_from(bytes).unwrap_or(u128::MAX) * 1_000_000_000;
        let nanos = nanos / u128::from(self.bytes_per_second);
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }
}

/// The dependencies of the job.
pub(crate) struct ScrubParts {
    pub(crate) options: ScrubOptions,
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
}

impl ScrubJob {
    pub(crate) fn new(parts: ScrubParts) -> Self {
        let delay = FIRST_DELAY.min(parts.options.interval);
        let due = parts.clock.monotonic() + delay;
        Self {
            parts,
            began: None,
            due,
            check: None,
            again: false,
        }
    }

    /// Runs one step and returns the delay until the next.
    fn work(&mut self, now: Monotonic) -> Duration {
        let Some(mut check) = self.check.take() else {
            return self.begin_file(now);
        };
        match check.step(STEP_BYTES) {
            Ok(progress) => {
                self.parts.counters.read(progress.bytes);
                if progress.is_done {
                    self.again = false;
                    self.parts.counters.file_done();
                } else {
                    self.check = Some(check);
                }
                self.parts.options.time_of(progress.bytes)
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
            self.again = false;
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
                self.parts.counters.pass_done(now);
                let elapsed = now.saturating_duration_since(began);
                tracing::info!(?elapsed, "all files were scrubbed");
                self.parts.options.interval.saturating_sub(elapsed)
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
