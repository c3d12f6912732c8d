//! Decides whether one state is the past of another (ADRs 70 and 71).
//!
//! Ids and revisions cannot: a cluster that starts again on empty or rolled-back disks keeps its id,
//! and repeats its revisions and terms. Backups ask here before they continue or replace anything.
//! Missing evidence is never taken as agreement.

mod position;

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use kelp_seams::mutant;

use crate::access::{ACCESS, AuditRecord};
use crate::model::{ChainHash, ClusterId, GroupId, Revision};
use crate::state::{Epoch, EpochRow, META, StateError, StateView};

pub use position::Position;

/// What a state knows of its past.
#[derive(Clone, Debug)]
pub struct Lineage {
    end: Position,
    /// By the last revision of their entries.
    chains: BTreeMap<Revision, ChainHash>,
    /// By number.
    audit_records: BTreeMap<u64, AuditRecord>,
    /// The newest epochs, by their first revisions.
    epochs: BTreeMap<Revision, Epoch>,
    /// Whether there were none before them.
    has_all_epochs: bool,
}

/// What one kind of evidence says of a position. The highest of all kinds decides.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    None,
    CommonPast,
    Proof,
    Difference,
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
    /// An epoch, an entry or an audit record differs, or is missing.
    #[error("it has lost its data, or its disks went back in time")]
    Entries,
    /// They share no epoch, directory or audit record.
    #[error("nothing shows a common past; it may have started again on empty disks")]
    NoEvidence,
}

impl Lineage {
    /// That of a state of `cluster`. It may read the disk.
    pub fn of(cluster: ClusterId, state: &StateView) -> Result<Self, StateError> {
        let records = state.audit_records(0, usize::MAX)?.into_iter();
        let rows: Vec<_> = EpochRow::all(state.engine()).collect::<Result<_, _>>()?;
        Ok(Self {
            audit_records: records.map(|record| (record.number, record)).collect(),
            has_all_epochs: rows.last().is_none_or(|oldest| oldest.number == 0),
            epochs: rows
                .iter()
                .rev()
                .map(|row| (row.epoch.first, row.epoch))
                .collect(),
            ..Position::of(cluster, state)?.into()
        })
    }

    /// The keys that are read for a lineage or a position.
    pub fn key_ranges() -> [Range<Bytes>; 2] {
        [META, ACCESS].map(|kind| Bytes::from(vec![kind])..Bytes::from(vec![kind + 1]))
    }

    /// The position of its state.
    pub fn end(&self) -> &Position {
        &self.end
    }

    /// Adds the chain hash after the entry that ends with `revision`.
    pub fn add_chain(&mut self, revision: Revision, chain: ChainHash) {
        self.chains.insert(revision, chain);
    }

    /// Whether `position` is the past of this state. Any difference overrides all agreement.
    pub fn relate(&self, position: &Position) -> Relation {
        let own = &self.end;
        if position.cluster != own.cluster {
            return Relation::Other(Divergence::Cluster(own.cluster));
        }
        if position.shard != own.shard {
            return Relation::Other(Divergence::Shard(own.shard));
        }
        let directories = self.by_directories(position);
        if directories == Evidence::Difference {
            return Relation::Other(Divergence::Directories);
        }
        if position.revision > own.revision {
            return Relation::Ahead(own.revision);
        }
        let logged = self.by_epoch(position).max(self.by_chain(position));
        match directories.max(logged).max(self.by_audit_record(position)) {
            Evidence::Difference => Relation::Other(Divergence::Entries),
            Evidence::Proof => Relation::Past,
            Evidence::CommonPast => Relation::Likely,
            Evidence::None if mutant!("no_evidence_is_past") => Relation::Past,
            Evidence::None => Relation::Other(Divergence::NoEvidence),
        }
    }

    /// An absent directory proves nothing: release 0.3.0 has restored a lost shard without any.
    fn by_directories(&self, position: &Position) -> Evidence {
        let compare = |(node, directory)| match self.end.directories.get(node) {
            Some(own) if own == directory => Evidence::CommonPast,
            Some(_) => Evidence::Difference,
            None => Evidence::None,
        };
        let compared = position.directories.iter().map(compare);
        compared.max().unwrap_or(Evidence::None)
    }

    fn by_epoch(&self, position: &Position) -> Evidence {
        let revision = position.revision;
        let own = self.epochs.range(..=revision).next_back();
        match (own.map(|(_, own)| own.until(revision)), position.epoch) {
            (Some(own), Some(other)) if own != other => Evidence::Difference,
            (Some(own), Some(_)) if own.last == revision => Evidence::Proof,
            // The position is between a blank entry and the next epoch.
            (Some(_), Some(_)) => Evidence::CommonPast,
            (Some(_), None) if position.applied.is_some() => Evidence::Difference,
            (None, Some(_)) if self.has_all_epochs => Evidence::Difference,
            _ => Evidence::None,
        }
    }

    fn by_chain(&self, position: &Position) -> Evidence {
        match position.chain.zip(self.chains.get(&position.revision)) {
            Some((chain, own)) if chain == *own => Evidence::Proof,
            Some(_) => Evidence::Difference,
            None => Evidence::None,
        }
    }

    fn by_audit_record(&self, position: &Position) -> Evidence {
        let Some(record) = &position.newest_audit_record else {
            return Evidence::None;
        };
        match self.audit_records.range(record.number..).next() {
            Some((_, own)) if own == record => Evidence::CommonPast,
            // Later records have displaced it.
            Some((number, _)) if *number > record.number => Evidence::None,
            _ => Evidence::Difference,
        }
    }
}

/// A lineage of which only the end is known.
impl From<Position> for Lineage {
    fn from(end: Position) -> Self {
        let newest = end.newest_audit_record.clone();
        Self {
            chains: end
                .chain
                .into_iter()
                .map(|chain| (end.revision, chain))
                .collect(),
            audit_records: newest
                .into_iter()
                .map(|record| (record.number, record))
                .collect(),
            epochs: end
                .epoch
                .into_iter()
                .map(|epoch| (epoch.first, epoch))
                .collect(),
            has_all_epochs: end.epoch.is_none() && end.applied.is_some(),
            end,
        }
    }
}

#[cfg(test)]
mod tests;
