//! Counts of a run's operations by outcome.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use kelp_wire::NodeId;

use crate::lock;

/// Numbers of operations by outcome. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    inner: Arc<Mutex<Counts>>,
}

/// A snapshot of the counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Begun.
    pub invoked: u64,
    /// Executed, with a reply.
    pub acknowledged: u64,
    /// Surely not executed.
    pub failed: u64,
    /// With an unknown outcome.
    pub unknown: u64,
    /// Of the acknowledged, those of clients that know one node only.
    pub by_node: BTreeMap<NodeId, u64>,
    /// Of the acknowledged, by kind.
    pub by_kind: BTreeMap<&'static str, u64>,
}

impl Tally {
    /// The numbers now.
    pub fn counts(&self) -> Counts {
        self.lock().clone()
    }

    /// How many operations have been acknowledged.
    pub fn acknowledged(&self) -> u64 {
        self.lock().acknowledged
    }

    /// The numbers, to change them.
    pub fn lock(&self) -> MutexGuard<'_, Counts> {
        lock(&self.inner)
    }
}
