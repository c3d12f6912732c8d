//! Whether committed entries are where they must be: durable on a majority of voters.

use std::collections::BTreeSet;

use kelp_raft::{InspectedMembership, InspectedPayload};
use kelp_state::{LogIndex, NodeId};

use super::{CommittedLog, InvariantViolation, Invariants, Watched};

impl Invariants {
    /// Checks that all that is committed is durable on a majority, as `witness` knows the voters
    /// or as the newest committed membership does: a change of voters that is in flight may be
    /// known to one of them only.
    pub(super) fn check_majority(&self, witness: NodeId) -> Result<(), InvariantViolation> {
        let Some(last) = self.committed.last() else {
            return Ok(());
        };
        let end = self.committed.end();
        let ends = self.nodes.iter();
        let ends: Vec<(NodeId, LogIndex)> = ends
            .map(|(node, watched)| (*node, LogIndex::new(watched.durable_end(&self.committed))))
            .collect();
        let holders = ends.iter().filter(|(_, own)| *own == end);
        let holders: Vec<NodeId> = holders.map(|(node, _)| *node).collect();
        let known = self.nodes.values().map(Watched::membership);
        let committed = newest_membership(&self.committed).into_iter();
        let mut memberships =
            committed.chain(known.filter(|membership| membership.index.is_some()));
        if memberships.any(|membership| is_majority(&holders, &membership.voters)) {
            return Ok(());
        }
        let own = self.nodes.get(&witness).map(Watched::membership);
        let voters = own.map(|membership| &membership.voters).into_iter();
        Err(InvariantViolation::NotOnMajority {
            node: witness,
            expected: last.position,
            ends,
            voters: voters
                .flatten()
                .map(|set| set.iter().copied().collect())
                .collect(),
        })
    }
}

fn newest_membership(committed: &CommittedLog) -> Option<&InspectedMembership> {
    committed
        .iter()
        .rev()
        .find_map(|entry| match &entry.payload {
            InspectedPayload::Membership(membership) => Some(membership),
            InspectedPayload::Blank | InspectedPayload::Normal(_) => None,
        })
}

/// Whether `nodes` are a majority of each of the sets.
pub(super) fn is_majority(nodes: &[NodeId], voters: &[BTreeSet<NodeId>]) -> bool {
    voters.iter().all(|set| {
        let present = nodes.iter().filter(|node| set.contains(node)).count();
        present > set.len() / 2
    })
}
