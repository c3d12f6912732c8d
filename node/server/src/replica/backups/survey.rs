//! Reads how the target ends, and decides whether this cluster continues it (ADR 70). All calls block.

use std::error::Error;

use kelp_backup::{GenerationName, Repository, RepositoryError, check_reach, check_relation};
use kelp_raft::shard::FIRST_SHARD;
use kelp_raft::{ArchiveEnd, ArchivedEntries, ClusterId, Position, Raft, Relation, Revision};

/// The newest generation of a target, and the highest revision of its archive.
pub(super) type TargetEnd = (GenerationName, Revision);

/// The newest generation, and what follows it.
pub(super) struct Found {
    name: GenerationName,
    position: Position,
    tail: Tail,
    /// The highest revision in the target, also behind a gap.
    highest: Revision,
}

/// The last segment that continues a generation.
enum Tail {
    None,
    Segment(ArchivedEntries),
    Damaged,
}

/// How a cluster continues its target.
pub(super) enum Continuation {
    /// The archive ends with this revision of its own history.
    After(Revision),
    /// The archive begins again with a generation, because nothing proves that its end is the own.
    WithGeneration,
    /// The target holds another history. Nothing is written or removed.
    Refused(RepositoryError),
}

impl Found {
    /// Prepares the target. `None` if it has no generation.
    pub(super) fn in_target(
        repository: &Repository,
        raft: &Raft,
        cluster: ClusterId,
    ) -> Result<Option<Self>, RepositoryError> {
        if raft.group() != FIRST_SHARD {
            repository.check_cluster(cluster)?;
        }
        repository.prepare()?;
        let Some(newest) = repository.newest()? else {
            return Ok(None);
        };
        let name = newest.name();
        let (tail, highest) = match repository.archive_end(name) {
            Ok((last, highest)) => (last.map_or(Tail::None, Tail::Segment), highest),
            Err(error @ RepositoryError::Damaged { .. }) => {
                tracing::error!(%error, "the archive cannot be continued");
                (Tail::Damaged, repository.highest_revision(name.revision)?)
            }
            Err(error) => return Err(error),
        };
        Ok(Some(Self {
            name,
            position: repository.position(&newest)?,
            tail,
            highest,
        }))
    }

    pub(super) fn name(&self) -> GenerationName {
        self.name
    }

    pub(super) fn end(&self) -> TargetEnd {
        (self.name, self.highest)
    }

    /// The replica must have applied all that was committed when the target was read.
    pub(super) fn continuation(
        &self,
        raft: &Raft,
        cluster: ClusterId,
    ) -> Result<Continuation, Box<dyn Error>> {
        let relation = raft.relate(cluster, &self.position)?;
        let revision = raft.state().view().revision()?;
        let checked = check_relation(&self.position, relation);
        if let Err(error) = checked.and_then(|()| check_reach(self.highest, revision)) {
            return Ok(Continuation::Refused(error));
        }
        let refused = |text| Continuation::Refused(RepositoryError::OtherHistory(text));
        Ok(match &self.tail {
            Tail::Segment(last) => match raft.compare_archive(last)? {
                ArchiveEnd::Own => Continuation::After(last.through()),
                ArchiveEnd::Broken => Continuation::WithGeneration,
                ArchiveEnd::Forked => refused(format!(
                    "the archive has other changes up to revision {} than the cluster: its disks went back in time",
                    last.through()
                )),
            },
            Tail::None if relation == Relation::Past => Continuation::After(self.name.revision),
            Tail::None | Tail::Damaged => Continuation::WithGeneration,
        })
    }
}

impl Continuation {
    /// For a shard without a generation. A child that still has its log since the split continues
    /// the archive of its parent.
    pub(super) fn of_origin(repository: &Repository, raft: &Raft) -> Result<Self, Box<dyn Error>> {
        // Segments are written while a first generation is copied. They would follow the new one.
        let revision = raft.state().view().revision()?;
        if let Err(error) = check_reach(repository.highest_revision(revision)?, revision) {
            return Ok(Self::Refused(error));
        }
        let Some(origin) = raft.shard_state().and_then(|state| state.origin) else {
            return Ok(Self::WithGeneration);
        };
        let (last, _) = repository.archive_end(origin.into())?;
        let end = last
            .as_ref()
            .map_or(origin.revision, ArchivedEntries::through);
        let compared = last.map_or(Ok(ArchiveEnd::Own), |last| raft.compare_archive(&last))?;
        if compared != ArchiveEnd::Own || raft.entries_after(end, 0).is_err() {
            return Ok(Self::WithGeneration);
        }
        repository.continue_parent(origin)?;
        Ok(Self::After(end))
    }
}

/// The text of a target with another history, and the way out.
pub(super) fn refusal(error: &RepositoryError) -> String {
    format!("{error}; set backup_to to another directory or prefix")
}
