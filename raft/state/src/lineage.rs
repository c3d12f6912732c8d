//! Decides whether one state is the past of another (ADR 70).
//!
//! Ids and revisions cannot: a cluster that starts again on empty or rolled-back disks keeps its id,
//! and repeats its revisions and terms. Backups ask here before they continue or replace anything.
//! Missing evidence is never taken as agreement.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use kelp_storage::DatabaseId;

use crate::access::{ACCESS, AuditCounts, AuditRecord};
use crate::model::{ChainHash, ClusterId, GroupId, NodeId, Revision};
use crate::shard::FIRST_SHARD;
use crate::state::{AppliedRecord, META, StateError, StateView};

/// What identifies the end of a state within its history.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Position {
    /// Its cluster.
    pub cluster: ClusterId,
    /// Its shard.
    pub shard: GroupId,
    /// Its last revision.
    pub revision: Revision,
    /// Its last entry and the time after it, if they are known.
    pub applied: Option<AppliedRecord>,
    /// The chain hash after that entry, if it is known.
    pub chain: Option<ChainHash>,
    /// The data directories that its nodes have announced. They are random, and never change.
    pub directories: BTreeMap<NodeId, DatabaseId>,
    /// Each `kelp backup` writes one, so this tells most rollbacks.
    pub newest_audit_record: Option<AuditRecord>,
}

/// What a state knows of its past.
#[derive(Clone, Debug)]
pub struct Lineage {
    end: Position,
    /// By the last revision of their entries.
    chains: BTreeMap<Revision, ChainHash>,
    /// By number.
    audit_records: BTreeMap<u64, AuditRecord>,
}

/// How a position relates to a lineage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// It is the past of the lineage, or its end.
    Past,
    /// Both have a common past and nothing differs. A rollback of the disks may have gone unnoticed.
    Likely,
    /// It has a higher revision than this one, which ends the lineage.
    Ahead(Revision),
    /// It is of another history, or nothing shows that it is not.
    Other(Divergence),
}

/// Why a position is not the past of a lineage. The text is about the cluster of the lineage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Divergence {
    /// The lineage is of this other cluster.
    #[error("the node belongs to cluster {0}")]
    Cluster(ClusterId),
    /// The lineage is of this other shard.
    #[error("the node belongs to shard {0}")]
    Shard(GroupId),
    /// A node has another data directory.
    #[error("it has started again on empty disks")]
    Directories,
    /// An entry or an audit record differs, or is missing.
    #[error("it has lost its data, or its disks went back in time")]
    Entries,
    /// They share no directory and no audit record.
    #[error("nothing shows a common past; it may have started again on empty disks")]
    NoEvidence,
}

impl Position {
    /// A position of which nothing else is known.
    pub fn new(cluster: ClusterId, shard: GroupId, revision: Revision) -> Self {
        Self {
            cluster,
            shard,
            revision,
            applied: None,
            chain: None,
            directories: BTreeMap::new(),
            newest_audit_record: None,
        }
    }

    /// The end of a state of `cluster`. It may read the disk.
    pub fn of(cluster: ClusterId, state: &StateView) -> Result<Self, StateError> {
        let applied = state.applied_record()?;
        let index = applied.map(|applied| applied.position.index);
        let chain = state.chain_record()?.filter(|own| Some(own.index) == index);
        let newest_number = AuditCounts::load(state.engine())?.end().saturating_sub(1);
        Ok(Self {
            cluster,
            shard: state.shard_state()?.map_or(FIRST_SHARD, |state| state.own),
            revision: state.revision()?,
            applied,
            chain: chain.map(|chain| chain.hash),
            directories: state.directories()?,
            newest_audit_record: state.audit_records(newest_number, 1)?.pop(),
        })
    }
}

impl Lineage {
    /// That of a state of `cluster`. It may read the disk.
    pub fn of(cluster: ClusterId, state: &StateView) -> Result<Self, StateError> {
        let records = state.audit_records(0, usize::MAX)?.into_iter();
        Ok(Self {
            audit_records: records.map(|record| (record.number, record)).collect(),
            ..Position::of(cluster, state)?.into()
        })
    }

    /// The keys that are read for a lineage or a position.
    pub fn key_ranges() -> [Range<Bytes>; 2] {
        [META, ACCESS].map(|kind| Bytes::from(vec![kind])..Bytes::from(vec![kind + 1]))
    }

    /// Adds the chain hash after the entry that ends with `revision`.
    pub fn add_chain(&mut self, revision: Revision, chain: ChainHash) {
        self.chains.insert(revision, chain);
    }

    /// Whether `position` is the past of this state. A differing hash overrides all agreement.
    pub fn relate(&self, position: &Position) -> Relation {
        let own = &self.end;
        if position.cluster != own.cluster {
            return Relation::Other(Divergence::Cluster(own.cluster));
        }
        if position.shard != own.shard {
            return Relation::Other(Divergence::Shard(own.shard));
        }
        // An absent directory proves nothing: release 0.3.0 has restored a lost shard without any.
        let mut shares_directory = false;
        for (node, directory) in &position.directories {
            match own.directories.get(node) {
                Some(own) if own != directory => return Relation::Other(Divergence::Directories),
                found => shares_directory |= found.is_some(),
            }
        }
        if position.revision > own.revision {
            return Relation::Ahead(own.revision);
        }
        match position.chain.zip(self.chains.get(&position.revision)) {
            Some((chain, own)) if chain == *own => return Relation::Past,
            Some(_) => return Relation::Other(Divergence::Entries),
            None => {}
        }
        let mut shares_record = false;
        if let Some(record) = &position.newest_audit_record {
            match self.audit_records.range(record.number..).next() {
                Some((_, own)) if own == record => shares_record = true,
                // Later records have displaced it.
                Some((number, _)) if *number > record.number => {}
                _ => return Relation::Other(Divergence::Entries),
            }
        }
        if shares_directory || shares_record {
            Relation::Likely
        } else {
            Relation::Other(Divergence::NoEvidence)
        }
    }
}

/// A lineage of which only the end is known.
impl From<Position> for Lineage {
    fn from(end: Position) -> Self {
        let newest = end.newest_audit_record.clone();
        Self {
            chains: BTreeMap::from_iter(end.chain.map(|chain| (end.revision, chain))),
            audit_records: BTreeMap::from_iter(newest.map(|record| (record.number, record))),
            end,
        }
    }
}

#[cfg(test)]
mod tests;
