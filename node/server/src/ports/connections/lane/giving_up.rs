//! Times out all requests of a connection, so that each soon gets its outcome as far as known.

use std::sync::Arc;

use kelp_seams::Monotonic;

use super::{Held, Lane};
use crate::replica::proposer::Waiter;

impl<M: Copy, R> Lane<M, R> {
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
        self.refuse_unstarted();
        if !self.writes.is_empty() {
            let mailbox = Arc::clone(&self.mailbox) as Arc<dyn Waiter>;
            self.replica.proposer.give_up(mailbox);
        }
    }
}
