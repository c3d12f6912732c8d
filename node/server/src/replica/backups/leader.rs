//! The backups of one term: finds out what the target has, and continues from there.

use std::sync::Mutex;
use std::time::Duration;

use kelp_backup::{Generation, GenerationName, History, Repository, RepositoryError};
use kelp_raft::shard::{FIRST_SHARD, ShardState};
use kelp_raft::{ArchivedEntries, ClusterId, ENTRY_REVISIONS, Raft, Revision};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::{BackupSchedule, BackupTask};
use crate::base::lock::lock;

/// The pause before a target that has failed is surveyed again.
const SURVEY_PAUSE: Duration = Duration::from_secs(2);

/// How often the first leader of a cluster looks for the announcement of its directory.
const ANNOUNCEMENT_POLL: Duration = Duration::from_millis(50);

/// The time for a majority to confirm the leader, and for the flush of a generation.
pub(super) const CLUSTER_TIME_MAX: Duration = Duration::from_mins(1);

/// Why a step has failed, for the operator.
pub(super) type Failure = String;

pub(super) struct Leader<'a> {
    pub(super) task: &'a BackupTask,
    pub(super) schedule: &'a BackupSchedule,
    /// That of this shard.
    repository: Repository,
    /// Why the archive continues no generation, until one has been added.
    pub(super) gap: Mutex<Option<Failure>>,
    /// The newest generation that the target is known to have.
    pub(super) newest: Mutex<Option<GenerationName>>,
    /// Tells the archive that it can begin.
    pub(super) pinned: Notify,
}

impl<'a> Leader<'a> {
    pub(super) fn new(task: &'a BackupTask, schedule: &'a BackupSchedule) -> Self {
        Self {
            task,
            schedule,
            repository: schedule.repository.of_shard(task.replica.raft.group()),
            gap: Mutex::default(),
            newest: Mutex::default(),
            pinned: Notify::new(),
        }
    }

    /// Never ends.
    pub(super) async fn run(self) {
        let (backups, node) = (&self.task.backups, self.task.replica.raft.status().node);
        backups.update(|progress| {
            progress.target = self.repository.target().to_string();
            (progress.node, progress.is_running) = (Some(node.get()), false);
        });
        loop {
            match self.survey().await {
                Ok(()) => tokio::select! {
                    biased;
                    () = self.archive() => backups.update(|progress| progress.is_running = false),
                    () = self.take_generations() => return,
                },
                Err(failure) => self.note_failure(failure),
            }
            sleep(SURVEY_PAUSE).await;
        }
    }

    /// Runs `work` on a thread that may hang.
    pub(super) async fn blocking<T: Send + 'static, E: ToString>(
        &self,
        work: impl FnOnce(&Repository, &Raft) -> Result<T, E> + Send + 'static,
    ) -> Result<T, Failure> {
        let repository = self.repository.clone();
        let raft = self.task.replica.raft.clone();
        let work = move || work(&repository, &raft).map_err(|error| error.to_string());
        let done = kelp_seams::blocking(&*self.schedule.executor, work).await;
        done.map_err(|_| "the node stops".to_owned())?
    }

    /// Records that no generation is being taken, and logs a cause that is new.
    pub(super) fn note_failure(&self, failure: Failure) {
        self.task.backups.update(|progress| {
            if progress.failure.as_ref() != Some(&failure) {
                tracing::error!(cause = failure, "backups fail");
            }
            (progress.failure, progress.is_running) = (Some(failure), false);
        });
    }

    /// Checks that the target holds the past of this cluster, and finds the end of its archive.
    async fn survey(&self) -> Result<(), Failure> {
        self.wait_until_announced().await?;
        let (cluster, mut states) = (self.task.cluster, self.task.replica.raft.shard_watch());
        let serves = |own: &ShardState| !own.is_undecided() && !own.is_rejoining;
        drop(
            states
                .wait_for(|own| own.as_deref().is_none_or(serves))
                .await,
        );
        let found = self.blocking(move |repository, raft| {
            if raft.group() != FIRST_SHARD {
                repository.check_cluster(cluster)?;
            }
            repository.prepare()?;
            let Some(newest) = repository.newest()? else {
                return Ok(None);
            };
            match repository.archive_end(newest.name()) {
                Err(error @ RepositoryError::Damaged { .. }) => {
                    tracing::error!(%error, "the archive cannot be continued");
                    Ok(Some((newest, None)))
                }
                end => end.map(|end| Some((newest, Some(end)))),
            }
        });
        let found = found.await?;
        // After the listing, so that the state has all that an earlier leader has archived.
        self.wait_until_current().await?;
        let name = found.as_ref().map(|(own, _)| own.name());
        let end = self.blocking(move |repository, raft| match found {
            Some((newest, end)) => own_end(raft, cluster, &newest, end),
            None => end_after_origin(repository, raft),
        });
        let archived = end.await?.map(Revision::get);
        let known = std::mem::replace(&mut *lock(&self.newest), name);
        *lock(&self.gap) = None;
        if let Some(lost) = name.or(known).filter(|_| archived.is_none()) {
            self.break_off(lost.revision);
        }
        let last_ms = name.map(|name| name.taken_ms);
        self.task.backups.update(|progress| {
            (progress.last_ms, progress.archived_revision) = (last_ms, archived);
            progress.failure = None;
        });
        Ok(())
    }

    /// Only the announced directories tell a cluster from one that has started again on empty
    /// disks. Any later cluster could continue a generation that has none.
    async fn wait_until_announced(&self) -> Result<(), Failure> {
        let directory =
            |_: &Repository, raft: &Raft| raft.state().view().directory_of(raft.status().node);
        while self.blocking(directory).await?.is_none() {
            sleep(ANNOUNCEMENT_POLL).await;
        }
        Ok(())
    }

    async fn wait_until_current(&self) -> Result<(), Failure> {
        let raft = &self.task.replica.raft;
        let current = async {
            let point = raft.read_index(CLUSTER_TIME_MAX).await?;
            raft.wait_applied(point.index, CLUSTER_TIME_MAX).await
        };
        current.await.map(drop).map_err(|error| error.to_string())
    }
}

/// The revision from which this cluster continues the archive; `None` if it cannot.
fn own_end(
    raft: &Raft,
    cluster: ClusterId,
    newest: &Generation,
    end: Option<(Option<ArchivedEntries>, Revision)>,
) -> Result<Option<Revision>, Box<dyn std::error::Error>> {
    let view = raft.state().view();
    let revision = view.revision()?;
    newest.check_next(cluster, revision, &History::of(&view)?)?;
    Ok(match end {
        Some((_, highest)) if revision < highest => {
            let text = format!(
                "the archive reaches revision {highest}, and the cluster only {revision}: it has lost data"
            );
            return Err(RepositoryError::OtherHistory(text).into());
        }
        Some((Some(last), _)) => (!differs(raft, &last)).then(|| last.through()),
        Some((None, _)) => Some(newest.name().revision),
        None => None,
    })
}

/// Like `own_end` for a shard without a generation. A child that still has its log since the split
/// continues the archive of its parent.
fn end_after_origin(
    repository: &Repository,
    raft: &Raft,
) -> Result<Option<Revision>, Box<dyn std::error::Error>> {
    let Some(origin) = raft.shard_state().and_then(|state| state.origin) else {
        return Ok(None);
    };
    let (last, _) = repository.archive_end(origin.into())?;
    let end = last.map_or(origin.revision, |last| last.through());
    if raft.entries_after(end, 0).is_err() {
        return Ok(None);
    }
    repository.continue_parent(origin)?;
    Ok(Some(end))
}

/// Whether the log has another entry in the place of the last archived one. A node with a relaxed
/// sync mode can lose entries that were archived.
fn differs(raft: &Raft, archived: &ArchivedEntries) -> bool {
    let before = Revision::new(archived.through().get() - ENTRY_REVISIONS);
    let own = raft.entries_after(before, 0).ok().flatten();
    own.is_some_and(|own| own.entries.first() != archived.entries.last())
}
