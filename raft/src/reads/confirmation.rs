//! Confirms with a quorum of voters that this node is still the leader.
//!
//! The leader sends its vote to the voters. A voter confirms if and only if the last vote submitted
//! to its log is not greater. The check is in memory and never waits for the disk or the core.
//!
//! A follower that asks for a read index sends its vote along, and so confirms for its own reads.
//!
//! *If a majority confirms a leader of vote V with votes that were read after a read began, no leader of a
//! greater vote had committed anything when the read began.* Suppose a leader of vote W > V had. A majority had accepted its
//! entries, and openraft makes a node submit W or a greater vote to its log before accepting any.
//! That majority shares a voter with the one that confirmed V. Submitted votes never decrease, so
//! this voter knew a vote greater than V and cannot have confirmed.
//!
//! - The leader's position is also read after the read began, so it covers this and earlier leaders.
//!   The order of the position and the votes does not matter.
//! - After a power loss, a voter may have lost a vote that was not yet durable. It had accepted
//!   nothing from that leader, because openraft waits for the vote to be durable first.
//! - Learners count in neither majority. In a joint configuration each voter set needs its own
//!   majority, as for a commit, so the majorities also intersect across a membership change.
//! - Append replies are weaker evidence. The reply to an older append looks like that to a newer one
//!   with the same last entry, and its voter may have voted again since.

use std::collections::BTreeSet;

use kelp_seams::mutant;
use kelp_state::NodeId;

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

/// Whether these two nodes together are a majority of each set of `voters`.
pub(crate) fn are_majority(nodes: [NodeId; 2], voters: &[BTreeSet<NodeId>]) -> bool {
    Tally::new(voters).is_majority(|voter| nodes.contains(voter))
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
        let voters = self.voters.iter().flatten().copied();
        voters.filter(|voter| self.is_silent(*voter)).collect()
    }

    /// Whether `node` is a voter that has not answered.
    pub(crate) fn is_silent(&self, node: NodeId) -> bool {
        self.voters.iter().any(|voters| voters.contains(&node))
            && !self.confirming.contains(&node)
            && !self.refusing.contains(&node)
    }

    pub(crate) fn into_confirming(self) -> BTreeSet<NodeId> {
        self.confirming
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
            if mutant!("learner_confirms") && self.confirming.len() > voters.len() / 2 {
                return true;
            }
            count > voters.len() / 2
        };
        !self.voters.is_empty() && self.voters.iter().all(has_majority)
    }
}

#[cfg(test)]
mod tests;
