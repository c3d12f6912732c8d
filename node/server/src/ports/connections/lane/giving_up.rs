//! Times out the requests of a connection, so that each soon gets its outcome as far as known.
//! A connection that ends also gives up its unsent pops.

use std::sync::Arc;
use std::time::Duration;

use kelp_seams::{Monotonic, mutant};

use super::{Held, Lane, LaneRefusal};
use crate::replica::proposer::Waiter;

/// A held write is refused when the time to its deadline is down to this fraction of its wait. If it
/// were proposed later, the wait could make its outcome unknown.
const MARGIN_DIVISOR: u32 = 3;

impl<M: Copy, R> Lane<M, R> {
    /// True while a request can expire here or waits for capacity.
    pub(crate) fn is_timed(&self) -> bool {
        !(self.rounds.is_empty()
            && self.group.is_empty()
            && self.held.is_empty()
            && self.piggybacked.is_empty())
            || self.serving.has_reads()
    }

    /// Call it while the client has replies to read: reads that wait for that are not late.
    pub(crate) fn wait_for_client(&mut self, now: Monotonic) {
        self.serving.wait_for_client(now);
    }

    /// Whether the oldest write without an outcome is held.
    pub(crate) fn is_held(&self) -> bool {
        self.holding.wait.is_some() && self.writes.is_empty()
    }

    /// Whether the unsent requests wait only for reads that run or wait for their client. Such
    /// reads have their own limits.
    pub(crate) fn is_behind_reads(&self) -> bool {
        !(self.group.is_empty() && self.held.is_empty())
            && self.writes.is_empty()
            && self.rounds.is_empty()
            && self.serving.has_repeatable()
            && !self.serving.has_unstarted()
    }

    /// Refuses the writes that wait for a hold: all after `time_max`, and each before its deadline.
    pub(crate) fn expire_held(&mut self, now: Monotonic, time_max: Duration) {
        let Some(since) = self.holding.since else {
            return;
        };
        let (waited, mut refused) = (now.saturating_duration_since(since), Vec::new());
        let mut keep = |mark: M, deadline: Monotonic| {
            let has_time = waited < time_max && now + waited / MARGIN_DIVISOR < deadline;
            refused.extend((!has_time).then_some(mark));
            has_time
        };
        self.group
            .retain(&mut |mark, deadline, _| keep(mark, deadline));
        self.held.retain(|held| match held {
            Held::Write(write) => keep(write.mark, write.deadline),
            Held::Read(_) => true,
        });
        for mark in refused {
            self.refuse(mark, LaneRefusal::Held);
        }
    }

    /// After a refusal, another write may be the next one, or none. It inherits the time.
    pub(super) fn leave_hold(&mut self) {
        if self.holding.since.is_none() {
            return;
        }
        self.holding.wait = None;
        if self.group.is_empty() && self.held.iter().all(|held| matches!(held, Held::Read(_))) {
            self.holding.since = None;
        }
    }

    /// Refuses waiting requests that are past their deadline, or all of them without a leader.
    pub(crate) fn expire(&mut self, now: Monotonic) {
        self.expire_held(now, Duration::MAX);
        let is_leaderless = self.is_leaderless();
        let mut refused = Vec::new();
        let mut keep = |mark: M, deadline: Monotonic, late: LaneRefusal| {
            let refusal = if is_leaderless {
                Some(LaneRefusal::Leaderless)
            } else {
                (deadline <= now).then_some(late)
            };
            refused.extend(refusal.map(|refusal| (mark, refusal)));
            refusal.is_none()
        };
        self.rounds
            .retain_waiting(|job| keep(job.mark, job.deadline, LaneRefusal::LateRead));
        self.group.retain(&mut keep);
        self.held.retain(|held| match held {
            Held::Read(job) => keep(job.mark, job.deadline, LaneRefusal::LateRead),
            Held::Write(write) => keep(write.mark, write.deadline, LaneRefusal::LateWrite),
        });
        self.piggybacked
            .refuse_unless(|job| keep(job.mark, job.deadline, LaneRefusal::LateRead));
        for (mark, refusal) in refused {
            self.refuse(mark, refusal);
        }
        // A failed round is followed by the next at once, so its reads are never seen waiting.
        if !mutant!("read_without_deadline") {
            for mark in self.rounds.take_late(now) {
                self.refuse(mark, self.unless_leaderless(LaneRefusal::LateRead));
            }
        }
        for mark in self.serving.refuse_late(now) {
            self.refuse(mark, LaneRefusal::LateDisk);
        }
    }

    /// Moves all deadlines to `now`. [`Lane::expire`] and the proposer then report the outcomes.
    pub(crate) fn give_up(&mut self, now: Monotonic) {
        let deadlines = self.rounds.deadlines();
        let held = self.held.iter_mut().map(|held| match held {
            Held::Write(write) => &mut write.deadline,
            Held::Read(job) => &mut job.deadline,
        });
        for deadline in deadlines.chain(self.piggybacked.deadlines()).chain(held) {
            *deadline = now.min(*deadline);
        }
        self.group.deadline = now.min(self.group.deadline);
        for mark in self.serving.refuse_unstarted() {
            self.refuse(mark, LaneRefusal::LateDisk);
        }
        if !self.writes.is_empty() {
            let mailbox = Arc::clone(&self.mailbox) as Arc<dyn Waiter>;
            self.replica.proposer.give_up(mailbox);
        }
    }

    /// The writes whose outcomes will come to the mailbox, with their tokens.
    pub(crate) fn submitted(&self) -> impl Iterator<Item = (u32, &M)> {
        let writes = self.writes.iter();
        writes.filter_map(|(token, write)| Some((u32::try_from(token).ok()?, &write.mark)))
    }

    /// Has the proposer refuse the pops that it has not sent. Other writes stay.
    pub(crate) fn drop_unsent_pops(&self) {
        let mailbox = Arc::clone(&self.mailbox) as Arc<dyn Waiter>;
        self.replica.proposer.drop_unsent_pops(mailbox);
    }
}
