//! The time of the simulated world, and the clocks of nodes, which may be wrong.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use kelp_seams::{Boottime, Clock, MachineBoot, Monotonic, WallMillis};
use tokio::runtime::Handle;
use tokio::time::Instant;

/// Where wall clocks start: a plausible date, far from zero.
const WALL_START_MILLIS: u64 = 1_800_000_000_000;

/// The true time, which only the driver advances. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct WorldClock {
    nanos: Arc<AtomicU64>,
}

impl WorldClock {
    /// A clock that stands at the start of the world.
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// Advances the clock by `distance`.
    pub(crate) fn advance(&self, distance: Duration) {
        let nanos = u64::try_from(distance.as_nanos()).unwrap_or(u64::MAX);
        self.nanos.fetch_add(nanos, Ordering::Relaxed);
    }

    /// Sets the intercepted OS clock to this time. No effect without interception.
    pub(super) fn set_os_clock(&self) {
        kelp_sim_shims::set_time(self.monotonic().as_nanos());
    }
}

impl Clock for WorldClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic::from_nanos(self.nanos.load(Ordering::Relaxed))
    }

    fn wall(&self) -> WallMillis {
        WallMillis::new(WALL_START_MILLIS + self.nanos.load(Ordering::Relaxed) / 1_000_000)
    }
}

/// The clock of one node process. It follows the paused clock of the machine's runtime, including
/// its drift. The wall clock can also be skewed.
#[derive(Debug)]
pub(crate) struct NodeClock {
    runtime: Handle,
    start: Instant,
    /// Wall time at `start`.
    wall_start: u64,
    skew_millis: AtomicI64,
    /// Machine uptime at `start`, in nanoseconds.
    boottime_start: u64,
    /// The boot number of the machine.
    machine_start: AtomicU64,
}

impl NodeClock {
    /// A clock for `runtime` with the correct wall time and `boottime_start` ns of uptime.
    pub(crate) fn new(runtime: Handle, world: &WorldClock, boottime_start: u64) -> Self {
        let start = {
            let _inside = runtime.enter();
            Instant::now()
        };
        Self {
            runtime,
            start,
            wall_start: world.wall().get(),
            skew_millis: AtomicI64::new(0),
            boottime_start,
            machine_start: AtomicU64::new(0),
        }
    }

    /// Converts `time` to an instant of the runtime.
    pub(crate) fn instant(&self, time: Monotonic) -> Instant {
        self.start + Duration::from_nanos(time.as_nanos())
    }

    /// Sets the offset of the wall clock, which may be negative.
    pub(crate) fn skew(&self, millis: i64) {
        self.skew_millis.store(millis, Ordering::Relaxed);
    }

    /// Sets the boot number of the machine.
    pub(crate) fn set_machine_start(&self, number: u64) {
        self.machine_start.store(number, Ordering::Relaxed);
    }

    fn elapsed(&self) -> Duration {
        let _inside = self.runtime.enter();
        Instant::now().saturating_duration_since(self.start)
    }
}

impl Clock for NodeClock {
    fn monotonic(&self) -> Monotonic {
        let nanos = self.elapsed().as_nanos();
        Monotonic::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    fn wall(&self) -> WallMillis {
        let elapsed = u64::try_from(self.elapsed().as_millis()).unwrap_or(u64::MAX);
        let skew = self.skew_millis.load(Ordering::Relaxed);
        let time = self.wall_start.saturating_add(elapsed);
        WallMillis::new(time.saturating_add_signed(skew))
    }

    fn boottime(&self) -> Boottime {
        let nanos = u64::try_from(self.elapsed().as_nanos()).unwrap_or(u64::MAX);
        Boottime::from_nanos(self.boottime_start.saturating_add(nanos))
    }

    fn machine_boot(&self) -> Option<MachineBoot> {
        let number = u128::from(self.machine_start.load(Ordering::Relaxed));
        Some(MachineBoot::new(number.to_be_bytes()))
    }
}
