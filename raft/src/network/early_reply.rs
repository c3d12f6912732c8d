//! Answers heartbeats while the disk is busy with a large entry (docs/adr/0049).
//!
//! openraft answers a heartbeat only when the log before it is synced. If that takes longer than the
//! leader's lease, the leader falls silent and is replaced.
//!
//! Invariant: an early reply only repeats what this replica has acknowledged to the same leader.

use std::sync::Arc;
use std::time::Duration;

use crate::base::lock::Lock;
use crate::base::type_config::{LogId, Vote};
use crate::log::store::LogStore;
use crate::log::submitted_vote::SubmittedVote;
use crate::log::sync_mode::LogSync;

/// How long such a heartbeat waits for openraft, which renews the lease when it takes the request.
pub(super) const WAIT_MAX: Duration = Duration::from_millis(10);

/// What a follower has acknowledged.
pub(crate) struct EarlyReplies {
    sync: Arc<LogSync>,
    submitted_vote: Arc<SubmittedVote>,
    /// The newest leader, and the end of its log that is durable here.
    acknowledged: Lock<Option<(Vote, Option<LogId>)>>,
}

impl EarlyReplies {
    pub(crate) fn new(store: &LogStore) -> Arc<Self> {
        Arc::new(Self {
            sync: Arc::clone(&store.sync),
            submitted_vote: Arc::clone(&store.submitted_vote),
            acknowledged: Lock::default(),
        })
    }

    /// Notes that an append of `vote` up to `last` has succeeded.
    pub(super) fn note_success(&self, vote: Vote, last: Option<LogId>) {
        let mut acknowledged = self.acknowledged.lock();
        if acknowledged.is_none_or(|(known, end)| vote > known || (vote == known && last > end)) {
            *acknowledged = Some((vote, last));
        }
    }

    /// Whether an append without entries may succeed without waiting for the disk.
    pub(super) fn allows(&self, vote: Vote, previous: Option<LogId>) -> bool {
        let is_acknowledged =
            |(known, end): (Vote, Option<LogId>)| known == vote && previous <= end;
        self.sync.is_syncing_large_entry()
            && self.submitted_vote.get() == Some(vote)
            && self.acknowledged.lock().is_some_and(is_acknowledged)
    }
}
