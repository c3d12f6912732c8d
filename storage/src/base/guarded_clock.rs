//! The clock for TTL expiry in an embedded database.
//!
//! The wall clock may be wrong or be reset, so there are two times:
//!
//! - The read time hides expired values. It follows the wall clock, but ignores a jump of over an
//!   hour while the database is open, until the caller confirms the clock.
//! - The settled time controls permanent removal. It goes back only if the caller confirms a clock
//!   that is far behind. After a crash it may be a minute or two behind.
//!
//! The downtime is unknown, so the read time accepts the first reading that is not behind the
//! stored time, even if the clock is set late. If that reading is over an hour ahead, the settled
//! time ignores it for an hour. If the clock is set back meanwhile, the values reappear.

use std::sync::Arc;
use std::time::Duration;

use crate::base::sync::atomic::{AtomicBool, Ordering};
use crate::base::sync::{Mutex, lock};
use kelp_seams::{Boottime, Clock, WallMillis};

/// Larger than any normal clock drift or correction.
const JUMP_MILLIS_MAX: u64 = 60 * 60 * 1_000;

/// How long a first reading that is far ahead may be corrected. Clocks are set from the network within minutes after a
/// machine has started.
const TRUSTED_AFTER: Duration = Duration::from_hours(1);

/// A wall clock that guards against data loss from clock jumps.
pub(crate) struct GuardedClock {
    clock: Arc<dyn Clock>,
    last: Mutex<Reading>,
    jumped: AtomicBool,
    was_read: AtomicBool,
}

/// Invariant: `settled` is never after `time`.
#[derive(Clone, Copy)]
struct Reading {
    /// The read time.
    time: WallMillis,
    at: Boottime,
    /// Values that expired by this time may be removed.
    settled: WallMillis,
    trust: Trust,
}

/// How far the wall clock is trusted since the database was opened.
#[derive(Clone, Copy)]
enum Trust {
    /// It is behind the stored time, so it has not been set yet.
    Behind,
    /// Its first reading was far ahead, at this time. It may be corrected.
    FarAhead(Boottime),
    /// It is trusted.
    Trusted,
}

impl Reading {
    /// The first reading, given the last known `settled` time.
    fn first(wall: WallMillis, at: Boottime, settled: WallMillis) -> Self {
        let trust = if wall < settled {
            Trust::Behind
        } else if wall.get() > settled.get().saturating_add(JUMP_MILLIS_MAX) {
            Trust::FarAhead(at)
        } else {
            Trust::Trusted
        };
        let time = wall.max(settled);
        Self {
            time,
            at,
            settled: if matches!(trust, Trust::FarAhead(_)) {
                settled
            } else {
                time
            },
            trust,
        }
    }

    /// Whether a wrong first reading was corrected. `expected` is extrapolated from the last one.
    fn is_corrected(&self, wall: WallMillis, expected: u64) -> bool {
        match self.trust {
            Trust::Behind => wall.get() >= expected,
            Trust::FarAhead(_) => is_far_behind(wall, expected),
            Trust::Trusted => false,
        }
    }
}

fn is_far_behind(wall: WallMillis, expected: u64) -> bool {
    wall.get().saturating_add(JUMP_MILLIS_MAX) < expected
}

impl GuardedClock {
    /// Continues from `floor`, the stored time; `None` for a new database.
    pub(crate) fn new(clock: Arc<dyn Clock>, floor: Option<WallMillis>) -> Self {
        let (at, wall) = (clock.boottime(), clock.wall());
        Self {
            clock,
            last: Mutex::new(Reading::first(wall, at, floor.unwrap_or(wall))),
            jumped: AtomicBool::new(false),
            was_read: AtomicBool::new(false),
        }
    }

    /// The read time.
    pub(crate) fn now(&self) -> WallMillis {
        self.read().time
    }

    /// The time for permanent removal: no reader will ever see an earlier time.
    pub(crate) fn settled(&self) -> WallMillis {
        self.read().settled
    }

    fn read(&self) -> Reading {
        self.was_read.store(true, Ordering::Relaxed);
        let (at, wall) = (self.clock.boottime(), self.clock.wall());
        let mut last = lock(&self.last);
        let elapsed = at.saturating_duration_since(last.at).as_millis();
        let elapsed = u64::try_from(elapsed).unwrap_or(u64::MAX);
        let expected = last.time.get().saturating_add(elapsed);
        if let Trust::FarAhead(since) = last.trust
            && at.saturating_duration_since(since) >= TRUSTED_AFTER
        {
            last.trust = Trust::Trusted;
        }
        if last.is_corrected(wall, expected) {
            *last = Reading::first(wall, at, last.settled);
            self.jumped.store(false, Ordering::Relaxed);
            return *last;
        }
        let has_jumped = wall.get() > expected.saturating_add(JUMP_MILLIS_MAX);
        if has_jumped != self.jumped.swap(has_jumped, Ordering::Relaxed) && has_jumped {
            tracing::warn!(
                wall = wall.get(),
                expected,
                "the clock has jumped ahead and is ignored until it is confirmed"
            );
        }
        let time = if has_jumped || is_far_behind(wall, expected) {
            expected
        } else {
            wall.get()
        };
        if time > last.time.get() {
            last.time = WallMillis::new(time);
            last.at = at;
        }
        if !matches!(last.trust, Trust::FarAhead(_)) {
            last.settled = last.time;
        }
        *last
    }

    /// Whether the clock was read, so that its time must be persisted.
    pub(crate) fn was_read(&self) -> bool {
        self.was_read.load(Ordering::Relaxed)
    }

    /// Whether a forward jump of the wall clock is being ignored.
    pub(crate) fn has_jumped(&self) -> bool {
        self.jumped.load(Ordering::Relaxed)
    }

    /// Accepts the current wall clock. Returns whether the time has gone back, which it does only
    /// by more than an hour.
    pub(crate) fn confirm(&self) -> bool {
        let (mut last, wall) = (lock(&self.last), self.clock.wall());
        let goes_back = is_far_behind(wall, last.time.get());
        self.was_read.fetch_or(goes_back, Ordering::Relaxed);
        last.time = if goes_back { wall } else { last.time.max(wall) };
        last.at = self.clock.boottime();
        last.settled = last.time;
        last.trust = Trust::Trusted;
        self.jumped.store(false, Ordering::Relaxed);
        goes_back
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kelp_seams::ManualClock;

    use super::*;

    #[test]
    fn time_never_goes_back_and_forward_jumps_are_ignored() {
        let (clock, guarded) = opened(1_000_000, 2_000_000);
        let now = || (guarded.now().get(), guarded.has_jumped());
        assert_eq!(now(), (2_000_000, false));
        clock.set_wall(WallMillis::new(3_000_000));
        assert_eq!(now(), (3_000_000, false), "less than an hour is believed");
        clock.set_wall(WallMillis::new(2_500_000));
        assert_eq!(now(), (3_000_000, false));
        clock.set_wall(WallMillis::new(300_000_000));
        clock.advance(Duration::from_secs(2));
        assert_eq!(now(), (3_002_000, true));
        guarded.confirm();
        assert_eq!(now(), (300_002_000, false));
    }

    const HOUR: u64 = JUMP_MILLIS_MAX;

    /// A clock at `wall` in a database whose stored time is `floor`.
    fn opened(wall: u64, floor: u64) -> (Arc<ManualClock>, GuardedClock) {
        let clock = Arc::new(ManualClock::new());
        clock.set_wall(WallMillis::new(wall));
        let floor = Some(WallMillis::new(floor));
        let guarded = GuardedClock::new(Arc::clone(&clock) as Arc<dyn Clock>, floor);
        (clock, guarded)
    }

    #[test]
    fn a_first_reading_far_ahead_removes_nothing_and_can_be_taken_back() {
        let (clock, guarded) = opened(9_000 * HOUR, 10 * HOUR);
        clock.advance(Duration::from_mins(59));
        assert!(guarded.now().get() > 9_000 * HOUR);
        assert_eq!(guarded.settled().get(), 10 * HOUR);
        clock.set_wall(WallMillis::new(10 * HOUR + 5));
        let now = (guarded.now().get(), guarded.settled().get());
        assert_eq!(now, (10 * HOUR + 5, 10 * HOUR + 5));
        // The settled time never goes back.
        clock.set_wall(WallMillis::new(3 * HOUR));
        clock.advance(Duration::from_millis(7));
        assert_eq!(guarded.now().get(), 10 * HOUR + 12);
    }

    #[test]
    fn a_database_that_was_closed_for_long_removes_what_has_expired_after_an_hour() {
        let (clock, guarded) = opened(9_000 * HOUR, 10 * HOUR);
        clock.advance(Duration::from_hours(1));
        assert_eq!(guarded.settled().get(), 9_001 * HOUR);
        let (_, guarded) = opened(10 * HOUR + HOUR, 10 * HOUR);
        assert_eq!(guarded.settled().get(), 11 * HOUR, "closed for an hour");
        let (_, guarded) = opened(9_000 * HOUR, 10 * HOUR);
        guarded.confirm();
        assert_eq!(guarded.settled().get(), 9_000 * HOUR);
    }

    #[test]
    fn a_clock_that_is_set_after_the_start_is_followed() {
        let (clock, guarded) = opened(5, 9_000 * HOUR);
        clock.advance(Duration::from_mins(1));
        assert_eq!(guarded.now().get(), 9_000 * HOUR + 60_000);
        clock.set_wall(WallMillis::new(9_024 * HOUR));
        let now = || (guarded.now().get(), guarded.has_jumped());
        assert_eq!(now(), (9_024 * HOUR, false));
        assert_eq!(guarded.settled().get(), 9_000 * HOUR + 60_000);
        clock.advance(Duration::from_hours(1));
        assert_eq!(guarded.settled().get(), 9_025 * HOUR);
        // The clock is now trusted, so a further jump is ignored.
        clock.set_wall(WallMillis::new(9_999 * HOUR));
        assert_eq!(now(), (9_025 * HOUR, true));
    }

    #[test]
    fn a_machine_that_was_suspended_is_no_jump() {
        let (clock, guarded) = opened(10 * HOUR, 10 * HOUR);
        clock.suspend(Duration::from_hours(30));
        assert_eq!(guarded.now().get(), 40 * HOUR);
        assert!(!guarded.has_jumped());
    }
}
