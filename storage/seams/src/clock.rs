//! Injectable clocks.
//!
//! [`Monotonic`] measures durations and never goes back. [`WallMillis`] is calendar time and may
//! jump. [`Boottime`] is monotonic and includes suspend. Distinct types prevent mixing them.

use std::ops::Add;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::system;

/// A point on a clock that never goes back, in nanoseconds since an arbitrary start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Monotonic(u64);

impl Monotonic {
    /// The point `nanos` nanoseconds after the clock's start.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since the clock's start.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Time from `earlier` to `self`; zero when `earlier` is in fact later.
    pub const fn saturating_duration_since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Monotonic {
    type Output = Self;

    /// Saturates at the end of the clock, 584 years away.
    fn add(self, distance: Duration) -> Self {
        Self(self.0.saturating_add(nanos(distance)))
    }
}

/// Milliseconds since the Unix epoch by the wall clock, which may jump in both directions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WallMillis(u64);

impl WallMillis {
    /// The wall time `millis` milliseconds after the Unix epoch.
    pub const fn new(millis: u64) -> Self {
        Self(millis)
    }

    /// Milliseconds since the Unix epoch.
    pub const fn get(self) -> u64 {
        self.0
    }
}

/// Nanoseconds since the machine booted. It never goes back and cannot be set. Unlike
/// [`Monotonic`], it includes time spent suspended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Boottime(u64);

impl Boottime {
    /// The point `nanos` nanoseconds after the start of the machine.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Whole milliseconds since the start of the machine.
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000_000
    }

    /// Time from `earlier` to `self`; zero when `earlier` is in fact later.
    pub const fn saturating_duration_since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// A machine's boot id. [`Boottime`] is comparable between processes with the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct MachineBoot([u8; 16]);

impl MachineBoot {
    /// Wraps a random boot id.
    pub const fn new(name: [u8; 16]) -> Self {
        Self(name)
    }

    /// The id's bytes.
    pub const fn get(self) -> [u8; 16] {
        self.0
    }

    /// Parses a Linux boot id (32 hex digits with hyphens). A time namespace shifts the boot time,
    /// so its offset from `offsets` is added to the id.
    pub(crate) fn parse(name: &str, offsets: &str) -> Option<Self> {
        let digits: String = name.trim().chars().filter(|digit| *digit != '-').collect();
        let is_name = digits.len() == 32 && digits.chars().all(|digit| digit.is_ascii_hexdigit());
        let name = u128::from_str_radix(&digits, 16).ok().filter(|_| is_name)?;
        let name = name.wrapping_add_signed(boottime_offset(offsets).unwrap_or_default());
        Some(Self(name.to_be_bytes()))
    }
}

/// Parses a time namespace's `boottime SECONDS NANOSECONDS` line into nanoseconds.
fn boottime_offset(offsets: &str) -> Option<i128> {
    let line = offsets
        .lines()
        .find_map(|line| line.strip_prefix("boottime"))?;
    let mut numbers = line.split_whitespace().map(str::parse::<i128>);
    let (seconds, nanos) = (numbers.next()?.ok()?, numbers.next()?.ok()?);
    Some(seconds * 1_000_000_000 + nanos)
}

/// The only source of time.
pub trait Clock: Send + Sync + 'static {
    /// The current time, for durations and deadlines.
    fn monotonic(&self) -> Monotonic;

    /// The current time, for timestamps that leave the process.
    fn wall(&self) -> WallMillis;

    /// The current time, for deadlines that must include suspend.
    fn boottime(&self) -> Boottime {
        Boottime(self.monotonic().as_nanos())
    }

    /// The boot that [`boottime`](Self::boottime) counts from. If unknown, readings are comparable
    /// only within one process.
    fn machine_boot(&self) -> Option<MachineBoot> {
        None
    }

    /// Blocks the thread for `pause`.
    #[expect(clippy::disallowed_methods, reason = "this is the clock seam")]
    fn sleep(&self, pause: Duration) {
        std::thread::sleep(pause);
    }
}

/// The operating system's clocks.
#[derive(Debug)]
pub struct SystemClock {
    start: Instant,
    machine_boot: OnceLock<Option<MachineBoot>>,
}

impl SystemClock {
    /// A clock whose monotonic side starts now.
    #[expect(clippy::disallowed_methods, reason = "this is the clock seam")]
    pub fn new() -> Self {
        Self {
            start: Instant::now(),
            machine_boot: OnceLock::new(),
        }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    #[expect(clippy::disallowed_methods, reason = "this is the clock seam")]
    fn monotonic(&self) -> Monotonic {
        Monotonic(nanos(self.start.elapsed()))
    }

    #[expect(clippy::disallowed_methods, reason = "this is the clock seam")]
    fn wall(&self) -> WallMillis {
        // A wall clock before 1970 reads as 1970: stamps only need to be numbers.
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        WallMillis(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }

    fn boottime(&self) -> Boottime {
        Boottime(system::boottime_nanos(self))
    }

    fn machine_boot(&self) -> Option<MachineBoot> {
        *self.machine_boot.get_or_init(system::machine_boot)
    }
}

/// A clock that is advanced manually.
#[derive(Debug, Default)]
pub struct ManualClock {
    monotonic: AtomicU64,
    wall: AtomicU64,
    /// Nanoseconds that the machine was suspended.
    suspended: AtomicU64,
}

impl ManualClock {
    /// A clock at zero.
    pub fn new() -> Self {
        Self::default()
    }

    /// Moves both clocks ahead by `distance`; the wall clock by its whole milliseconds.
    pub fn advance(&self, distance: Duration) {
        let before = self.monotonic.fetch_add(nanos(distance), Ordering::SeqCst);
        let millis = before.saturating_add(nanos(distance)) / 1_000_000 - before / 1_000_000;
        self.wall.fetch_add(millis, Ordering::SeqCst);
    }

    /// Lets `distance` pass while the machine is suspended: the monotonic clock stays.
    pub fn suspend(&self, distance: Duration) {
        self.suspended.fetch_add(nanos(distance), Ordering::SeqCst);
        self.wall
            .fetch_add(nanos(distance) / 1_000_000, Ordering::SeqCst);
    }

    /// Sets the wall clock, also backwards; the monotonic clock stays.
    pub fn set_wall(&self, wall: WallMillis) {
        self.wall.store(wall.get(), Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn monotonic(&self) -> Monotonic {
        Monotonic(self.monotonic.load(Ordering::SeqCst))
    }

    /// Advances the clock instead of blocking.
    fn sleep(&self, pause: Duration) {
        self.advance(pause);
    }

    fn wall(&self) -> WallMillis {
        WallMillis(self.wall.load(Ordering::SeqCst))
    }

    fn boottime(&self) -> Boottime {
        let awake = self.monotonic.load(Ordering::SeqCst);
        Boottime(awake.saturating_add(self.suspended.load(Ordering::SeqCst)))
    }
}

fn nanos(distance: Duration) -> u64 {
    u64::try_from(distance.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
