//! Tracks disk damage, to decide whether a cluster must recover or may halt.
//!
//! A node that detects corruption stays out until it is replaced. The cluster must recover while a
//! majority is intact. Otherwise it may halt, but must not return wrong results. Only the number of
//! damaged nodes counts, not the number of files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use kelp_raft::NodeId;

use super::damage::{DamageDone, FileClass};

/// The limit on damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageMode {
    /// A majority of voters stays intact, so the cluster must recover.
    Recover,
    /// No limit: the cluster may halt, but must not return wrong results.
    HaltNotLie,
}

/// The behaviour required of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expectation {
    /// Once faults are healed it makes progress and has all that it acknowledged.
    MustRecover,
    /// It may halt permanently, but every reply must be correct.
    MayHalt,
}

/// The voters of a cluster and their damaged files.
#[derive(Clone, Debug)]
pub struct DamageBudget {
    mode: DamageMode,
    voters: BTreeSet<NodeId>,
    damaged: BTreeMap<NodeId, BTreeSet<PathBuf>>,
}

impl DamageBudget {
    /// A cluster without damage.
    pub fn new(mode: DamageMode, voters: impl IntoIterator<Item = NodeId>) -> Self {
        Self {
            mode,
            voters: voters.into_iter().collect(),
            damaged: BTreeMap::new(),
        }
    }

    /// Replaces the voters. During joint consensus, pass the set with the smaller majority.
    pub fn change_voters(&mut self, voters: impl IntoIterator<Item = NodeId>) {
        self.voters = voters.into_iter().collect();
    }

    /// Whether damage to a file of `class` may be done to `node` now.
    pub fn allows(&self, node: NodeId, class: FileClass) -> bool {
        // Where the damage is makes no difference yet: each class makes a node leave.
        let _ = class;
        match self.mode {
            DamageMode::HaltNotLie => true,
            DamageMode::Recover => self.is_minority(self.harmed().chain([node])),
        }
    }

    /// `node` lost all that it had.
    pub fn lost(&mut self, node: NodeId) {
        let files = self.damaged.entry(node).or_default();
        files.insert(PathBuf::from("IDENTITY"));
    }

    /// Records damage to `node`.
    ///
    /// # Panics
    /// When it was not allowed.
    pub fn record(&mut self, node: NodeId, done: &DamageDone) {
        assert!(
            self.allows(node, done.class),
            "{done} on node {node} was not allowed"
        );
        let files = self.damaged.entry(node).or_default();
        files.insert(done.path.clone());
        files.extend(done.missing_at.iter().map(|(path, _)| path.clone()));
    }

    /// Records that a damaged file of `node` was deleted before it was read.
    pub fn file_gone(&mut self, node: NodeId, path: &Path) {
        if let Some(files) = self.damaged.get_mut(&node) {
            files.remove(path);
            if files.is_empty() {
                self.damaged.remove(&node);
            }
        }
    }

    /// `node` left for good, or runs with a new directory.
    pub fn replaced(&mut self, node: NodeId) {
        self.damaged.remove(&node);
    }

    /// The damaged files of `node` that may still be there.
    pub fn damaged_files(&self, node: NodeId) -> impl Iterator<Item = &Path> {
        let files = self.damaged.get(&node).into_iter().flatten();
        files.map(PathBuf::as_path)
    }

    /// Whether `node` is damaged.
    pub fn is_damaged(&self, node: NodeId) -> bool {
        self.damaged.contains_key(&node)
    }

    /// The behaviour required of the cluster with its current damage.
    pub fn expect(&self) -> Expectation {
        if self.is_minority(self.harmed()) {
            Expectation::MustRecover
        } else {
            Expectation::MayHalt
        }
    }

    fn harmed(&self) -> impl Iterator<Item = NodeId> {
        self.damaged.keys().copied()
    }

    /// Whether a majority of voters is left without `nodes`.
    fn is_minority(&self, nodes: impl Iterator<Item = NodeId>) -> bool {
        let harmed: BTreeSet<NodeId> = nodes.filter(|node| self.voters.contains(node)).collect();
        let majority = self.voters.len() / 2 + 1;
        self.voters.len() - harmed.len() >= majority
    }
}
