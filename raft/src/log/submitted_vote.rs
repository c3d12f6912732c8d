//! The vote by which a voter confirms its leader without the disk; see `reads::confirmation`.

use std::sync::{Mutex, MutexGuard};

use crate::base::type_config::Vote;

/// The greatest vote submitted to this replica's log, whether or not it is durable yet.
#[derive(Debug, Default)]
pub(crate) struct SubmittedVote {
    vote: Mutex<Option<Vote>>,
}

impl SubmittedVote {
    /// Records a vote. Call before submitting it to the log.
    pub(crate) fn note(&self, vote: &Vote) {
        let mut given = self.lock();
        if given.is_none_or(|given| *vote > given) {
            *given = Some(*vote);
        }
    }

    /// The vote; `None` before the first.
    pub(crate) fn get(&self) -> Option<Vote> {
        *self.lock()
    }

    /// Whether this replica knows of no leader or candidate after that of `vote`.
    pub(crate) fn confirms(&self, vote: &Vote) -> bool {
        self.lock().is_none_or(|given| given <= *vote)
    }

    fn lock(&self) -> MutexGuard<'_, Option<Vote>> {
        self.vote
            .lock()
            .expect("nothing panics while it holds this lock")
    }
}
