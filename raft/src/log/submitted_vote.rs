//! The vote by which a voter confirms its leader without the disk; see `reads::confirmation`.

use crate::base::lock::Lock;
use crate::base::type_config::Vote;

/// The greatest vote submitted to this replica's log, whether or not it is durable yet.
#[derive(Debug, Default)]
pub(crate) struct SubmittedVote {
    vote: Lock<Option<Vote>>,
}

impl SubmittedVote {
    /// Records a vote. Call before submitting it to the log.
    pub(crate) fn note(&self, vote: &Vote) {
        let mut given = self.vote.lock();
        if given.is_none_or(|given| *vote > given) {
            *given = Some(*vote);
        }
    }

    /// The vote; `None` before the first.
    pub(crate) fn get(&self) -> Option<Vote> {
        *self.vote.lock()
    }

    /// Whether this replica knows of no leader or candidate after that of `vote`.
    pub(crate) fn confirms(&self, vote: &Vote) -> bool {
        self.vote.lock().is_none_or(|given| given <= *vote)
    }
}
