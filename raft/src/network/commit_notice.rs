//! Lets the next append request carry a new commit index, in place of a request of its own.
//!
//! openraft sends a *notice*, a request without entries, at each commit. Under load those are half of
//! all appends, and each makes the follower apply a small step. But reads and watches on the follower
//! wait for a notice, so it is held only while another request is likely to follow (docs/adr/0051).

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::{FutureExt, Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, Sleep};

use crate::base::type_config::TypeConfig;

type Request = AppendEntriesRequest<TypeConfig>;

/// How long a commit index is held: the shortest timer.
const HOLD_MAX: Duration = Duration::from_millis(1);

/// Of the notices that commit the whole log, one in so many may be held in vain.
const NOTICES_PER_MISS: u32 = 32;

/// A lone client may wait for every notice. Its misses stay below its 99th percentile.
const NOTICES_PER_LONE_MISS: u32 = 128;

/// The writes in a row after which a lone client is expected to go on. One request of an
/// application usually has fewer.
const STREAK_MIN: u32 = 8;

/// So many misses may follow each other, as they do during a flush.
const MISS_BURST_MAX: u32 = 4;

/// The requests of `input`, without the notices that a later request has replaced.
///
/// openraft needs no reply to those: it takes a reply for all requests up to that log position.
pub(super) struct MergedNotices<S> {
    /// `None` after its end.
    input: Option<S>,
    /// The newest notice, and the timer of the oldest one that it stands for.
    held: Option<(Request, Pin<Box<Sleep>>)>,
    /// Whether several entries were uncommitted at once since the last miss. A lone client, which may
    /// be waiting for the notice, never causes that.
    has_concurrent_writes: bool,
    /// Each miss adds [`NOTICES_PER_MISS`], and each notice takes one.
    debt: u32,
    lone: LoneWriter,
}

/// Predicts whether a lone client writes again at once.
#[derive(Default)]
struct LoneWriter {
    /// When the last notice arrived, until entries follow it.
    noticed_at: Option<Instant>,
    /// The entries in a row that have followed their notice within [`HOLD_MAX`].
    streak: u32,
    /// Each miss adds [`NOTICES_PER_LONE_MISS`]. Each notice takes one, and a replaced one more.
    debt: u32,
}

impl LoneWriter {
    fn note_entries(&mut self, replace_notice: bool) {
        let is_prompt = self
            .noticed_at
            .take()
            .is_none_or(|at| replace_notice || at.elapsed() < HOLD_MAX);
        self.streak = if is_prompt {
            self.streak.saturating_add(1)
        } else {
            0
        };
        if replace_notice {
            self.debt = self
                .debt
                .saturating_sub(NOTICES_PER_LONE_MISS / NOTICES_PER_MISS);
        }
    }

    /// Returns whether to hold it.
    fn note_notice(&mut self) -> bool {
        self.noticed_at = Some(Instant::now());
        self.debt = self.debt.saturating_sub(1);
        self.streak >= STREAK_MIN && self.debt <= (MISS_BURST_MAX - 1) * NOTICES_PER_LONE_MISS
    }

    fn note_miss(&mut self) {
        if std::mem::take(&mut self.streak) >= STREAK_MIN {
            self.debt =
                (self.debt + NOTICES_PER_LONE_MISS).min(MISS_BURST_MAX * NOTICES_PER_LONE_MISS);
        }
    }
}

impl<S> MergedNotices<S> {
    pub(super) fn new(input: S) -> Self {
        Self {
            input: Some(input),
            held: None,
            has_concurrent_writes: false,
            debt: 0,
            lone: LoneWriter::default(),
        }
    }

    fn should_hold(&mut self, request: &Request, replaces_notice: bool) -> bool {
        let has_uncommitted = request.leader_commit < request.prev_log_id;
        if !request.entries.is_empty() {
            self.has_concurrent_writes |= has_uncommitted;
            self.lone.note_entries(replaces_notice);
            return false;
        }
        self.debt = self.debt.saturating_sub(1);
        let may_miss = self.debt <= (MISS_BURST_MAX - 1) * NOTICES_PER_MISS;
        // With uncommitted entries, the next notice does not depend on any client.
        self.lone.note_notice() || (self.has_concurrent_writes && (has_uncommitted || may_miss))
    }
}

impl<S: Stream<Item = Request> + Unpin> Stream for MergedNotices<S> {
    type Item = Request;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Request>> {
        while let Some(input) = &mut self.input {
            match input.poll_next_unpin(context) {
                Poll::Ready(Some(request)) => {
                    let timer = self.held.take().map(|(_, timer)| timer);
                    if !self.should_hold(&request, timer.is_some()) {
                        return Poll::Ready(Some(request));
                    }
                    let timer = timer.unwrap_or_else(|| Box::pin(tokio::time::sleep(HOLD_MAX)));
                    self.held = Some((request, timer));
                }
                Poll::Ready(None) => self.input = None,
                Poll::Pending => {
                    let Some((notice, timer)) = &mut self.held else {
                        return Poll::Pending;
                    };
                    ready!(timer.poll_unpin(context));
                    if notice.leader_commit >= notice.prev_log_id {
                        if std::mem::take(&mut self.has_concurrent_writes) {
                            self.debt += NOTICES_PER_MISS;
                        }
                        self.lone.note_miss();
                    }
                    break;
                }
            }
        }
        Poll::Ready(self.held.take().map(|(notice, _)| notice))
    }
}

#[cfg(test)]
mod tests;
