//! Timeouts for incomplete frames and for clients that do not read their replies.
//!
//! A timer runs only while the node waits for the client: not for input while reading is paused,
//! nor for empty output. Without a running timer nothing is polled, so idle connections use no CPU.

use std::time::Duration;

use kelp_seams::Monotonic;

/// A frame that has begun must be complete within this time; so must the hello.
pub(crate) const FRAME_TIME_MAX: Duration = Duration::from_secs(10);

/// A client that reads no byte of its replies for this long is disconnected.
const WRITE_STALL_MAX: Duration = Duration::from_secs(30);

/// The timeout that expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpiredTimeout {
    /// The rest of a frame, or the hello, has not come.
    Frame,
    /// The client has not read any output.
    Output,
}

/// The start times of the running timers.
#[derive(Default)]
pub(crate) struct ClientTimeouts {
    frame_since: Option<Monotonic>,
    unsent_since: Option<Monotonic>,
}

impl ClientTimeouts {
    /// Resets the frame timer.
    pub(crate) fn frame_came(&mut self) {
        self.frame_since = None;
    }

    /// Resets the output timer.
    pub(crate) fn output_was_taken(&mut self) {
        self.unsent_since = None;
    }

    /// Starts or stops each timer.
    pub(crate) fn watch(&mut self, frame: bool, output: bool, now: impl Fn() -> Monotonic) {
        let watch = |since: &mut Option<Monotonic>, awaited: bool| {
            if !awaited {
                *since = None;
            } else if since.is_none() {
                *since = Some(now());
            }
        };
        watch(&mut self.frame_since, frame);
        watch(&mut self.unsent_since, output);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.frame_since.is_some() || self.unsent_since.is_some()
    }

    pub(crate) fn overdue(
        &self,
        now: Monotonic,
        frame_time_max: Duration,
    ) -> Option<ExpiredTimeout> {
        let over = |since: Option<Monotonic>, limit| {
            since.is_some_and(|since| now.saturating_duration_since(since) >= limit)
        };
        if over(self.unsent_since, WRITE_STALL_MAX) {
            return Some(ExpiredTimeout::Output);
        }
        over(self.frame_since, frame_time_max).then_some(ExpiredTimeout::Frame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Monotonic {
        Monotonic::from_nanos(seconds * 1_000_000_000)
    }

    fn overdue_at(timeouts: &ClientTimeouts, seconds: u64) -> Option<ExpiredTimeout> {
        timeouts.overdue(at(seconds), FRAME_TIME_MAX)
    }

    #[test]
    fn a_frame_that_stays_incomplete_is_overdue_after_ten_seconds() {
        let mut timeouts = ClientTimeouts::default();
        timeouts.watch(true, false, || at(1));
        timeouts.watch(true, false, || at(9));
        assert_eq!(overdue_at(&timeouts, 10), None);
        assert_eq!(overdue_at(&timeouts, 11), Some(ExpiredTimeout::Frame));
        timeouts.frame_came();
        timeouts.watch(true, false, || at(11));
        assert_eq!(overdue_at(&timeouts, 20), None);
    }

    #[test]
    fn the_frame_clock_stands_still_while_the_node_does_not_read() {
        let mut timeouts = ClientTimeouts::default();
        timeouts.watch(true, false, || at(0));
        timeouts.watch(false, false, || at(9));
        assert_eq!(overdue_at(&timeouts, 100), None);
        timeouts.watch(true, false, || at(100));
        assert_eq!(overdue_at(&timeouts, 109), None);
        assert_eq!(overdue_at(&timeouts, 110), Some(ExpiredTimeout::Frame));
    }

    #[test]
    fn unread_output_is_overdue_after_thirty_seconds() {
        let mut timeouts = ClientTimeouts::default();
        timeouts.watch(false, true, || at(0));
        assert_eq!(overdue_at(&timeouts, 29), None);
        assert_eq!(overdue_at(&timeouts, 30), Some(ExpiredTimeout::Output));
        timeouts.output_was_taken();
        timeouts.watch(false, true, || at(30));
        assert_eq!(overdue_at(&timeouts, 59), None);
    }

    #[test]
    fn nothing_is_timed_on_an_idle_connection() {
        let mut timeouts = ClientTimeouts::default();
        assert!(!timeouts.is_running());
        timeouts.watch(true, true, || at(0));
        assert!(timeouts.is_running());
        timeouts.watch(false, false, || at(0));
        assert!(!timeouts.is_running());
    }
}
