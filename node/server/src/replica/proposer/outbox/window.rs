//! The congestion window for this node's writes.
//!
//! Sent writes wait in the leader's shared queue and cannot be withdrawn. So a node sends only what
//! the cluster commits for it in a second. The rest waits here, where it can still be refused.
//!
//! Each reply sets the window to bytes in flight x target latency / measured latency. So it doubles
//! while replies are fast and shrinks immediately when they are late. Adding [`BYTES_STEP`] on
//! every node makes the nodes' shares of the throughput converge.

use std::time::Duration;

use kelp_seams::Monotonic;

use super::OutboxLimits;

/// The initial window. A fast cluster doubles it within milliseconds; a slow one commits it before
/// clients time out.
const BYTES_START: usize = 128 << 10;

/// The additive step and minimum window. With seven nodes, a cluster that commits 100 KiB per
/// second still replies before clients time out.
const BYTES_STEP: usize = 32 << 10;

/// Fixed cost per sub-batch, so that the window also bounds their number.
const SUB_BATCH_COST: usize = 2 << 10;

/// The smallest size at which a sub-batch is closed while the window is small.
const SUB_BATCH_BYTES_MIN: usize = 16 << 10;

/// Invariant: `in_flight` is the total cost of attempts that were neither answered nor released.
/// Asserted in `assert_in_flight`.
pub(super) struct Window {
    bytes: usize,
    bytes_max: usize,
    answer_time_max: Duration,
    in_flight: usize,
    /// Counts reductions. The window shrinks only once for all attempts in flight at that time.
    round: u64,
    /// How long the next answer is likely to take.
    answer_time: Duration,
    /// None before the first tick.
    now: Option<Monotonic>,
}

/// The window's record of an attempt in flight.
#[derive(Debug)]
pub(super) struct Submission {
    cost: usize,
    /// The bytes in flight when it was sent, including its own.
    in_flight: usize,
    round: u64,
    /// The send time; `None` if it gives no valid latency sample.
    since: Option<Monotonic>,
}

impl Window {
    pub(super) fn new(limits: &OutboxLimits) -> Self {
        Self {
            bytes: BYTES_START,
            bytes_max: limits.bytes_max,
            answer_time_max: limits.answer_time_max,
            in_flight: 0,
            round: 0,
            answer_time: Duration::ZERO,
            now: None,
        }
    }

    /// Sets the time. Must be called many times per second.
    pub(super) fn tick(&mut self, now: Monotonic) {
        self.now = Some(now);
    }

    /// Whether a sub-batch may be sent now. One of any size, and empty ones, are always allowed.
    pub(super) fn admits(&self, command_bytes: usize) -> bool {
        let cost = cost_of(command_bytes);
        self.in_flight == 0 || cost == 0 || self.in_flight + cost <= self.bytes
    }

    /// Records an attempt. A resend gives no latency sample: the reply may be to the first copy.
    pub(super) fn submit(&mut self, command_bytes: usize, is_repeated: bool) -> Submission {
        let cost = cost_of(command_bytes);
        self.in_flight += cost;
        Submission {
            cost,
            in_flight: self.in_flight,
            round: self.round,
            since: self.now.filter(|_| !is_repeated && cost > 0),
        }
    }

    pub(super) fn answered(&mut self, submit: &Submission) {
        if let Some(took) = self.time_since(submit) {
            self.learn(submit, took);
        }
        self.release(submit);
    }

    /// Records an attempt that will get no reply.
    pub(super) fn lost(&mut self, submit: &Submission) {
        let waited = self.time_since(submit);
        if let Some(waited) = waited.filter(|waited| *waited > self.answer_time_max) {
            self.learn(submit, waited);
        }
        self.release(submit);
    }

    /// Releases a refused or withdrawn attempt, without a latency sample.
    pub(super) fn release(&mut self, submit: &Submission) {
        self.in_flight -= submit.cost;
    }

    /// Releases all attempts.
    pub(super) fn clear(&mut self) {
        self.in_flight = 0;
    }

    /// The expected reply time of a command sent now, if replies are slow; an earlier deadline
    /// cannot be met. `None` while nothing is in flight, so that the next command is a probe.
    pub(super) fn answer_expected_at(&self) -> Option<Monotonic> {
        let is_slow = self.in_flight > 0 && self.answer_time > self.answer_time_max / 4;
        let expected = self.answer_time * 5 / 4;
        self.now.filter(|_| is_slow).map(|now| now + expected)
    }

    /// Whether `bytes` would be answered late at the recent rate. Pessimistic for a small window.
    pub(super) fn takes_long_for(&self, bytes: usize) -> bool {
        let window_time = self.answer_time.max(self.answer_time_max / 4);
        let late = self.answer_time_max.saturating_mul(3) / 2;
        window_time.as_micros() * bytes as u128 > late.as_micros() * self.bytes as u128
    }

    /// The size at which a sub-batch is closed, so that several fit into the window.
    pub(super) fn sub_batch_bytes(&self, target: usize) -> usize {
        target.min(SUB_BATCH_BYTES_MIN.max(self.bytes / 8))
    }

    /// Asserts that it counts exactly these attempts.
    pub(super) fn assert_in_flight<'a>(&self, attempts: impl Iterator<Item = &'a Submission>) {
        let cost: usize = attempts.map(|attempt| attempt.cost).sum();
        assert_eq!(self.in_flight, cost, "the cost of the attempts in flight");
    }

    fn time_since(&self, submit: &Submission) -> Option<Duration> {
        Some(self.now?.saturating_duration_since(submit.since?))
    }

    fn learn(&mut self, submit: &Submission, took: Duration) {
        let (used, allowed) = (submit.in_flight, self.answer_time_max);
        let fitting = scaled(used, allowed, took);
        let is_late = took > allowed;
        if is_late && submit.round == self.round {
            self.round += 1;
            self.bytes = fitting;
        } else {
            // Decay towards actual use, so that an old burst's window cannot flood a slow cluster.
            let kept = BYTES_START.max(self.bytes - self.bytes / 64);
            self.bytes = fitting.max(kept.min(self.bytes));
        }
        self.bytes = self.bytes.min(self.bytes_max);
        self.answer_time = took;
        if is_late {
            // With a window that fits, an answer takes the allowed time and what the step adds to it.
            let step = took.as_millis() * BYTES_STEP as u128 / used as u128;
            let step = Duration::from_millis(u64::try_from(step).unwrap_or(u64::MAX));
            self.answer_time = took.min(allowed.saturating_add(step));
        }
    }
}

/// Scales `used` by `allowed` / `took`, at most by 2, and adds the step.
fn scaled(used: usize, allowed: Duration, took: Duration) -> usize {
    let scaled = if took <= allowed / 2 {
        2 * used
    } else {
        let scaled = used as u128 * allowed.as_millis() / took.as_millis().max(1);
        usize::try_from(scaled).unwrap_or(usize::MAX)
    };
    scaled.saturating_add(BYTES_STEP)
}

fn cost_of(command_bytes: usize) -> usize {
    if command_bytes == 0 {
        0
    } else {
        command_bytes + SUB_BATCH_COST
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Monotonic {
        Monotonic::from_nanos(millis * 1_000_000)
    }

    fn window() -> Window {
        Window::new(&OutboxLimits::default())
    }

    /// Fills the window and answers everything after `millis`.
    fn round(window: &mut Window, now: &mut u64, millis: u64) -> usize {
        let mut in_flight = Vec::new();
        while window.admits(16 << 10) {
            in_flight.push(window.submit(16 << 10, false));
        }
        *now += millis;
        window.tick(at(*now));
        for submit in &in_flight {
            window.answered(submit);
        }
        in_flight.len()
    }

    #[test]
    fn window_follows_the_time_that_answers_take() {
        let (mut window, mut now) = (window(), 0);
        window.tick(at(now));
        let millis = [5, 5, 500, 500, 5, 4_000, 4_000, 4_000, 4_000, 5, 5];
        let counts = millis.map(|millis| round(&mut window, &mut now, millis));
        let case = format!("{counts:?}");
        let doubles = |pair: &[usize]| pair[1] > pair[0] * 3 / 2;
        assert!(counts[..6].windows(2).all(doubles), "{case}");
        let shrinks = |pair: &[usize]| pair[1] < pair[0] / 2;
        assert!(counts[5..9].windows(2).all(shrinks), "{case}");
        assert!(counts[9] > 0 && doubles(&counts[9..]), "{case}");
    }

    #[test]
    fn what_waits_is_measured_by_the_last_answers() {
        let (mut window, mut now) = (window(), 0);
        window.tick(at(now));
        for (answer_millis, windows) in [(100, 6), (500, 3)] {
            round(&mut window, &mut now, answer_millis);
            assert!(!window.takes_long_for(windows * window.bytes));
            assert!(window.takes_long_for(windows * window.bytes + 1));
        }
    }

    #[test]
    fn one_sub_batch_is_always_admitted() {
        let mut window = window();
        assert!(window.admits(9 << 20));
        let large = window.submit(9 << 20, false);
        assert!(!window.admits(1));
        window.release(&large);
        assert!(window.admits(9 << 20));
    }
}
