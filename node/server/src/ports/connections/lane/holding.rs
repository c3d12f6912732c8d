//! The wait of a lane's next write for a held key or for eviction. Later writes wait behind it.

use std::sync::Arc;

use kelp_seams::Monotonic;

use super::Mailbox;
use crate::replica::Replica;
use crate::replica::proposer::holds::Wait;

#[derive(Default)]
pub(super) struct Holding {
    pub(super) wait: Option<Arc<Wait>>,
    pub(super) since: Option<Monotonic>,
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
