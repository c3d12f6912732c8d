//! Decides, without I/O, whether a starting node may join Raft or its disk was rolled back.

use std::collections::{BTreeMap, BTreeSet};

use kelp_state::{Boot, NodeId};

use super::position::{DiskPosition, FoundDisk};

/// A peer's report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PositionReport {
    /// This node's disk position as the peer remembers it.
    pub(super) remembered: DiskPosition,
    /// Whether it hears from a leader, or leads.
    pub(super) has_leader: bool,
}

/// The inputs of the decision.
pub(super) struct StartCheck<'a> {
    pub(super) own: NodeId,
    pub(super) disk: FoundDisk,
    /// Whether this start has created the directory. A boot counter of 0 does not prove that.
    pub(super) is_new: bool,
    /// The highest boot of this node that has sent a write, according to its own state and log.
    pub(super) wrote: Boot,
    /// The voter sets in its log. An election needs a majority of each.
    pub(super) voters: &'a [BTreeSet<NodeId>],
    /// All other nodes that it knows.
    pub(super) others: &'a BTreeSet<NodeId>,
    pub(super) heard: &'a BTreeMap<NodeId, PositionReport>,
    /// Whether live members had time to reply. The check then proceeds without the others, so that
    /// a permanently lost node does not block it, and misses a rollback that only they know of.
    pub(super) had_time: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// More nodes have to answer.
    Wait,
    /// No peer that replied knows a later position than the disk has.
    Proceed,
    /// The disk was rolled back.
    RolledBack {
        /// The peer that reported it, or this node if its own data shows it.
        by: NodeId,
        /// The position that the peer remembers.
        known: DiskPosition,
    },
}

impl StartCheck<'_> {
    pub(super) fn verdict(&self) -> Verdict {
        // The counter alone can go back, also on a node that has no peer to ask.
        let wrote = DiskPosition {
            boot: self.wrote,
            last: None,
        };
        let reports = self.heard.iter().map(|(by, heard)| (*by, heard.remembered));
        let missed = reports
            .chain([(self.own, wrote)])
            .filter(|(_, known)| self.disk.lacks(known));
        let latest = missed.reduce(|one, other| {
            if one.1.later(other.1) == one.1 {
                one
            } else {
                other
            }
        });
        if let Some((by, known)) = latest {
            return Verdict::RolledBack { by, known };
        }
        let is_alone =
            self.voters.iter().all(|set| set.iter().eq([&self.own])) && !self.voters.is_empty();
        let have_all = !self.others.is_empty()
            && self
                .others
                .iter()
                .all(|other| self.heard.contains_key(other));
        if self.is_new || is_alone || have_all {
            return Verdict::Proceed;
        }
        let has_leader = self.heard.values().any(|heard| heard.has_leader);
        if self.had_time && (has_leader || self.is_majority()) {
            return Verdict::Proceed;
        }
        Verdict::Wait
    }

    /// Whether this node and those that replied could elect a leader.
    fn is_majority(&self) -> bool {
        self.voters.iter().all(|set| {
            let present = set
                .iter()
                .filter(|node| **node == self.own || self.heard.contains_key(node));
            2 * present.count() > set.len()
        })
    }
}

#[cfg(test)]
mod tests;
