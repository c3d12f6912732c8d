//! Reads how the target ends, and finds out whether and where this cluster continues it (ADR 71).

use kelp_admin::lock::lock;
use kelp_backup::{Admission, EarlierEnd, GenerationName, RepositoryError, TargetEnd, Writer};
use kelp_raft::{ArchiveEnd, ArchivedEntries, Raft};
use kelp_state::{ClusterId, Position, Relation, Revision};

use super::leader::{Failure, Leader, Part};

/// The newest generation of a target, and its highest revision.
pub(super) type EndMark = (Option<GenerationName>, Revision);

/// How a cluster continues its target.
pub(super) struct Continuation {
    pub(super) admission: Admission,
    /// The archive ends with this revision of its own history. With `None`, nothing proves that, and
    /// it begins again with a generation.
    archived: Option<Revision>,
}

impl Leader<'_> {
    pub(super) async fn read_end(&self) -> Result<TargetEnd, Failure> {
        let origin = self
            .task
            .replica
            .raft
            .shard_state()
            .and_then(|state| state.origin);
        let end = self
            .repository
            .end(origin.map(|origin| origin.revision))
            .await;
        end.map_err(|error| text_of(&error))
    }

    /// Makes the archive continue the target. Nothing is written to one with another history.
    /// Returns `None` if this leader has added a generation since it had `added_count`, before `end`.
    pub(super) async fn survey(
        &self,
        end: TargetEnd,
        added_count: u64,
    ) -> Result<Option<Writer>, Failure> {
        let (newest, raft) = (end.newest(), &self.task.replica.raft);
        // After the listing, so that the state has all that an earlier leader has archived.
        self.wait_until_current().await?;
        let Continuation {
            admission,
            mut archived,
        } = self.admit(end).await?;
        let origin = raft
            .shard_state()
            .and_then(|state| state.origin)
            .filter(|_| newest.is_none());
        if let Some(origin) = origin {
            // A child that still has its log since the split continues the archive of its parent.
            let end = archived.or((!admission.has_tail()).then_some(origin.revision));
            let has_log = move |raft: &Raft| {
                Ok::<_, Failure>(end.filter(|end| raft.entries_after(*end, 0).is_ok()))
            };
            archived = self.blocking(has_log).await?;
        }
        if let Some(newest) = archived.filter(|_| newest.is_some() && !admission.has_tail()) {
            archived = Some(self.resumed_before(newest).await?.unwrap_or(newest));
        }
        let writer = admission.open().await.map_err(|error| text_of(&error))?;
        let origin = origin.filter(|_| archived.is_some());
        if let Some(origin) = origin {
            writer
                .continue_parent(origin)
                .await
                .map_err(|error| error.to_string())?;
        }
        let (known, copying) = {
            let mut state = self.state();
            if state.added_count != added_count {
                return Ok(None);
            }
            (state.has_origin, state.needs_survey) = (origin.is_some(), false);
            (std::mem::replace(&mut state.newest, newest), state.copying)
        };
        self.task.backups.update(|progress| {
            progress.last_ms = newest.map(|name| name.taken_ms);
            progress.archived_revision = archived.or(copying).map(Revision::get);
        });
        match newest.or(known).filter(|_| archived.is_none()) {
            Some(lost) => self.break_off(lost.revision),
            None => self.note(Part::Gap, None),
        }
        Ok(Some(writer))
    }

    /// The end of an archive of this history that has not reached the generation at `newest`, if the log
    /// still continues it.
    async fn resumed_before(&self, newest: Revision) -> Result<Option<Revision>, Failure> {
        let (end, cluster) = (self.repository.end_before(newest).await, self.task.cluster);
        let Some(end) = end.map_err(|error| text_of(&error))? else {
            return Ok(None);
        };
        self.blocking(move |raft| {
            let (revision, is_own) = match end {
                EarlierEnd::Position(position, entries) => {
                    let relation = raft
                        .relate(cluster, &position)
                        .map_err(|error| error.to_string())?;
                    // Without epochs, only the log proves a segment after a restart.
                    let compared = entries.map(|own| raft.compare_archive(&own)).transpose();
                    let is_in_log = matches!(
                        compared.map_err(|error| error.to_string())?,
                        Some(ArchiveEnd::Own)
                    );
                    (position.revision, relation == Relation::Past || is_in_log)
                }
                EarlierEnd::Origin(origin) => (
                    origin.revision,
                    raft.shard_state().and_then(|state| state.origin) == Some(origin),
                ),
            };
            Ok::<_, Failure>(
                (is_own && raft.entries_after(revision, 0).is_ok()).then_some(revision),
            )
        })
        .await
    }

    /// The replica must have applied all that was committed when `end` was read.
    pub(super) async fn admit(&self, end: TargetEnd) -> Result<Continuation, Failure> {
        let (backups, cluster) = (&self.task.backups, self.task.cluster);
        let mark = (end.newest(), end.highest());
        let known = lock(&backups.refused).clone();
        let cause = match known.filter(|(refused, _)| *refused == mark && mark.0.is_some()) {
            Some((_, cause)) => cause,
            None => match self
                .blocking(move |raft| Ok::<_, Failure>(continuation(raft, cluster, end)))
                .await?
            {
                Err(error @ RepositoryError::OtherHistory(_)) => text_of(&error),
                found => return found.map_err(|error| error.to_string()),
            },
        };
        *lock(&backups.refused) = Some((mark, cause.clone()));
        backups.update(|progress| {
            (progress.restorable_revision, progress.restorable_ms) = (None, None);
            (progress.restorable_since_ms, progress.missing) = (None, None);
        });
        Err(cause)
    }
}

fn continuation(
    raft: &Raft,
    cluster: ClusterId,
    end: TargetEnd,
) -> Result<Continuation, RepositoryError> {
    let unreadable = |error: &dyn std::error::Error| RepositoryError::Source(error.to_string());
    let own = Position::of(cluster, &raft.state().view()).map_err(|error| unreadable(&error))?;
    let relate = |position: &Position| {
        raft.relate(cluster, position)
            .map_err(|error| unreadable(&error))
    };
    let admission = end.admit(own, false, relate)?;
    let is_own = |last: &ArchivedEntries| match raft
        .compare_archive(last)
        .map_err(|error| unreadable(&error))?
    {
        ArchiveEnd::Own => Ok(true),
        ArchiveEnd::Broken => Ok(false),
        ArchiveEnd::Forked => Err(RepositoryError::OtherHistory(format!(
            "the archive has other changes up to revision {} than the cluster: its disks went back in time",
            last.through()
        ))),
    };
    let archived = admission.archived(is_own)?;
    Ok(Continuation {
        admission,
        archived,
    })
}

/// For a target with another history, the text has the way out.
pub(super) fn text_of(error: &RepositoryError) -> Failure {
    match error {
        RepositoryError::OtherHistory(_) => {
            format!("{error}; set backup_to to another directory or prefix")
        }
        _ => error.to_string(),
    }
}
