//! The commits that a follower learns of without a commit notice, and passes to its core.
//!
//! The reply to a read names one. Another follows from a sync notice and the follower's own sync;
//! `network::sync_notice` has the proof.
//!
//! Invariant: *the core gets only an entry that is committed, with the vote of the leader
//! that wrote it.* That leader could have sent the same request as a heartbeat.
//! Test: `a_read_on_a_follower_does_not_wait_for_a_notice`.
//! Test: `the_reply_to_a_read_names_only_a_commit_of_the_askers_leader`.
//! Test: `a_follower_commits_nothing_that_it_has_not_synced`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use kelp_seams::mutant;
use openraft::raft::FlushPoint;

use crate::base::lock::Lock;
use crate::base::type_config::{LogId, Vote, empty_append};
use crate::log::conflict::ConflictCheck;
use crate::log::leader_cache::LeaderCache;
use crate::snapshot::state_machine::OpenRaft;

/// How much later than its leader a follower may sync, and still commit by itself. While both
/// followers' disks stall, reads wait this long for their answer.
const OWN_SYNC_TIME_MAX: Duration = Duration::from_millis(8);

/// The commits that a follower has learned of.
pub(crate) struct LearnedCommits {
    raft: OpenRaft,
    conflicts: Arc<ConflictCheck>,
    leader_cache: Arc<LeaderCache>,
    passed: Lock<Option<LogId>>,
}

impl LearnedCommits {
    pub(super) fn new(
        raft: OpenRaft,
        conflicts: Arc<ConflictCheck>,
        leader_cache: Arc<LeaderCache>,
    ) -> Self {
        Self {
            raft,
            conflicts,
            leader_cache,
            passed: Lock::default(),
        }
    }

    /// The last commit that the core knows, or is about to.
    pub(super) fn last(&self) -> Option<LogId> {
        self.leader_cache.committed().max(*self.passed.lock())
    }

    /// Commits `id`, which its leader has synced, if this node soon syncs it under that leader's vote.
    /// Returns whether it did.
    pub(crate) async fn commit_when_synced(&self, mut id: LogId) -> bool {
        let mut progress = self.raft.watch_log_progress();
        if mutant!("commit_older_term")
            && let Some(own) = progress.get()
        {
            id.leader_id = own.vote.leader_id;
        }
        let vote = vote_of(id);
        let wanted = Some(FlushPoint::new(vote, Some(id)));
        let reached = tokio::time::timeout(OWN_SYNC_TIME_MAX, progress.wait_until_ge(&wanted));
        // A later vote ends the wait too.
        let is_synced = mutant!("commit_before_own_sync")
            || matches!(reached.await, Ok(Ok(Some(synced))) if synced.vote == vote);
        if is_synced {
            self.pass_on(vote, id);
        }
        is_synced
    }

    /// Tells the core of `committed`, unless it knows that already. `vote` is one that this node has had.
    pub(super) fn pass_on(&self, vote: Vote, committed: LogId) {
        if Some(committed) <= self.last() || vote_of(committed) != vote {
            return;
        }
        *self.passed.lock() = Some(committed);
        let request = empty_append(vote, Some(committed));
        if self.conflicts.append(&request).is_ok() {
            // The first poll queues the request. If the queue is full, the notice brings the commit.
            let queued = tokio::task::unconstrained(self.raft.append_entries(request));
            drop(queued.now_or_never());
        }
    }
}

/// The vote of the elected leader that wrote the entry `id`.
pub(crate) fn vote_of(id: LogId) -> Vote {
    Vote::new_committed(id.leader_id.term, id.leader_id.node_id)
}
