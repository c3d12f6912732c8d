//! What reads need to know of a leader's core, kept so that they do not wait for the core.
//!
//! Invariants:
//! - *The cached vote and voters are those of the log.* The log store clears the cache before it
//!   stores a vote or a membership entry. No other node learns of either before that.
//!   Test: `a_state_from_before_a_revocation_is_not_cached`.
//!   Test: `a_membership_entry_ends_the_reads_without_a_round`.
//! - *The position covers everything that any node has applied.* A commit is noted here before this
//!   node applies it, and before it is sent to another node. The core does these in either order.
//!   Test: `the_position_follows_the_commits_of_its_leader`.
//!   A follower can also commit an entry by itself, so each sync notice is noted before it is sent.
//!   Test: `the_position_covers_a_sync_notice_until_its_follower_declines`.
//!
//! The only voter needs no round at all, and reads its newest state while:
//! - *No other node can lead.* Another node can become a voter only through a membership entry.
//!   Test: `only_a_running_sole_voter_reads_without_a_round`.
//! - *Everything acknowledged is applied here.* That includes the cached position, which covers
//!   earlier terms. A learner acknowledges a forwarded write when it has applied it, possibly
//!   before this node has. So once the log was replicated to any node, all appended entries must be
//!   applied. Test: `a_sole_voter_needs_a_round_while_its_learner_is_ahead`.

use std::collections::BTreeSet;
use std::sync::Arc;

use kelp_seams::mutant;
use kelp_state::{LogIndex, NodeId};
use openraft::{RaftState, ServerState};

use crate::base::lock::Lock;
use crate::base::type_config::{LogId, TypeConfig, Vote, index_of, node_of, voter_sets};

/// The state of this node as a leader, until its next vote or membership entry.
#[derive(Debug, Default)]
pub(crate) struct LeaderCache {
    state: Lock<State>,
}

#[derive(Debug, Default)]
struct State {
    revocations: Revocations,
    leader: Option<LeaderState>,
    /// The position of `leader`, if it is the only voter.
    alone_from: Option<LogIndex>,
    committed: Option<LogId>,
    /// The sync notices for entries after `committed`, with their followers. The entries in flight limit them.
    announced: BTreeSet<(LogId, NodeId)>,
    appended: Option<LogIndex>,
    has_replicated: bool,
}

/// How often the cache was cleared.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Revocations(u64);

impl LeaderCache {
    /// The leader's state now. If it is not cached, ask the core and pass the error to
    /// [`LeaderCache::store`].
    pub(crate) fn get(&self) -> Result<LeaderState, Revocations> {
        let state = self.state.lock();
        let leader = state.leader.clone().ok_or(state.revocations)?;
        Ok(state.advanced(leader))
    }

    /// Caches the core's answer, unless the cache was cleared after `seen`. Returns the leader's state now.
    pub(crate) fn store(&self, seen: Revocations, leader: LeaderState) -> LeaderState {
        let mut state = self.state.lock();
        if state.revocations == seen && state.leader.is_none() {
            state.alone_from = leader.is_sole_voter().then(|| index_of(leader.position));
            state.leader = Some(leader.clone());
        }
        state.advanced(leader)
    }

    /// Whether a state that includes `applied` may serve a read that has already arrived.
    #[inline]
    pub(crate) fn may_read_alone(&self, applied: Option<LogIndex>) -> bool {
        let state = self.state.lock();
        state.alone_from.is_some()
            && applied >= state.alone_from
            && (!state.has_replicated || applied >= state.appended)
    }

    /// Call before a vote or a membership entry enters the log.
    pub(crate) fn revoke(&self) {
        let mut state = self.state.lock();
        state.revocations.0 += 1;
        state.leader = None;
        state.alone_from = None;
    }

    /// Call before `committed` is applied here or sent to another node.
    pub(crate) fn note_committed(&self, committed: Option<LogId>) {
        let mut state = self.state.lock();
        state.committed = state.committed.max(committed);
        state.announced.retain(|(id, _)| Some(*id) > committed);
    }

    /// Call before `follower` gets a sync notice for `id`. It gets at most one for each entry.
    pub(crate) fn note_announced(&self, id: LogId, follower: NodeId) {
        self.state.lock().announced.insert((id, follower));
    }

    /// Call when `follower` has promised not to commit `id` because of its notice.
    pub(crate) fn note_declined(&self, id: LogId, follower: NodeId) {
        self.state.lock().announced.remove(&(id, follower));
    }

    /// The last entry that this node knows as committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.state.lock().committed
    }

    /// Call before entries up to `last` enter the log.
    pub(crate) fn note_append(&self, last: LogIndex) {
        self.state.lock().appended = Some(last);
    }

    /// Call before anything is sent to another node.
    pub(crate) fn note_replication(&self) {
        self.state.lock().has_replicated = true;
    }
}

impl State {
    /// Moves the position of `leader` to the last entry that any node may have applied.
    fn advanced(&self, mut leader: LeaderState) -> LeaderState {
        let announced = self.announced.last().map(|(id, _)| *id);
        let announced = announced.filter(|_| !mutant!("read_at_commit_index"));
        // The ids of earlier leaders are smaller. After a later leader, no majority confirms this one.
        if let Some(last) = self.committed.max(announced) {
            leader.position = leader.position.max(last);
        }
        leader
    }
}

/// A consistent copy of a leader's core state.
#[derive(Clone, Debug)]
pub(crate) struct LeaderState {
    pub(crate) vote: Vote,
    /// An entry of this leader, at or after everything acknowledged by it or by earlier leaders.
    pub(crate) position: LogId,
    /// The voter sets that must each reach a majority; several in a joint configuration.
    pub(crate) voters: Arc<[BTreeSet<NodeId>]>,
}

impl LeaderState {
    /// `None` if the node does not lead.
    pub(crate) fn of(state: &RaftState<TypeConfig>) -> Option<Self> {
        let vote = *state.vote_ref();
        if state.server_state != ServerState::Leader || !vote.committed {
            return None;
        }
        // The commit index is known to cover earlier terms only once this leader has committed an
        // entry. Until then use the last entry, which is at or after its first.
        let is_own = |id: &&LogId| id.leader_id == vote.leader_id;
        let committed = state.cluster_committed().filter(is_own);
        let position = committed.or_else(|| state.log_ids.last().filter(is_own))?;
        let membership = state.membership_state.effective().membership();

        Some(Self {
            vote,
            position: *position,
            voters: voter_sets(membership).into(),
        })
    }

    fn is_sole_voter(&self) -> bool {
        let leader = node_of(self.vote.leader_id.node_id);
        self.voters.iter().flatten().all(|voter| *voter == leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::type_config::LeaderId;

    fn id(term: u64, index: u64) -> LogId {
        LogId::new(LeaderId { term, node_id: 1 }, index)
    }

    fn sole_voter(position: LogId) -> LeaderState {
        LeaderState {
            vote: Vote::new_committed(position.leader_id.term, 1),
            position,
            voters: Arc::new([BTreeSet::from([NodeId::new(1)])]),
        }
    }

    #[test]
    fn a_state_from_before_a_revocation_is_not_cached() {
        let (cache, position) = (LeaderCache::default(), LogIndex::new(5));
        let seen = cache.get().unwrap_err();
        cache.revoke();
        cache.store(seen, sole_voter(id(2, 5)));
        assert!(!cache.may_read_alone(Some(position)));
        cache.store(cache.get().unwrap_err(), sole_voter(id(2, 5)));
        assert!(cache.may_read_alone(Some(position)));
        assert!(!cache.may_read_alone(position.previous()));
    }

    #[test]
    fn the_position_follows_the_commits_of_its_leader() {
        let cache = LeaderCache::default();
        cache.store(cache.get().unwrap_err(), sole_voter(id(2, 5)));
        let positions = [id(1, 4), id(2, 7), id(2, 6)].map(|committed| {
            cache.note_committed(Some(committed));
            cache.get().unwrap().position
        });
        assert_eq!(positions, [id(2, 5), id(2, 7), id(2, 7)]);
    }

    #[test]
    fn the_position_covers_a_sync_notice_until_its_follower_declines() {
        let (cache, [first, second]) = (LeaderCache::default(), [2, 3].map(NodeId::new));
        cache.note_announced(id(2, 6), first);
        let stored = cache.store(cache.get().unwrap_err(), sole_voter(id(2, 5)));
        assert_eq!(stored.position, id(2, 6));
        cache.note_announced(id(2, 7), first);
        cache.note_announced(id(2, 7), second);
        let positions = [first, second].map(|follower| {
            cache.note_declined(id(2, 7), follower);
            cache.get().unwrap().position
        });
        assert_eq!(positions, [id(2, 7), id(2, 6)]);
        cache.note_committed(Some(id(2, 6)));
        assert!(cache.state.lock().announced.is_empty());
    }
}
