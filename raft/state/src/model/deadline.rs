//! Key deadlines, on two time scales.
//!
//! A TTL uses the replicated clock, which measures elapsed time regardless of wall clocks. A date
//! is Unix time according to a majority of wall clocks, and follows their corrections.

use std::time::Duration;

use super::ids::StampMillis;

/// The time at which a key expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Deadline {
    /// A time on the replicated clock.
    Clock(StampMillis),
    /// Milliseconds since the Unix epoch, according to a majority of wall clocks.
    Date(u64),
}

impl Deadline {
    /// Before all deadlines, on each time scale.
    pub const FIRST: [Self; 2] = [Self::Clock(StampMillis::new(0)), Self::Date(0)];

    /// The time in milliseconds on its own scale.
    pub const fn millis(self) -> u64 {
        match self {
            Self::Clock(clock) => clock.get(),
            Self::Date(unix) => unix,
        }
    }

    /// Whether both are times on the replicated clock, or both are dates.
    pub(crate) fn has_scale_of(self, other: Self) -> bool {
        self.with_millis(0) == other.with_millis(0)
    }

    /// A deadline of `millis` on the same scale.
    #[must_use]
    pub const fn with_millis(self, millis: u64) -> Self {
        match self {
            Self::Clock(_) => Self::Clock(StampMillis::new(millis)),
            Self::Date(_) => Self::Date(millis),
        }
    }
}

/// The current time according to the log, against which [`Deadline`]s are compared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicatedTime {
    /// The replicated clock.
    pub clock: StampMillis,
    /// By how many milliseconds Unix time is ahead of it; negative when it is behind.
    pub unix_offset: i64,
}

impl ReplicatedTime {
    /// Milliseconds since the Unix epoch.
    pub const fn unix_millis(self) -> u64 {
        self.clock.get().saturating_add_signed(self.unix_offset)
    }

    /// Now, on the scale of `deadline`.
    pub(crate) const fn on_scale_of(self, deadline: Deadline) -> Deadline {
        deadline.with_millis(match deadline {
            Deadline::Clock(_) => self.clock.get(),
            Deadline::Date(_) => self.unix_millis(),
        })
    }

    /// Whether a key with this deadline has expired.
    pub fn has_reached(self, deadline: Deadline) -> bool {
        deadline <= self.on_scale_of(deadline)
    }

    /// How long it is until `deadline`; zero when that has been reached.
    pub const fn until(self, deadline: Deadline) -> Duration {
        let now = self.on_scale_of(deadline).millis();
        Duration::from_millis(deadline.millis().saturating_sub(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_follows_the_wall_clocks_and_a_ttl_does_not() {
        let living = Deadline::Clock(StampMillis::new(100));
        let date = Deadline::Date(100);
        let reached = |clock, unix_offset| {
            let clock = StampMillis::new(clock);
            let now = ReplicatedTime { clock, unix_offset };
            let reached = [living, date].map(|deadline| now.has_reached(deadline));
            let is_over = [living, date].map(|deadline| now.until(deadline).is_zero());
            assert_eq!(reached, is_over);
            reached
        };
        assert_eq!(reached(99, 0), [false, false]);
        assert_eq!(reached(100, 0), [true, true]);
        assert_eq!(reached(99, 1), [false, true]);
        assert_eq!(reached(100, -1), [true, false]);
        assert_eq!(reached(0, i64::MAX), [false, true]);
        assert_eq!(reached(u64::MAX, i64::MIN), [true, true]);
    }
}
