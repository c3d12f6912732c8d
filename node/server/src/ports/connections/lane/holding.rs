//! The wait of a lane's next write for a held key or for eviction. Later writes wait behind it.

use std::sync::Arc;
use std::time::Duration;

use kelp_seams::Monotonic;

use super::{Footprint, Held, Lane, LaneRefusal, Mailbox};
use crate::replica::Replica;
use crate::replica::proposer::holds::Wait;

/// A held write is refused when the time to its deadline is down to this fraction of its wait. If it
/// were proposed later, the wait could make its outcome unknown.
const MARGIN_DIVISOR: u32 = 3;

#[derive(Default)]
pub(super) struct Holding {
    wait: Option<Arc<Wait>>,
    since: Option<Monotonic>,
}

impl Holding {
    /// Whether the next write may go to the proposer.
    #[inline]
    pub(super) fn admits(
        &mut self,
        replica: &Replica,
        mailbox: &Arc<Mailbox>,
        commands: &[u8],
    ) -> bool {
        (self.since.is_none() && !replica.proposer.holds.is_active())
            || self.ask(replica, mailbox, commands)
    }

    #[inline(never)]
    fn ask(&mut self, replica: &Replica, mailbox: &Arc<Mailbox>, commands: &[u8]) -> bool {
        let waker = Arc::clone(mailbox).into();
        let is_admitted = replica
            .proposer
            .holds
            .admit(commands, &mut self.wait, &waker);
        self.since =
            (!is_admitted).then(|| self.since.unwrap_or_else(|| replica.clock.monotonic()));
        is_admitted
    }
}

impl<M: Copy, R> Lane<M, R> {
    /// Whether the oldest write without an outcome is held.
    pub(crate) fn is_held(&self) -> bool {
        self.holding.wait.is_some() && self.writes.is_empty()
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

    /// Whether a read may start although writes of other keys are held before it.
    pub(super) fn passes_hold(&self, footprint: Footprint) -> bool {
        let overlaps = |held: &Held<M, R>| match held {
            Held::Write(write) => write.footprint.overlaps(footprint),
            Held::Read(job) => job.footprint.overlaps(footprint),
        };
        self.holding.wait.is_some() && self.group.is_empty() && !self.held.iter().any(overlaps)
    }
}
