//! Decides whether a batch of writes waits for the clients of the last commit.
//!
//! A commit has a large fixed cost. Clients that write again as soon as they have a reply can all share
//! the next one, if it waits for them. But a wait only harms clients that write at times of their own.
//! So a [`Gather`] first observes, without waiting, whether its clients are *in step*: each reply finds
//! about the same number of writes outstanding, and new ones follow at once (docs/adr/0110).
//!
//! Invariant: a batch waits for at most [`WAIT_MAX`], and a lone writer never waits.
//! Test: `a_client_that_has_left_is_awaited_once`.
//! Test: `a_single_client_never_waits`.

mod nodes;
mod yields;

use std::time::Duration;

use kelp_seams::mutant;
use tokio::time::Instant;

use super::outbox::EFFICIENT_WRITE_COUNT;
pub(super) use nodes::NodeGathers;
pub(super) use yields::Yields;

/// A slow machine needs this long to serve the sockets of [`EFFICIENT_WRITE_COUNT`] clients.
const WAIT_MAX: Duration = Duration::from_millis(8);

/// Clients are late if their next batch takes longer than a commit, plus this for each write.
/// Waiting for them would then cost others more than a commit of their own.
const RETURN_TIME_PER_WRITE: Duration = Duration::from_micros(50);

/// Each reply in step adds one to the score, and any other takes [`MISS_COST`]. So random arrivals
/// almost never reach [`SCORE_IN_STEP`], and clients that are in step can miss a few times in a row.
const SCORE_IN_STEP: u32 = 16;
const SCORE_MAX: u32 = 32;
const MISS_COST: u32 = 3;

/// Clients can seem to be in step although they wait for the batch that waits for them. So waits in
/// vain that follow each other stop the score for a growing number of replies.
const BACKOFF_REPLIES_MIN: u32 = 16;
const BACKOFF_REPLIES_MAX: u32 = 4096;

/// What is known of the clients of one node.
#[derive(Default)]
pub(crate) struct Gather {
    /// The writes that are outstanding when all clients have written; zero if that must be found again.
    expected: usize,
    score: u32,
    /// The replies that do not count yet, and their number after the next wait in vain.
    ignored_count: u32,
    backoff: u32,
    /// The time of the last reply, until a batch has followed it.
    replied_at: Option<Instant>,
    /// When the first batch after a reply was sent, and how long such batches have lately taken.
    sent_at: Option<Instant>,
    commit_time: Duration,
    /// How long after a reply the next batch has lately followed.
    return_time: Duration,
    is_late: bool,
}

impl Gather {
    /// Notes a reply, before which `outstanding` writes had no outcome.
    pub(super) fn note_reply(&mut self, outstanding: usize, now: Instant) {
        let is_usual = outstanding <= self.expected && outstanding * 4 >= self.expected * 3;
        if self.ignored_count > 0 {
            self.ignored_count -= 1;
        } else if is_usual && !self.is_late {
            self.score = SCORE_MAX.min(self.score + 1);
        } else {
            self.score = self.score.saturating_sub(MISS_COST);
        }
        if self.score == SCORE_MAX {
            self.backoff = 0;
        }
        if self.expected == 0 || (self.score == 0 && !is_usual) {
            self.expected = outstanding;
        }
        if let Some(sent_at) = self.sent_at.take() {
            self.commit_time = average(self.commit_time, now - sent_at);
        }
        self.replied_at = Some(now);
    }

    /// Notes that a batch of these clients is on its way.
    pub(super) fn note_batch(&mut self, now: Instant) {
        if let Some(replied_at) = self.replied_at.take() {
            let count = u32::try_from(self.expected).unwrap_or(u32::MAX);
            let prompt = self.commit_time + RETURN_TIME_PER_WRITE * count;
            self.is_late = now - replied_at > prompt.min(WAIT_MAX);
            self.return_time = average(self.return_time, now - replied_at);
            self.sent_at = Some(now);
        }
    }

    /// Notes that a batch has waited for these clients in vain.
    pub(super) fn note_timeout(&mut self) {
        self.score /= 2;
        self.expected = 0;
        self.ignored_count = self.backoff;
        self.backoff = (self.backoff * 4).clamp(BACKOFF_REPLIES_MIN, BACKOFF_REPLIES_MAX);
    }

    /// The writes that a batch should wait for; zero unless the clients are in step.
    pub(super) fn awaited_count(&self) -> usize {
        if self.score >= SCORE_IN_STEP {
            self.expected.min(EFFICIENT_WRITE_COUNT)
        } else {
            0
        }
    }
}

/// A moving average, on which one long pause has little effect.
fn average(earlier: Duration, sample: Duration) -> Duration {
    (earlier * 7 + sample.min(2 * WAIT_MAX)) / 8
}

/// The end of the wait of a batch that begins to wait `now`.
pub(super) fn wait_end(now: Instant) -> Instant {
    if mutant!("gather_without_timer") {
        return now + Duration::from_hours(1);
    }
    now + WAIT_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMMIT_TIME: Duration = Duration::from_millis(1);

    /// The awaited count after each reply, if a batch follows it after `pause`.
    fn awaited(gather: &mut Gather, outstanding: &[usize], pause: Duration) -> Vec<usize> {
        let mut now = gather.sent_at.unwrap_or_else(Instant::now);
        let reply = |outstanding: &usize| {
            now += COMMIT_TIME;
            gather.note_reply(*outstanding, now);
            now += pause;
            gather.note_batch(now);
            gather.awaited_count()
        };
        outstanding.iter().map(reply).collect()
    }

    fn in_step(count: usize) -> Gather {
        let mut gather = Gather::default();
        awaited(&mut gather, &[count; 40], COMMIT_TIME / 2);
        gather
    }

    #[test]
    fn a_single_client_never_waits() {
        assert_eq!(in_step(1).awaited_count(), 1);
    }

    #[test]
    fn clients_in_step_are_awaited_up_to_an_efficient_batch() {
        assert_eq!(in_step(17).awaited_count(), 17);
        assert_eq!(in_step(800).awaited_count(), EFFICIENT_WRITE_COUNT);
    }

    #[test]
    fn a_stray_write_is_not_awaited() {
        let counts = awaited(&mut in_step(3), &[4, 3], Duration::ZERO);
        assert_eq!(counts, [3, 3]);
    }

    #[test]
    fn clients_that_pause_are_not_awaited() {
        let counts = awaited(&mut in_step(3), &[3; 100], 2 * COMMIT_TIME);
        assert_eq!(counts[10..], [0; 90]);
    }

    #[test]
    fn a_varying_number_of_writes_is_not_awaited() {
        let outstanding = [3, 4, 4, 2, 5, 3, 3, 1, 4, 4, 4, 6].repeat(50);
        let counts = awaited(&mut Gather::default(), &outstanding, Duration::ZERO);
        assert_eq!(counts, [0; 600]);
    }

    #[test]
    fn a_client_that_has_left_is_awaited_once() {
        let mut gather = in_step(17);
        gather.note_timeout();
        let counts = awaited(&mut gather, &[16; 10], Duration::ZERO);
        assert!(!counts.contains(&17), "{counts:?}");
        assert_eq!(counts.last(), Some(&16));
    }

    #[test]
    fn clients_that_are_always_awaited_in_vain_are_rarely_awaited() {
        let (mut gather, mut timeout_count) = (in_step(3), 0);
        for _ in 0..10_000 {
            if awaited(&mut gather, &[3], Duration::ZERO) != [0] {
                gather.note_timeout();
                timeout_count += 1;
            }
        }
        assert!((2..10).contains(&timeout_count), "{timeout_count}");
    }
}
