//! Confirms with a quorum of voters that this node is still the leader.
//!
//! The leader sends its vote to the voters. A voter confirms if and only if the last vote submitted
//! to its log is not greater. The check is in memory and never waits for the disk or the core.
//!
//! *If a majority confirms a leader of vote V, no leader of a greater vote had committed anything
//! when the requests were sent.* Suppose a leader of vote W > V had. A majority had accepted its
//! entries, and openraft makes a node submit W or a greater vote to its log before accepting any.
//! That majority shares a voter with the one that confirmed V. Submitted votes never decrease, so
//! this voter knew a vote greater than V and cannot have confirmed.
//!
//! - After a power loss, a voter may have lost a vote that was not yet durable. It had accepted
//!   nothing from that leader, because openraft waits for the vote to be durable first.
//! - Learners count in neither majority. In a joint configuration each voter set needs its own
//!   majority, as for a commit, so the majorities also intersect across a membership change.
//! - Append replies are weaker evidence. The reply to an older append looks like that to a newer one
//!   with the same last entry, and its voter may have voted again since.

use std::collections::BTreeSet;

use kelp_state::NodeId;
use openraft::{RaftState, ServerState};

use crate::base::type_config::{LogId, TypeConfig, Vote, voter_sets};

/// A consistent copy of a leader's core state.
#[derive(Debug)]
pub(crate) struct LeaderState {
    pub(crate) vote: Vote,
    /// An entry of this leader, at or after everything acknowledged by it or by earlier leaders.
    pub(crate) position: LogId,
    /// The voter sets that must each reach a majority; several in a joint configuration.
    pub(crate) voters: Vec<BTreeSet<NodeId>>,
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
            voters: voter_sets(membership),
        })
    }
}

/// A voter's reply to a confirmation request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer {
    /// It knows of no leader or candidate after this one.
    Confirms,
    /// It knows of a later one.
    Refuses,
}

impl Answer {
    pub(crate) fn of(confirms: bool) -> Self {
        if confirms {
            Self::Confirms
        } else {
            Self::Refuses
        }
    }
}

/// The result of a confirmation round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// A majority confirms.
    Leads,
    /// No majority can confirm any more.
    Replaced,
    /// More answers are needed.
    Open,
}

/// The answers of the voters in one round.
#[derive(Debug)]
pub(crate) struct Tally<'a> {
    voters: &'a [BTreeSet<NodeId>],
    confirming: BTreeSet<NodeId>,
    refusing: BTreeSet<NodeId>,
}

impl<'a> Tally<'a> {
    pub(crate) fn new(voters: &'a [BTreeSet<NodeId>]) -> Self {
        Self {
            voters,
            confirming: BTreeSet::new(),
            refusing: BTreeSet::new(),
        }
    }

    pub(crate) fn note(&mut self, voter: NodeId, answer: Answer) {
        match answer {
            Answer::Confirms => self.confirming.insert(voter),
            Answer::Refuses => self.refusing.insert(voter),
        };
    }

    /// The voters that have not answered.
    pub(crate) fn silent(&self) -> BTreeSet<NodeId> {
        let voters = self.voters.iter().flatten();
        let silent = voters
            .filter(|voter| !self.confirming.contains(voter) && !self.refusing.contains(voter));
        silent.copied().collect()
    }

    pub(crate) fn verdict(&self) -> Verdict {
        let may_confirm = |voter: &NodeId| !self.refusing.contains(voter);
        if self.is_majority(|voter| self.confirming.contains(voter)) {
            Verdict::Leads
        } else if !self.is_majority(may_confirm) {
            Verdict::Replaced
        } else {
            Verdict::Open
        }
    }

    fn is_majority(&self, counts: impl Fn(&NodeId) -> bool) -> bool {
        let has_majority = |voters: &BTreeSet<NodeId>| {
            let count = voters.iter().filter(|voter| counts(voter)).count();
            count > voters.len() / 2
        };
        !self.voters.is_empty() && self.voters.iter().all(has_majority)
    }
}

#[cfg(test)]
mod tests;
