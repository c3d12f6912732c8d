//! The timeout for a client's next reply.
//!
//! Redis clients send no deadline. After their own timeout (go-redis 3 s, redis-py 5 s) they resend
//! a command, even an executed one, so the node must reply earlier. Each reply restarts the timer,
//! so that a command does not fail because of a long pipeline before it.

use std::time::Duration;

use kelp_seams::Monotonic;

use crate::ports::redis_port::timeouts::REPLY_TIME_MAX;

pub(in crate::ports::redis_port) struct ReplyClock {
    /// The command whose reply is the next one.
    next: u64,
    since: Monotonic,
    time_max: Duration,
}

impl ReplyClock {
    pub(crate) fn new(now: Monotonic) -> Self {
        Self {
            next: 0,
            since: now,
            time_max: REPLY_TIME_MAX,
        }
    }

    /// The client begins to wait.
    pub(crate) fn begin(&mut self, now: Monotonic) {
        self.since = now;
        self.time_max = REPLY_TIME_MAX;
    }

    /// Like `begin`, and keeps an extended timeout.
    pub(crate) fn restart(&mut self, now: Monotonic) {
        self.since = now;
    }

    /// Since when the client waits.
    pub(crate) fn since(&self) -> Monotonic {
        self.since
    }

    /// Extends the timeout to at least `time`.
    pub(crate) fn allow(&mut self, time: Duration) {
        self.time_max = self.time_max.max(time);
    }

    /// Records that all commands before `next` have their replies.
    pub(crate) fn replied(&mut self, next: u64, now: Monotonic) {
        if next != self.next {
            self.next = next;
            self.since = now;
        }
    }

    /// Returns whether the timeout has expired, and then restarts it.
    pub(crate) fn is_over(&mut self, now: Monotonic) -> bool {
        let is_over = now.saturating_duration_since(self.since) >= self.time_max;
        if is_over {
            self.since = now;
        }
        is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_next_reply_restarts_the_timer() {
        let at = |millis: u64| Monotonic::from_nanos(millis * 1_000_000);
        let mut clock = ReplyClock::new(at(0));
        clock.begin(at(1_000));
        clock.replied(0, at(3_000));
        assert!(!clock.is_over(at(3_399)));
        assert!(clock.is_over(at(3_400)));
        assert!(!clock.is_over(at(3_401)), "it was said");
        clock.replied(1, at(5_000));
        assert!(!clock.is_over(at(7_399)));
        clock.allow(Duration::from_secs(10));
        assert!(!clock.is_over(at(14_999)));
        assert!(clock.is_over(at(15_000)));
    }
}
