//! The clock of a lease. A lock expires also while its holder's machine sleeps, but tokio's clock stops then.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kelp_seams::{Boottime, Clock, Monotonic};
use tokio::time::Instant;

/// A smaller difference between the two clocks comes from reading one after the other.
const SLEEP_MILLIS_MIN: u64 = 100;

/// Tokio's time, plus the time that the machine has slept since the lease began.
#[derive(Debug)]
pub(super) struct LeaseClock<C> {
    machine: C,
    began: (Boottime, Monotonic),
    /// It never falls, so a lease that has ended stays so.
    slept_millis: AtomicU64,
}

impl<C: Clock> LeaseClock<C> {
    pub(super) fn new(machine: C) -> Self {
        Self {
            began: (machine.boottime(), machine.monotonic()),
            machine,
            slept_millis: AtomicU64::new(0),
        }
    }

    pub(super) fn now(&self) -> Instant {
        Instant::now() + self.slept()
    }

    /// The time from now until `time` of this clock.
    pub(super) fn until(&self, time: Instant) -> Duration {
        time.saturating_duration_since(self.now())
    }

    fn slept(&self) -> Duration {
        let awake = (self.machine.monotonic()).saturating_duration_since(self.began.1);
        let passed = (self.machine.boottime()).saturating_duration_since(self.began.0);
        let millis = u64::try_from(passed.saturating_sub(awake).as_millis()).unwrap_or(u64::MAX);
        if millis >= SLEEP_MILLIS_MIN {
            self.slept_millis.fetch_max(millis, Ordering::Relaxed);
        }
        Duration::from_millis(self.slept_millis.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use kelp_seams::ManualClock;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_sleep_of_the_machine_counts_and_its_running_time_does_not_count_twice() {
        let (clock, second) = (LeaseClock::new(ManualClock::new()), Duration::from_secs(1));
        let end = clock.now() + 10 * second;
        clock.machine.advance(second);
        tokio::time::advance(second).await;
        assert_eq!(clock.until(end), 9 * second);
        clock.machine.suspend(4 * second);
        assert_eq!(clock.until(end), 5 * second);
        clock.machine.suspend(60 * second);
        assert!(clock.now() > end);
    }
}
