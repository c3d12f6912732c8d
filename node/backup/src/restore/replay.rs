//! Applies the segments of a plan, and compares the result with the hashes of the old cluster.
//!
//! A hash covers all entries before it, so it also shows that the archive continues the generation.
//! A restore that ends within a segment reaches that hash in a trial.

use kelp_raft::{ArchivedEntries, ChainHash, ClusterId, ENTRY_REVISIONS, Replay, Revision, Until};
use kelp_storage::LogEntry;

use super::{Plan, Reach, not_covered};
use crate::error::{RepositoryError, Result, time_text};
use crate::repository::LOG;
use crate::segment::SegmentName;

impl Plan {
    /// Returns the last revision that the generation has, or that a hash has confirmed.
    pub(super) fn replay(&self, replay: &mut Replay) -> Result<Revision> {
        let mut confirmed = replay.revision();
        if let Some(parent) = &self.parent {
            confirmed = parent.replay(replay)?;
            replay.enter_child(self.repository.shard())?;
        }
        match self.until {
            Some(Until::Revision(revision)) if revision == replay.revision() => {
                return Ok(confirmed);
            }
            // The node's clock, which dates the generation, was behind that of the cluster.
            Some(Until::Time(time_ms)) if time_ms < replay.time_ms() => {
                return Err(RepositoryError::NotCovered(format!(
                    "the generation for that time has changes up to {}: name a revision, or an earlier time",
                    time_text(replay.time_ms())
                )));
            }
            _ => {}
        }
        for (at, name) in self.segments.iter().enumerate() {
            let archived = self.read(*name)?;
            for entry in entries_after(&archived, replay.revision()) {
                if self.until.is_some_and(|until| replay.ends_at(entry, until)) {
                    let is_confirmed =
                        self.try_rest(replay, &archived, &self.segments[at + 1..])?;
                    replay.apply(entry, self.until)?;
                    return Ok(if is_confirmed {
                        replay.revision()
                    } else {
                        confirmed
                    });
                }
                replay.apply(entry, None)?;
            }
            if self.confirms(&archived, replay.chain_hash())? {
                confirmed = replay.revision();
            }
        }
        match self.until {
            // Without a later entry or generation, nothing shows that the archive has all up to that time.
            Some(Until::Time(time_ms))
                if time_ms > replay.time_ms()
                    && time_ms != self.reach.generation.taken_ms
                    && self.next_revision != Some(replay.revision()) =>
            {
                Err(not_covered(Reach {
                    time_ms: replay.time_ms(),
                    ..self.reach
                }))
            }
            _ => Ok(confirmed),
        }
    }

    /// Continues in a trial, through `current` and if need be the `later` segments, up to the next
    /// hash. Returns false if none is reached.
    fn try_rest(
        &self,
        replay: &Replay,
        current: &ArchivedEntries,
        later: &[SegmentName],
    ) -> Result<bool> {
        let (mut trial, mut revision) = (replay.trial(), replay.revision());
        let later = later.iter().map(|name| self.read(*name));
        for archived in std::iter::once(Ok(current.clone())).chain(later) {
            let archived = match archived {
                // The restore does not need its entries.
                Err(RepositoryError::Damaged { .. }) => break,
                archived => archived?,
            };
            for entry in entries_after(&archived, revision) {
                if !trial.apply(entry)? {
                    return Ok(false);
                }
            }
            if self.confirms(&archived, trial.chain_hash())? {
                return Ok(true);
            }
            revision = archived.through();
        }
        Ok(false)
    }

    fn read(&self, name: SegmentName) -> Result<ArchivedEntries> {
        let (cluster, archived) = self.repository.segment(name)?;
        if cluster != ClusterId::new(self.generation.backup.owner) {
            return Err(self.damaged(name, "it is of another cluster"));
        }
        Ok(archived)
    }

    /// Whether the segment has a hash. Fails if that is not `replayed`.
    fn confirms(&self, archived: &ArchivedEntries, replayed: ChainHash) -> Result<bool> {
        match archived.chain {
            Some(chain) if chain != replayed => Err(self.damaged(
                SegmentName::of(archived),
                "its entries give another state than they gave on the node; it may be from after a rollback of the disks",
            )),
            chain => Ok(chain.is_some()),
        }
    }

    fn damaged(&self, name: SegmentName, fault: &'static str) -> RepositoryError {
        self.repository.damaged(&format!("{LOG}/{name}"), fault)
    }
}

/// Segments overlap each other after a change of the leader, and the generation always.
fn entries_after(archived: &ArchivedEntries, revision: Revision) -> &[LogEntry] {
    let applied = revision.get().saturating_sub(archived.after.get()) / ENTRY_REVISIONS;
    let applied = usize::try_from(applied).unwrap_or(usize::MAX);
    archived.entries.get(applied..).unwrap_or_default()
}
