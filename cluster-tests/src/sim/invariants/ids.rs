//! Checks that a removed node's id is not reused, except by that node on its own directory.

use std::collections::BTreeSet;

use kelp_raft::InspectedPayload;
use kelp_state::{LogIndex, NodeId};

use super::InvariantViolation;

/// Current and former members, according to the committed log.
#[derive(Debug, Default)]
pub(super) struct Ids {
    members: BTreeSet<NodeId>,
    gone: BTreeSet<NodeId>,
    /// Nodes that may rejoin with the same id.
    renewed: BTreeSet<NodeId>,
}

impl Ids {
    /// `node` has kept its identity and its votes, and may leave and come back.
    pub(super) fn renewed(&mut self, node: NodeId) {
        self.renewed.insert(node);
    }

    /// Checks the next committed entry.
    pub(super) fn note(
        &mut self,
        index: LogIndex,
        payload: &InspectedPayload,
    ) -> Result<(), InvariantViolation> {
        let InspectedPayload::Membership(membership) = payload else {
            return Ok(());
        };
        let members = &membership.members;
        let mut back = members.intersection(&self.gone);
        if let Some(node) = back.find(|node| !self.renewed.contains(node)) {
            return Err(InvariantViolation::IdReused { node: *node, index });
        }
        self.gone.extend(self.members.difference(members));
        self.members.clone_from(members);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use kelp_raft::InspectedMembership;

    use super::*;

    #[test]
    fn an_id_that_left_must_not_come_back() {
        let mut ids = Ids::default();
        let mut note = |index: u64, members: &[u16]| {
            let payload = InspectedPayload::Membership(InspectedMembership {
                index: None,
                voters: Vec::new(),
                members: members.iter().copied().map(NodeId::new).collect(),
            });
            ids.note(LogIndex::new(index), &payload)
        };
        assert!(note(0, &[1, 2, 3]).is_ok());
        assert!(note(1, &[1, 2, 3, 4]).is_ok());
        assert!(note(2, &[1, 2, 3]).is_ok());
        assert!(note(3, &[1, 2, 3, 5]).is_ok());
        let expected = InvariantViolation::IdReused {
            node: NodeId::new(4),
            index: LogIndex::new(4),
        };
        assert_eq!(
            note(4, &[1, 2, 3, 4]).unwrap_err().to_string(),
            expected.to_string()
        );
    }
}
