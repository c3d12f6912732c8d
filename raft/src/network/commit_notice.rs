//! Lets the next append request carry a new commit index, in place of a request of its own.
//!
//! openraft sends a *notice*, a request without entries, at each commit. Under load those are half of
//! all appends. A read on a follower needs none, because its reply names the commit. So only a follower
//! with waiters, such as watches, gets them at once ([`Demand`]), unless it has had a sync notice for the entry.
//! Any other follower gets a notice only if it has not received a new commit index for [`HOLD_MAX`] (docs/adr/0110).
//!
//! Invariant: no commit index is held for longer than [`HOLD_MAX`].
//! Test: `a_held_notice_is_sent_after_the_longest_hold_or_at_the_end`.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use tokio::time::Instant;

use super::demand::Demand;
use crate::base::timer::Timer;
use crate::base::type_config::{LogId, TypeConfig};

type Request = AppendEntriesRequest<TypeConfig>;

/// Several commits of a busy cluster, so that new entries usually come first.
const HOLD_MAX: Duration = Duration::from_millis(8);

/// For a waiting follower, while more entries are being committed. Their notice depends on no client.
const HOLD_BEFORE_COMMIT_MAX: Duration = Duration::from_millis(2);

/// The requests of `input`, without the notices that a later request has replaced.
///
/// openraft needs no reply to those: it takes a reply for all requests up to that log position.
pub(super) struct MergedNotices<S> {
    /// `None` after its end.
    input: Option<S>,
    demand: Arc<Demand>,
    held: Option<Request>,
    /// The highest commit index that was sent, and when; no time for the first request.
    sent: Option<(Option<LogId>, Option<Instant>)>,
    timer: Timer,
}

impl<S> MergedNotices<S> {
    pub(super) fn new(input: S, demand: Arc<Demand>) -> Self {
        Self {
            input: Some(input),
            demand,
            held: None,
            sent: None,
            timer: Timer::default(),
        }
    }

    /// Ready when the held notice must be sent.
    fn poll_release(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let (Some(notice), Some((_, Some(sent_at)))) = (&self.held, self.sent) else {
            return Poll::Ready(());
        };
        let now = Instant::now();
        let commits_itself = notice.leader_commit <= *self.demand.announced.lock();
        let until = if commits_itself || !self.demand.needs_notices(now, context.waker()) {
            sent_at + HOLD_MAX
        } else if notice.leader_commit < notice.prev_log_id {
            sent_at + HOLD_BEFORE_COMMIT_MAX
        } else {
            now
        };
        if now >= until {
            return Poll::Ready(());
        }
        self.timer.poll_until(until, context)
    }

    fn pass(&mut self, request: Request) -> Request {
        self.held = None;
        match self.sent {
            None => self.sent = Some((request.leader_commit, None)),
            Some((sent, _)) if sent < request.leader_commit => {
                self.sent = Some((request.leader_commit, Some(Instant::now())));
            }
            Some(_) => {}
        }
        request
    }
}

impl<S: Stream<Item = Request> + Unpin> Stream for MergedNotices<S> {
    type Item = Request;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Request>> {
        while let Some(input) = &mut self.input {
            match input.poll_next_unpin(context) {
                Poll::Ready(Some(notice)) if notice.entries.is_empty() => self.held = Some(notice),
                Poll::Ready(Some(request)) => return Poll::Ready(Some(self.pass(request))),
                Poll::Ready(None) => self.input = None,
                Poll::Pending if self.held.is_none() => return Poll::Pending,
                Poll::Pending => {
                    ready!(self.poll_release(context));
                    break;
                }
            }
        }
        let notice = self.held.take();
        Poll::Ready(notice.map(|notice| self.pass(notice)))
    }
}

#[cfg(test)]
mod tests;
