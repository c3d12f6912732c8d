//! Decides when the only voter may serve a linearizable read from its newest state, without a round.
//!
//! Invariants, while it may:
//! - *No other node can lead.* A round finds that this node leads as the only voter and grants the
//!   permission. The log store revokes it before it stores a vote or a membership entry. Another
//!   node can become a voter only through such an entry, which replication reads from that store.
//!   Test: `only_a_running_sole_voter_reads_without_a_round`.
//!   Test: `a_membership_entry_ends_the_reads_without_a_round`.
//!   Test: `a_round_that_began_before_a_revocation_grants_nothing`.
//! - *Everything acknowledged is applied here.* That includes the round's position, which covers
//!   earlier terms. A learner acknowledges a forwarded write when it has applied it, possibly
//!   before this node has. So once the log was replicated to any node, all appended entries must be
//!   applied. Test: `a_sole_voter_needs_a_round_while_its_learner_is_ahead`.

use kelp_seams::mutant;
use kelp_state::LogIndex;

use crate::base::lock::Lock;

/// The permission to read without a round.
#[derive(Debug, Default)]
pub(crate) struct SoleVoter {
    state: Lock<State>,
}

#[derive(Debug, Default)]
struct State {
    revocations: Revocations,
    /// The position of the round that granted the permission.
    granted_at: Option<LogIndex>,
    appended: Option<LogIndex>,
    has_replicated: bool,
}

/// How often the permission was revoked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Revocations(u64);

impl SoleVoter {
    /// Whether a state that includes `applied` may serve a read that has already arrived.
    #[inline]
    pub(crate) fn may_read(&self, applied: Option<LogIndex>) -> bool {
        let state = self.state.lock();
        state.granted_at.is_some()
            && applied >= state.granted_at
            && (!state.has_replicated || applied >= state.appended)
    }

    /// To be read before the core's state that justifies a grant.
    pub(crate) fn revocations(&self) -> Revocations {
        self.state.lock().revocations
    }

    /// Grants the permission, unless it was revoked after `seen`.
    pub(crate) fn grant(&self, seen: Revocations, position: LogIndex) {
        let mut state = self.state.lock();
        if state.revocations == seen {
            state.granted_at.get_or_insert(position);
        }
    }

    /// Call before a vote or a membership entry enters the log.
    pub(crate) fn revoke(&self) {
        if !mutant!("read_alone_after_growth") {
            let mut state = self.state.lock();
            state.revocations.0 += 1;
            state.granted_at = None;
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_that_began_before_a_revocation_grants_nothing() {
        let (voter, position) = (SoleVoter::default(), LogIndex::new(5));
        let seen = voter.revocations();
        voter.revoke();
        voter.grant(seen, position);
        assert!(!voter.may_read(Some(position)));
        voter.grant(voter.revocations(), position);
        assert!(voter.may_read(Some(position)));
        assert!(!voter.may_read(position.previous()));
    }
}
