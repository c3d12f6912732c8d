//! Common deadlines for periodic tasks, so that an idle node wakes once for all of them.
//!
//! After a sleep the processor's caches are cold, and a wake-up costs far more than the work of a
//! task. Nodes whose wall clocks agree have the same ticks, so their heartbeats also arrive while
//! they are awake (docs/adr/0086). Nothing but processor time depends on that.

use std::time::Duration;

use kelp_seams::Clock;
use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep};

/// The multiples of any period since one origin.
#[derive(Debug, Clone, Copy)]
pub struct Ticks {
    start: Instant,
    /// How long before `start` the origin lies.
    offset: Duration,
}

impl Ticks {
    /// Ticks whose origin is the last full second. They do not follow a later step of the clock.
    pub fn of(clock: &dyn Clock) -> Self {
        Self {
            start: Instant::now(),
            offset: Duration::from_millis(clock.wall().get() % 1_000),
        }
    }

    /// The next multiple of `period` that is at least a quarter of it away. So a task that was late
    /// still pauses before its next turn.
    pub fn deadline(self, period: Duration) -> Instant {
        let earliest = Instant::now() + period / 4;
        let elapsed = earliest.duration_since(self.start) + self.offset;
        let past = elapsed.as_nanos() % period.as_nanos().max(1);
        earliest + period.saturating_sub(Duration::from_nanos_u128(past))
    }

    /// Yields at each multiple of `period`, and skips those that it has missed.
    pub fn interval(self, period: Duration) -> Interval {
        let mut interval = tokio::time::interval_at(self.deadline(period), period);
        interval.set_missed_tick_behavior(MissedTickBehavior::Skip);
        interval
    }

    /// Sleeps until the [`deadline`](Self::deadline).
    pub fn next(self, period: Duration) -> Sleep {
        tokio::time::sleep_until(self.deadline(period))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn tasks_of_any_period_and_start_wake_together() {
        let ticks = Ticks {
            start: Instant::now(),
            offset: Duration::from_millis(30),
        };
        for (now, expected) in [
            (0, [70, 470]),
            (40, [70, 470]),
            (60, [170, 470]),
            (470, [570, 970]),
        ] {
            tokio::time::sleep_until(ticks.start + Duration::from_millis(now)).await;
            let deadlines = [100, 500].map(|period| ticks.deadline(Duration::from_millis(period)));
            assert_eq!(deadlines.map(|at| (at - ticks.start).as_millis()), expected);
        }
    }
}
