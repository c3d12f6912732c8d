//! The writes that a connection leaves with the proposer when it ends.

use std::sync::Arc;

use super::Lane;
use crate::replica::proposer::Waiter;

impl<M: Copy, R> Lane<M, R> {
    /// Names the writes that have no deadline once they are sent.
    pub(crate) fn with_pops(self, is_pop: fn(&M) -> bool) -> Self {
        Self { is_pop, ..self }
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
