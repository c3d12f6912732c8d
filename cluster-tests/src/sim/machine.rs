//! A simulated machine for one process run: a runtime whose clock only the driver advances.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::time::Instant;

use kelp_seams::Clock;

use super::clock::{NodeClock, WorldClock};

/// Drift is in parts per million.
const MILLION: u128 = 1_000_000;

/// A machine that runs. Dropping it kills its process: all of its tasks go at once.
pub(crate) struct Machine {
    runtime: Runtime,
    clock: Arc<NodeClock>,
    start: Instant,
    /// How far its clock is, in millionths of nanoseconds so that a drift is not rounded away.
    local: u128,
    /// The rate by which its clocks run fast.
    drift_ppm: i32,
}

impl Machine {
    /// Starts a machine.
    ///
    /// # Panics
    /// When the runtime cannot be created.
    pub(crate) fn new(world: &WorldClock, drift_ppm: i32) -> Self {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime without input and output needs memory only");
        let boottime = drifted(u128::from(world.monotonic().as_nanos()), drift_ppm) / MILLION;
        let boottime = u64::try_from(boottime).unwrap_or(u64::MAX);
        let clock = NodeClock::new(runtime.handle().clone(), world, boottime);
        let start = {
            let _inside = runtime.enter();
            Instant::now()
        };
        Self {
            runtime,
            clock: Arc::new(clock),
            start,
            local: 0,
            drift_ppm,
        }
    }

    /// The machine's clock.
    pub(crate) fn clock(&self) -> &Arc<NodeClock> {
        &self.clock
    }

    /// Where its tasks run.
    pub(crate) fn handle(&self) -> &Handle {
        self.runtime.handle()
    }

    /// Starts a task on it.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task);
    }

    /// Runs the closure in the machine's runtime context, so that it sees the machine's time.
    pub(crate) fn inside<T>(&self, observe: impl FnOnce() -> T) -> T {
        let _inside = self.runtime.enter();
        observe()
    }

    /// Runs the machine while `distance` of true time passes: each of its timers at its own time.
    pub(crate) fn advance(&mut self, distance: Duration) {
        let until = self.pass(distance);
        self.runtime.block_on(async move {
            tokio::time::sleep_until(until).await;
            // Run the other tasks that are due at the same instant.
            tokio::task::yield_now().await;
        });
    }

    /// Jumps ahead by `distance`, as after a freeze. Timers in that period fire late.
    pub(crate) fn leap(&mut self, distance: Duration) {
        let until = self.pass(distance);
        self.runtime.block_on(async move {
            let gap = until.saturating_duration_since(Instant::now());
            tokio::time::advance(gap).await;
        });
    }

    fn pass(&mut self, distance: Duration) -> Instant {
        self.local += drifted(distance.as_nanos(), self.drift_ppm);
        let nanos = u64::try_from(self.local / MILLION).unwrap_or(u64::MAX);
        self.start + Duration::from_nanos(nanos)
    }
}

/// Applies drift to `nanos`. The result is in millionths of a nanosecond.
fn drifted(nanos: u128, drift_ppm: i32) -> u128 {
    nanos * u128::try_from(1_000_000 + i64::from(drift_ppm)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_fire_in_order_and_late_ones_after_a_freeze() {
        let world = WorldClock::new();
        let mut machine = Machine::new(&world, 0);
        let (seen, fired) = std::sync::mpsc::channel();
        for delay in [3, 1, 2] {
            let (seen, clock) = (seen.clone(), Arc::clone(machine.clock()));
            machine.spawn(async move {
                tokio::time::sleep(Duration::from_millis(delay)).await;
                let now = clock.monotonic().as_nanos() / 1_000_000;
                seen.send((delay, now)).expect("the test listens");
            });
        }
        machine.advance(Duration::from_millis(2));
        machine.leap(Duration::from_millis(100));
        machine.advance(Duration::from_millis(1));
        let fired: Vec<(u64, u64)> = fired.try_iter().collect();
        assert_eq!(fired, [(1, 1), (2, 2), (3, 102)]);
    }

    #[test]
    fn a_clock_that_drifts_shows_more_time_than_passed() {
        let world = WorldClock::new();
        let mut machine = Machine::new(&world, 10_000);
        for _ in 0..1_000 {
            machine.advance(Duration::from_millis(1));
        }
        assert_eq!(machine.clock().monotonic().as_nanos(), 1_010_000_000);
    }
}
