//! The backups of one term: finds out what the target has, and continues from there.

use std::sync::Mutex;
use std::time::Duration;

use kelp_backup::{GenerationName, Repository};
use kelp_raft::Raft;
use kelp_raft::shard::ShardState;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::survey::{Continuation, Found, refusal};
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
        let found =
            self.blocking(move |repository, raft| Found::in_target(repository, raft, cluster));
        let found = found.await?;
        let (name, end) = (
            found.as_ref().map(Found::name),
            found.as_ref().map(Found::end),
        );
        if let Some((refused, cause)) = &*lock(&self.task.backups.refused)
            && Some(*refused) == end
        {
            return Err(cause.clone());
        }
        // After the listing, so that the state has all that an earlier leader has archived.
        self.wait_until_current().await?;
        let continuation = self.blocking(move |repository, raft| match found {
            Some(found) => found.continuation(raft, cluster),
            None => Continuation::of_origin(repository, raft),
        });
        let archived = match continuation.await? {
            Continuation::After(revision) => Some(revision.get()),
            Continuation::WithGeneration => None,
            Continuation::Refused(error) => {
                let cause = refusal(&error);
                *lock(&self.task.backups.refused) = end.map(|end| (end, cause.clone()));
                return Err(cause);
            }
        };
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
