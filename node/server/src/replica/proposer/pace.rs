//! Turns the delays that the engine asks for into the time at which the leader proposes again.
//!
//! The delays of entries in flight add up. The time since the previous delay counts towards the
//! next one, so writers below the engine's rate never wait.

use std::time::Duration;

use kelp_raft::Raft;
use tokio::time::Instant;

pub(super) struct Pace {
    /// When all delays so far have elapsed, and no earlier than the last one was added.
    resume_at: Instant,
}

impl Pace {
    pub(super) fn new(now: Instant) -> Self {
        Self { resume_at: now }
    }

    pub(super) fn add(&mut self, delay: Duration, now: Instant) {
        self.resume_at = (self.resume_at + delay).clamp(now, now + Raft::WRITE_PAUSE_MAX);
    }

    pub(super) fn is_paused(&self, now: Instant) -> bool {
        now < self.resume_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds each delay at its time, and returns the end of the pause. All are milliseconds.
    fn end_of_pause(delays: &[(u64, u64)]) -> Option<u64> {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut pace = Pace::new(start);
        for (time, delay) in delays {
            pace.add(Duration::from_millis(*delay), at(*time));
        }
        (0..10_000).find(|time| !pace.is_paused(at(*time)))
    }

    #[test]
    fn the_delays_of_entries_in_flight_add_up_to_a_limit() {
        assert_eq!(end_of_pause(&[(1, 100), (2, 100), (3, 100)]), Some(300));
        assert_eq!(end_of_pause(&[(1, 500), (2, 500), (3, 500)]), Some(603));
    }

    #[test]
    fn writers_below_the_rate_never_wait() {
        assert_eq!(end_of_pause(&[(10, 9), (20, 9), (30, 9)]), Some(30));
    }

    #[test]
    fn idle_time_counts_towards_one_delay() {
        assert_eq!(end_of_pause(&[(5_000, 100), (5_001, 100)]), Some(5_100));
    }
}
