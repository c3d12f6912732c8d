//! Times out the requests of a connection, so that each soon gets its outcome as far as known.

use std::sync::Arc;

use kelp_seams::{Monotonic, mutant};

use super::{Held, Lane, LaneRefusal};
use crate::replica::proposer::Waiter;

impl<M: Copy, R> Lane<M, R> {
    /// Refuses waiting requests that are past their deadline, or all of them without a leader.
    pub(crate) fn expire(&mut self, now: Monotonic) {
        let is_leaderless = self.replica.leadership.is_lost();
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
        self.waiting
            .retain(|job| keep(job.mark, job.deadline, LaneRefusal::LateRead));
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
            self.expire_round(now);
        }
        self.expire_with_view(now);
    }

    /// Moves all deadlines to `now`. [`Lane::expire`] and the proposer then report the outcomes.
    pub(crate) fn give_up(&mut self, now: Monotonic) {
        let reads = self.waiting.iter_mut().chain(&mut self.running);
        let deadlines = reads.map(|job| &mut job.deadline);
        let held = self.held.iter_mut().map(|held| match held {
            Held::Write(write) => &mut write.deadline,
            Held::Read(job) => &mut job.deadline,
        });
        for deadline in deadlines.chain(self.piggybacked.deadlines()).chain(held) {
            *deadline = now.min(*deadline);
        }
        self.group.deadline = now.min(self.group.deadline);
        self.refuse_unstarted();
        if !self.writes.is_empty() {
            let mailbox = Arc::clone(&self.mailbox) as Arc<dyn Waiter>;
            self.replica.proposer.give_up(mailbox);
        }
    }
}
