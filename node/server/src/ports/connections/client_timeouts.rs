//! Timeouts for handshakes, incomplete frames, and clients that do not read their replies.
//!
//! A timer runs only while the node waits for the client: not for input while reading is paused,
//! nor for empty output, nor while the node itself is paused. Without a running timer nothing is
//! polled, so idle connections use no CPU.

use std::pin::pin;
use std::time::Duration;

use kelp_seams::Monotonic;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

/// A frame that has begun must be complete within this time; so must the hello.
pub(crate) const FRAME_TIME_MAX: Duration = Duration::from_secs(10);

/// A client that reads no byte of its replies for this long is disconnected.
const WRITE_STALL_MAX: Duration = Duration::from_secs(30);

/// The most time that one check counts. Checks are due more often, so a longer gap means that the
/// node did not run, and could neither read nor write.
pub(super) const CHECK_GAP_MAX: Duration = Duration::from_secs(1);

/// Like [`timeout`], but a pause of the node counts as at most [`CHECK_GAP_MAX`].
pub(crate) async fn client_timeout<T>(
    time_max: Option<Duration>,
    waiting: impl Future<Output = T>,
) -> Result<T, Elapsed> {
    let mut waiting = pin!(waiting);
    let Some(mut left) = time_max else {
        return Ok(waiting.await);
    };
    loop {
        let step = left.min(CHECK_GAP_MAX);
        left = left.saturating_sub(step);
        let result = timeout(step, &mut waiting).await;
        if result.is_ok() || left.is_zero() {
            return result;
        }
    }
}

/// The timeout that expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpiredTimeout {
    /// The rest of a frame, or the hello, has not come.
    Frame,
    /// The client has not read any output.
    Output,
}

/// How long the node has waited for the client.
struct Timer {
    waited: Duration,
    checked_at: Monotonic,
}

impl Timer {
    /// Adds the time since the last check, and returns the total.
    fn advance(&mut self, now: Monotonic) -> Duration {
        let gap = now.saturating_duration_since(self.checked_at);
        self.waited += gap.min(CHECK_GAP_MAX);
        self.checked_at = now;
        self.waited
    }
}

/// The running timers.
#[derive(Default)]
pub(crate) struct ClientTimeouts {
    frame: Option<Timer>,
    output: Option<Timer>,
}

impl ClientTimeouts {
    /// Resets the frame timer.
    pub(crate) fn frame_came(&mut self) {
        self.frame = None;
    }

    /// Resets the output timer.
    pub(crate) fn output_was_taken(&mut self) {
        self.output = None;
    }

    /// Starts or stops each timer.
    pub(crate) fn watch(&mut self, frame: bool, output: bool, now: impl Fn() -> Monotonic) {
        let watch = |timer: &mut Option<Timer>, awaited: bool| {
            if !awaited {
                *timer = None;
            } else if timer.is_none() {
                *timer = Some(Timer {
                    waited: Duration::ZERO,
                    checked_at: now(),
                });
            }
        };
        watch(&mut self.frame, frame);
        watch(&mut self.output, output);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.frame.is_some() || self.output.is_some()
    }

    /// Advances the timers, and returns the one that has expired.
    pub(crate) fn check(
        &mut self,
        now: Monotonic,
        frame_time_max: Duration,
    ) -> Option<ExpiredTimeout> {
        let over = |timer: &mut Option<Timer>, limit| {
            timer
                .as_mut()
                .is_some_and(|timer| timer.advance(now) >= limit)
        };
        if over(&mut self.output, WRITE_STALL_MAX) {
            return Some(ExpiredTimeout::Output);
        }
        over(&mut self.frame, frame_time_max).then_some(ExpiredTimeout::Frame)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::ops::RangeInclusive;

    use tokio::time::{Instant, advance};

    use super::*;

    fn at(seconds: u64) -> Monotonic {
        Monotonic::from_nanos(seconds * 1_000_000_000)
    }

    /// Checks at each of these seconds, and returns the first expiry with its second.
    fn first_expiry(
        timeouts: &mut ClientTimeouts,
        mut seconds: RangeInclusive<u64>,
    ) -> Option<(u64, ExpiredTimeout)> {
        seconds.find_map(|second| Some((second, timeouts.check(at(second), FRAME_TIME_MAX)?)))
    }

    #[test]
    fn a_frame_that_stays_incomplete_is_overdue_after_ten_seconds() {
        let mut timeouts = ClientTimeouts::default();
        timeouts.watch(true, false, || at(1));
        assert_eq!(first_expiry(&mut timeouts, 1..=9), None);
        timeouts.watch(true, false, || at(9));
        let expiry = first_expiry(&mut timeouts, 10..=11);
        assert_eq!(expiry, Some((11, ExpiredTimeout::Frame)));
        timeouts.frame_came();
        timeouts.watch(true, false, || at(11));
        assert_eq!(first_expiry(&mut timeouts, 11..=20), None);
    }

    #[test]
    fn the_frame_clock_stands_still_while_the_node_does_not_read() {
        let mut timeouts = ClientTimeouts::default();
        timeouts.watch(true, false, || at(0));
        assert_eq!(first_expiry(&mut timeouts, 0..=9), None);
        timeouts.watch(false, false, || at(9));
        assert_eq!(first_expiry(&mut timeouts, 9..=100), None);
        timeouts.watch(true, false, || at(100));
        let expiry = first_expiry(&mut timeouts, 100..=110);
        assert_eq!(expiry, Some((110, ExpiredTimeout::Frame)));
    }

    #[test]
    fn a_pause_of_the_node_counts_as_one_second() {
        for (expired, second) in [(ExpiredTimeout::Frame, 106), (ExpiredTimeout::Output, 126)] {
            let mut timeouts = ClientTimeouts::default();
            let is_frame = expired == ExpiredTimeout::Frame;
            timeouts.watch(is_frame, !is_frame, || at(0));
            assert_eq!(first_expiry(&mut timeouts, 0..=3), None);
            let expiry = first_expiry(&mut timeouts, 100..=200);
            assert_eq!(expiry, Some((second, expired)));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_handshake_keeps_its_time_across_a_pause_of_the_node() {
        for (pause, expiry) in [(0, 5), (100, 104)] {
            let start = Instant::now();
            let silent = client_timeout(Some(Duration::from_secs(5)), pending::<()>());
            let (result, ()) = tokio::join!(biased; silent, advance(Duration::from_secs(pause)));
            assert!(result.is_err());
            assert_eq!(start.elapsed().as_secs(), expiry);
        }
    }

    #[test]
    fn unread_output_is_overdue_after_thirty_seconds() {
        let mut timeouts = ClientTimeouts::default();
        timeouts.watch(false, true, || at(0));
        let expiry = first_expiry(&mut timeouts, 0..=30);
        assert_eq!(expiry, Some((30, ExpiredTimeout::Output)));
        timeouts.output_was_taken();
        timeouts.watch(false, true, || at(30));
        assert_eq!(first_expiry(&mut timeouts, 30..=59), None);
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
