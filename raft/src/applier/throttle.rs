//! The pause that the leader owes for the rows that its entries have written.
//!
//! Clients can write faster than the rows are compacted. Without pauses the engine then stalls all
//! writes for longer than clients wait.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Timers are no finer than this.
const PAUSE_NANOS_MIN: u64 = 1_000_000;
/// A quarter of the time in which Redis clients get their reply. With entries of 1 MiB, the write
/// rate can thus fall to about 2 MB/s without a stall.
pub(crate) const PAUSE_NANOS_MAX: u64 = 600_000_000;

#[derive(Default)]
pub(crate) struct Throttle {
    nanos: AtomicU64,
}

impl Throttle {
    /// A zero delay means that the engine has caught up, and clears the sum.
    pub(super) fn add(&self, delay: Duration) {
        if delay.is_zero() {
            self.nanos.store(0, Ordering::Relaxed);
        } else {
            let nanos = u64::try_from(delay.as_nanos()).unwrap_or(u64::MAX);
            self.nanos
                .fetch_add(nanos.min(PAUSE_NANOS_MAX), Ordering::Relaxed);
        }
    }

    pub(crate) fn take(&self) -> Option<Duration> {
        (self.nanos.load(Ordering::Relaxed) >= PAUSE_NANOS_MIN).then(|| {
            Duration::from_nanos(self.nanos.swap(0, Ordering::Relaxed).min(PAUSE_NANOS_MAX))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_add_up_to_a_bounded_pause_until_the_engine_has_caught_up() {
        let throttle = Throttle::default();
        let pauses = [&[600][..], &[600], &[900_000, 900_000], &[5_000, 0]].map(|delays| {
            for micros in delays {
                throttle.add(Duration::from_micros(*micros));
            }
            throttle.take().map(|pause| pause.as_micros())
        });
        assert_eq!(pauses, [None, Some(1_200), Some(600_000), None]);
    }
}
