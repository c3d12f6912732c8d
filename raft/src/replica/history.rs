//! Compares a backup, or the end of an archive, with the history of this replica (ADR 70).
//!
//! A replica knows more than its state: the hashes of its last entries, and its log.

use kelp_state::{
    BLANK, ChainHash, ClusterId, Divergence, Entry, GroupId, KnownFeatures, Lineage, LogIndex,
    Position, Relation, Revision, StateReader, StateView, is_entry,
};
use kelp_storage::Database;
use kelp_storage::raft::{LogEntry, LogNumber};

use super::archive::{ArchiveError, ArchivedEntries, ENTRY_REVISIONS, index_after};
use super::survivor::RecoverError;
use super::{Raft, Replay, decode_owner};
use crate::log::store::READ_BYTES_MAX;

/// Whether a replica may add its entries to an archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchiveEnd {
    /// The archive ends with an entry of this replica.
    Own,
    /// Nothing is left to compare, or a relaxed sync mode has lost the entry (ADR 24).
    Broken,
    /// The replica has other entries there.
    Forked,
}

impl Raft {
    /// Whether `position` is the past of this replica of `cluster`. It may read the disk.
    pub fn relate(
        &self,
        cluster: ClusterId,
        position: &Position,
    ) -> Result<Relation, ArchiveError> {
        let view = self.inner.state.view();
        let mut lineage = Lineage::of(cluster, &view)?;
        if let Some(chain) = self.chain_through(&view, position.revision)? {
            lineage.add_chain(position.revision, chain);
        }
        let relation = lineage.relate(position);
        let (Relation::Likely, Some(last)) = (relation, position.applied) else {
            return Ok(relation);
        };
        // A start forgets the hashes. Another history hardly has the same term and millisecond.
        let Some(own) = self.entry_through(position.revision)? else {
            return Ok(relation);
        };
        let stamp = Entry::decode(&own.payload).ok().map(|entry| entry.stamp);
        Ok(
            if own.position() != last.position || stamp > Some(last.time.clock) {
                Relation::Other(Divergence::Entries)
            } else if stamp == Some(last.time.clock) {
                Relation::Past
            } else {
                relation
            },
        )
    }

    /// Compares the last entries of an archive, which this replica has passed. It may read the disk.
    pub fn compare_archive(&self, last: &ArchivedEntries) -> Result<ArchiveEnd, ArchiveError> {
        let mut through = last.through();
        let own_chain = self.chain_through(&self.inner.state.view(), through)?;
        let is_same_chain = last.chain.zip(own_chain).map(|(other, own)| other == own);
        if is_same_chain == Some(true) {
            return Ok(ArchiveEnd::Own);
        }
        // Blanks and memberships have no stamp, and so can be equal in two histories.
        for archived in last.entries.iter().rev() {
            match self.entry_through(through)? {
                Some(own) if own != *archived && own.payload == [BLANK][..] => {
                    return Ok(ArchiveEnd::Broken);
                }
                Some(own) if own != *archived => return Ok(ArchiveEnd::Forked),
                Some(own) if !is_entry(&own.payload) => {}
                Some(_) if is_same_chain.is_none() => return Ok(ArchiveEnd::Own),
                _ => break,
            }
            through = Revision::new(through.get() - ENTRY_REVISIONS);
        }
        Ok(is_same_chain.map_or(ArchiveEnd::Broken, |_| ArchiveEnd::Forked))
    }

    /// The hash after the applied entry that ends with `revision`, if it is recent.
    fn chain_through(
        &self,
        view: &StateView,
        revision: Revision,
    ) -> Result<Option<ChainHash>, ArchiveError> {
        let is_applied = revision <= view.revision()?;
        let Some(before) = start_of(revision).filter(|_| is_applied) else {
            return Ok(None);
        };
        let index = index_after(view, before)?;
        Ok(index.and_then(|index| self.inner.published.chains.at(index)))
    }

    /// The applied entry that ends with `revision`, if the log has it.
    fn entry_through(&self, revision: Revision) -> Result<Option<LogEntry>, ArchiveError> {
        let read = start_of(revision).map(|before| self.entries_after(before, 0));
        match read.transpose() {
            Err(ArchiveError::Discarded(_)) => Ok(None),
            read => Ok(read?
                .flatten()
                .and_then(|own| own.entries.into_iter().next())),
        }
    }
}

/// The position of a stopped node after all entries that it knows to be committed. It changes nothing.
///
/// # Errors
/// See [`RecoverError`].
pub fn committed_position(
    database: &Database,
    group: GroupId,
    known: KnownFeatures,
) -> Result<Position, RecoverError> {
    let (_, cluster) = decode_owner(database.owner().ok_or(RecoverError::NoMember)?)?;
    let log = database.log(LogNumber::new(group.get()))?;
    let state = StateReader::open(database, group)?;
    let mut position = Position::of(cluster, &state.view())?;
    let mut trial = Replay::new(state.keyspace().clone(), known)?.trial();
    let mut next = state.applied()?.map_or(LogIndex::new(0), LogIndex::next);
    let end = log.committed().map_or(next, |last| last.index.next());
    while next < end {
        let entries = log.read(next..end, READ_BYTES_MAX)?;
        let unusable = || RecoverError::Log(format!("entry {next} cannot be applied"));
        for entry in &entries {
            trial.apply(entry)?.then_some(()).ok_or_else(unusable)?;
        }
        next = entries.last().ok_or_else(unusable)?.index.next();
        (position.revision, position.epoch) = (trial.revision(), trial.epoch());
        (position.applied, position.chain) = (None, Some(trial.chain_hash()));
    }
    Ok(position)
}

/// The last revision before the entry that ends with `revision`.
fn start_of(revision: Revision) -> Option<Revision> {
    let before = revision.get().checked_sub(ENTRY_REVISIONS);
    before.map(Revision::new)
}
