//! Passes the commit in a leader's reply to this node's core, so that a read needs no commit notice.
//!
//! Invariant: *the core gets only an entry that was known as committed, with the vote of the leader
//! that wrote it.* That leader could have sent the same request as a heartbeat.
//! Test: `a_read_on_a_follower_does_not_wait_for_a_notice`.
//! Test: `the_reply_to_a_read_names_only_a_commit_of_the_askers_leader`.

use std::sync::Arc;

use futures_util::FutureExt;

use crate::base::lock::Lock;
use crate::base::type_config::{LogId, Vote, empty_append};
use crate::log::conflict::ConflictCheck;
use crate::log::leader_cache::LeaderCache;
use crate::snapshot::state_machine::OpenRaft;

/// The commits that a follower has learned from replies.
pub(super) struct RepliedCommits {
    raft: OpenRaft,
    conflicts: Arc<ConflictCheck>,
    leader_cache: Arc<LeaderCache>,
    passed: Lock<Option<LogId>>,
}

impl RepliedCommits {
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

    /// Tells the core of `committed`, unless it knows that already. `vote` is that of the request.
    pub(super) fn pass_on(&self, vote: Vote, committed: LogId) {
        let known = self.leader_cache.committed().max(*self.passed.lock());
        if Some(committed) <= known || !is_of_leader(committed, vote) {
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

/// Whether `vote` is for an elected leader, and that leader wrote the entry `id`.
pub(super) fn is_of_leader(id: LogId, vote: Vote) -> bool {
    vote.committed && id.leader_id == vote.leader_id
}
