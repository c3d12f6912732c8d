//! The progress bar of all commands: one line on standard error, on a terminal only.
//!
//! A process shows one bar at a time. Messages and log lines go through [`Messages`], which writes
//! them above the bar. A bar leaves nothing on the screen.

use std::io::{self, Write};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle, WeakProgressBar};
use rustix::process::getpgrp;
use rustix::termios::tcgetpgrp;

/// How often a spinner turns while there is no amount to show.
const TICK: Duration = Duration::from_millis(120);

/// The bar on the screen, if any.
static SHOWN: Mutex<Option<WeakProgressBar>> = Mutex::new(None);

/// A progress bar. It is hidden unless standard error is a terminal, and erased on drop.
pub struct Progress {
    bar: ProgressBar,
}

/// What a stage counts, with the total where it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    /// Only the time that passes.
    Time,
    Bytes(Option<u64>),
    /// Log entries or steps.
    Count(u64),
}

impl Progress {
    /// Shows the first stage.
    pub fn start(label: &str, measure: Measure) -> Self {
        // A background job would draw over the prompt of the user's shell.
        if tcgetpgrp(io::stderr()).is_ok_and(|foreground| foreground != getpgrp()) {
            return Self::hidden();
        }
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
        if !bar.is_hidden() {
            *SHOWN.lock().unwrap_or_else(PoisonError::into_inner) = Some(bar.downgrade());
        }
        let progress = Self { bar };
        progress.stage(label, measure, 0);
        progress
    }

    /// A bar that shows nothing, also on a terminal.
    pub fn hidden() -> Self {
        let bar = ProgressBar::hidden();
        Self { bar }
    }

    pub fn is_hidden(&self) -> bool {
        self.bar.is_hidden()
    }

    /// Shows that `done` of a stage is done. A new label starts a new stage.
    pub fn stage(&self, label: &str, measure: Measure, done: u64) {
        if self.is_hidden() {
            return;
        }
        let (template, total) = measure.template();
        let is_new = self.bar.prefix() != label;
        if is_new {
            self.bar.disable_steady_tick();
            // Unlike `set_prefix`, this does not draw the new label with the old amount.
            drop(self.bar.clone().with_prefix(label.to_owned()));
            let style = ProgressStyle::with_template(template);
            self.bar
                .set_style(style.expect("the templates are constants of this program"));
        }
        self.bar.update(|state| {
            state.set_len(total.unwrap_or_default());
            state.set_pos(done);
        });
        if is_new {
            self.bar.reset_eta();
            self.bar.force_draw();
            // A bar with an amount is not redrawn while the command waits, as it does for a pager.
            if measure == Measure::Time {
                self.bar.enable_steady_tick(TICK);
            }
        }
    }

    /// Adds to the amount that is done.
    pub fn advance(&self, amount: u64) {
        self.bar.inc(amount);
    }

    /// Sets the amount that is done, and a note behind it.
    pub fn show(&self, done: u64, note: impl FnOnce() -> String) {
        if !self.is_hidden() {
            self.bar.set_position(done);
            self.bar.set_message(note());
        }
    }

    /// Draws the last amount and erases the bar.
    pub fn finish(&self) {
        self.bar.force_draw();
        erase(&self.bar);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.finish();
    }
}

impl Measure {
    fn template(self) -> (&'static str, Option<u64>) {
        match self {
            Self::Time => ("{spinner} {prefix} {elapsed}", None),
            Self::Bytes(None) => ("{spinner} {prefix} {bytes} {bytes_per_sec} {msg}", None),
            Self::Bytes(total) => (
                "{prefix} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {msg} eta {eta}",
                total,
            ),
            Self::Count(total) => ("{prefix} {wide_bar} {human_pos}/{human_len}", Some(total)),
        }
    }
}

/// Erases the bar of a command that was cancelled while one of its threads still holds the bar.
pub fn erase_shown() {
    if let Some(bar) = shown() {
        erase(&bar);
    }
}

fn erase(bar: &ProgressBar) {
    bar.finish_and_clear();
    bar.set_draw_target(ProgressDrawTarget::hidden());
}

fn shown() -> Option<ProgressBar> {
    let shown = SHOWN.lock().unwrap_or_else(PoisonError::into_inner);
    shown.as_ref()?.upgrade()
}

/// Standard error. Each write must be whole lines, which appear above the bar.
pub struct Messages;

impl Write for Messages {
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        let write = || io::stderr().write_all(lines).map(|()| lines.len());
        match shown() {
            Some(bar) => bar.suspend(write),
            None => write(),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
