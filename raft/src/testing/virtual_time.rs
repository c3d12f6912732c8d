//! Clocks that follow tokio's paused clock.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use kelp_seams::{Clock, MachineBoot, Monotonic, WallMillis};
use tokio::time::Instant;

/// Where wall clocks start: a plausible date, far from zero.
const WALL_START_MILLIS: u64 = 1_800_000_000_000;

/// The timeout for conditions, in virtual time: enough for many failovers.
const TIMEOUT: Duration = Duration::from_mins(1);

/// A clock in virtual time with a wall clock that may be wrong.
pub(crate) struct VirtualClock {
    start: Instant,
    skew_millis: AtomicI64,
    boot: MachineBoot,
}

impl VirtualClock {
    /// A clock that agrees with all others made from the same `start`.
    pub(crate) fn new(start: Instant, boot: MachineBoot) -> Self {
        Self {
            start,
            skew_millis: AtomicI64::new(0),
            boot,
        }
    }

    /// Sets the wall clock's offset from the true time.
    pub(crate) fn skew(&self, millis: i64) {
        self.skew_millis.store(millis, Ordering::Relaxed);
    }
}

impl Clock for VirtualClock {
    fn monotonic(&self) -> Monotonic {
        let nanos = Instant::now().duration_since(self.start).as_nanos();
        Monotonic::from_nanos(u64::try_from(nanos).unwrap())
    }

    fn machine_boot(&self) -> Option<MachineBoot> {
        Some(self.boot)
    }

    fn wall(&self) -> WallMillis {
        let elapsed = Instant::now().duration_since(self.start).as_millis();
        let truth = WALL_START_MILLIS + u64::try_from(elapsed).unwrap();
        let skew = self.skew_millis.load(Ordering::Relaxed);
        WallMillis::new(truth.checked_add_signed(skew).unwrap())
    }
}

/// Advances virtual time until `condition` returns `Some`.
///
/// # Panics
///
/// After a minute of virtual time; `what` says what was waited for.
pub(crate) async fn eventually<T>(what: &str, condition: impl FnMut() -> Option<T>) -> T {
    within_timeout(condition)
        .await
        .unwrap_or_else(|| panic!("never happened: {what}"))
}

/// Like [`eventually`], for a condition without a value.
pub(crate) async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    eventually(what, || condition().then_some(())).await;
}

/// Advances virtual time until `condition` returns `Some`; `None` after a minute.
pub(crate) async fn within_timeout<T>(mut condition: impl FnMut() -> Option<T>) -> Option<T> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(value) = condition() {
            return Some(value);
        }
        if Instant::now() >= deadline {
            return None;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
