//! Exponential backoff after failed compactions.

use std::time::Duration;

use kelp_seams::Monotonic;

/// How long to wait after the first failure in a row.
const RETRY_MIN: Duration = Duration::from_millis(100);

/// The longest delay: short enough to resume soon after a full disk has space again.
const RETRY_MAX: Duration = Duration::from_secs(10);

/// When to try again after failures.
#[derive(Default)]
pub(super) struct Retry {
    pub(super) until: Option<Monotonic>,
    delay: Option<Duration>,
}

impl Retry {
    /// The pause after one more failure.
    pub(super) fn next_delay(&mut self) -> Duration {
        let next = self.delay.map_or(RETRY_MIN, |delay| delay * 2);
        let delay = next.min(RETRY_MAX);
        self.delay = Some(delay);
        delay
    }
}
