//! A timeout for connections on which nothing arrives.
//!
//! Silence is counted in ticks, not clock time. A process that was paused sees one late tick, reads
//! the data that arrived meanwhile, and does not time out its peers.

use std::time::Duration;

/// Counts the ticks since the last activity.
#[derive(Debug)]
pub(super) struct SilenceTimeout {
    ticks: u32,
    ticks_max: u32,
}

impl SilenceTimeout {
    /// Lasts for `time`, which is counted in ticks of `interval`, at least two.
    pub(super) fn new(time: Duration, interval: Duration) -> Self {
        let ticks = time.as_nanos() / interval.as_nanos().max(1);
        Self {
            ticks: 0,
            ticks_max: u32::try_from(ticks).unwrap_or(u32::MAX).max(2),
        }
    }

    /// Restarts the timeout.
    pub(super) fn renew(&mut self) {
        self.ticks = 0;
    }

    /// Counts one interval. Returns whether the timeout has expired.
    pub(super) fn tick(&mut self) -> bool {
        self.ticks = self.ticks.saturating_add(1);
        self.ticks > self.ticks_max
    }
}
