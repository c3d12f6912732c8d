//! Tracks disk damage, to decide whether a cluster must recover or may halt.
//!
//! A node that detects corruption stays out until it is replaced. The cluster must recover while a
//! majority is intact. Otherwise it may halt, but must not return wrong results. Only the number of
//! damaged nodes counts, not the number of files.

use std::collections::BTreeSet;

use kelp_state::NodeId;

/// The limit on damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageMode {
    /// A majority of voters stays intact, so the cluster must recover.
    Recover,
    /// No limit: the cluster may halt, but must not return wrong results.
    HaltNotLie,
}

/// The voters of a cluster and its damaged nodes.
#[derive(Clone, Debug)]
pub(crate) struct DamageBudget {
    mode: DamageMode,
    voters: BTreeSet<NodeId>,
    damaged: BTreeSet<NodeId>,
}

impl DamageBudget {
    /// A cluster without damage.
    pub(crate) fn new(mode: DamageMode, voters: impl IntoIterator<Item = NodeId>) -> Self {
        Self {
            mode,
            voters: voters.into_iter().collect(),
            damaged: BTreeSet::new(),
        }
    }

    /// Whether `node` may be damaged now.
    pub(crate) fn allows(&self, node: NodeId) -> bool {
        let mut after = self.clone();
        after.record(node);
        self.mode == DamageMode::HaltNotLie || !after.may_halt()
    }

    /// Records that `node` has damaged data, or has lost data.
    pub(crate) fn record(&mut self, node: NodeId) {
        self.damaged.insert(node);
    }

    /// Whether `node` is damaged.
    pub(crate) fn is_damaged(&self, node: NodeId) -> bool {
        self.damaged.contains(&node)
    }

    /// Whether no majority of the voters is intact. Otherwise the cluster must recover.
    pub(crate) fn may_halt(&self) -> bool {
        self.voters.difference(&self.damaged).count() <= self.voters.len() / 2
    }
}
