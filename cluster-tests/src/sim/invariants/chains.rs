//! Checks that the chain hash at each entry is the same on all nodes and across restarts.

use std::collections::BTreeMap;

use kelp_raft::Inspection;
use kelp_state::{ChainHash, LogIndex, NodeId};

use super::InvariantViolation;

/// The first hash seen at each entry, and the node that had it.
#[derive(Debug, Default)]
pub(super) struct Chains(BTreeMap<LogIndex, (NodeId, ChainHash)>);

impl Chains {
    /// Compares the hash of a node with what was seen at the same entry before.
    pub(super) fn note(
        &mut self,
        node: NodeId,
        inspection: &Inspection,
    ) -> Result<(), InvariantViolation> {
        let Some(index) = inspection.applied else {
            return Ok(());
        };
        let found = inspection.chain;
        let (first, expected) = *self.0.entry(index).or_insert((node, found));
        if expected == found {
            return Ok(());
        }
        Err(InvariantViolation::ChainDiffers {
            node,
            index,
            first,
            expected,
            found,
        })
    }
}
