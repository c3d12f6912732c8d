//! The backups of one term: what its three loops share, and what they report.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_backup::{GenerationName, Repository};
use kelp_raft::Raft;
use kelp_state::Revision;
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

use super::health::Appended;
use super::{BackupSchedule, BackupTask};

/// How often the first leader of a cluster looks for the announcement of its directory.
const READINESS_POLL: Duration = Duration::from_millis(50);

/// The time for a majority to confirm the leader, and for the flush of a generation.
pub(super) const CLUSTER_TIME_MAX: Duration = Duration::from_mins(1);

/// Several nodes may stop at once, and each changes the target under the others.
const LAST_TRIES_MAX: usize = 3;

/// Why a step has failed, for the operator.
pub(super) type Failure = String;

pub(super) struct Leader<'a> {
    pub(super) task: &'a BackupTask,
    pub(super) schedule: &'a BackupSchedule,
    /// That of this shard.
    pub(super) repository: Repository,
    /// A stopping node uses what it has applied, and asks no majority.
    pub(super) is_stopping: bool,
    state: Mutex<State>,
    /// Whether the last survey has admitted this cluster.
    pub(super) is_admitted: watch::Sender<bool>,
    pub(super) archive_due: Notify,
    pub(super) check_due: Notify,
}

#[derive(Default)]
pub(super) struct State {
    /// The newest generation that the target is known to have.
    pub(super) newest: Option<GenerationName>,
    /// Whether the archive continues that of a parent.
    pub(super) has_origin: bool,
    /// The revision of the generation that is being copied.
    pub(super) copying: Option<Revision>,
    /// What was read of the target is outdated if this has changed meanwhile.
    pub(super) added_count: u64,
    pub(super) needs_survey: bool,
    /// What this leader has archived last, without a gap.
    pub(super) appended: Option<Appended>,
    problems: [Option<Failure>; Part::COUNT],
}

/// What can fail. The first four are reported as `failure`, and the others as `archive_failure`.
#[derive(Clone, Copy)]
pub(super) enum Part {
    Survey,
    Generation,
    Plan,
    Pruning,
    Archive,
    /// The archive continues no generation, until one has been added.
    Gap,
}

impl Part {
    const COUNT: usize = Self::Gap as usize + 1;
}

impl State {
    pub(super) fn problem(&self, part: Part) -> Option<&Failure> {
        self.problems[part as usize].as_ref()
    }

    /// Whether the archive has something to continue.
    pub(super) fn has_base(&self) -> bool {
        (self.newest.is_some() || self.has_origin) && self.problem(Part::Gap).is_none()
    }
}

impl<'a> Leader<'a> {
    pub(super) fn new(task: &'a BackupTask, schedule: &'a BackupSchedule) -> Self {
        Self {
            task,
            schedule,
            repository: schedule.repository.of_shard(task.replica.raft.group()),
            is_stopping: false,
            state: Mutex::default(),
            is_admitted: watch::Sender::new(false),
            archive_due: Notify::new(),
            check_due: Notify::new(),
        }
    }

    pub(super) fn stopping(self) -> Self {
        Self {
            is_stopping: true,
            ..self
        }
    }

    /// Never ends.
    pub(super) async fn run(self) {
        let node = self.task.replica.raft.status().node;
        self.task.backups.update(|progress| {
            progress.target = self.repository.target().to_string();
            (progress.node, progress.is_running) = (Some(node.get()), false);
        });
        loop {
            match self.is_ready().await {
                Ok(true) => break,
                Ok(false) => {}
                Err(failure) => self.note(Part::Survey, Some(failure)),
            }
            sleep(READINESS_POLL).await;
        }
        tokio::join!(self.archive(), self.take_generations(), self.check_health());
    }

    /// Brings all that is applied into the target, by a generation if the archive cannot.
    pub(super) async fn finish(self) -> Result<(), Failure> {
        let mut finished = Ok(());
        for _ in 0..LAST_TRIES_MAX {
            finished = self.try_finish().await;
            if finished.is_ok() {
                break;
            }
        }
        finished
    }

    async fn try_finish(&self) -> Result<(), Failure> {
        if !self.is_ready().await? {
            return Ok(());
        }
        let end = self.read_end().await?;
        if end.newest().is_some() && end.highest() >= self.revision().await? {
            return Ok(());
        }
        let added_count = self.state().added_count;
        if let Some(mut writer) = self.survey(end, added_count).await? {
            self.catch_up(&mut writer)
                .await
                .map_err(|error| error.to_string())?;
        }
        let has_base = self.state().has_base();
        if !has_base {
            self.take_generation().await?;
        }
        Ok(())
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Runs a read of the replica on a thread that may block.
    pub(super) async fn blocking<T: Send + 'static, E: ToString>(
        &self,
        work: impl FnOnce(&Raft) -> Result<T, E> + Send + 'static,
    ) -> Result<T, Failure> {
        let raft = self.task.replica.raft.clone();
        let work = move || work(&raft).map_err(|error| error.to_string());
        let done = kelp_seams::blocking(&*self.schedule.executor, work).await;
        done.map_err(|_| "the node stops".to_owned())?
    }

    pub(super) async fn revision(&self) -> Result<Revision, Failure> {
        self.blocking(|raft| raft.state().view().revision()).await
    }

    /// Records why a part fails, or that it works. Logs a cause that is new.
    pub(super) fn note(&self, part: Part, problem: Option<Failure>) {
        let mut state = self.state();
        if let Some(cause) = problem
            .as_ref()
            .filter(|own| state.problem(part) != Some(own))
        {
            tracing::error!(cause, "backups fail");
        }
        state.problems[part as usize] = problem;
        let (others, of_archive) = state.problems.split_at(Part::Archive as usize);
        let first = |problems: &[Option<Failure>]| problems.iter().flatten().next().cloned();
        self.task.backups.update(|progress| {
            (progress.failure, progress.archive_failure) = (first(others), first(of_archive));
        });
    }

    /// Waits until this node has applied all that is committed.
    pub(super) async fn wait_until_current(&self) -> Result<(), Failure> {
        let raft = &self.task.replica.raft;
        if self.is_stopping {
            return Ok(());
        }
        let current = raft.applied_read_index(CLUSTER_TIME_MAX);
        current.await.map(drop).map_err(|error| error.to_string())
    }

    /// Without epochs, only the announced directories tell a cluster from one that has started again on
    /// empty disks. And a shard that does not serve yet may still be given up.
    async fn is_ready(&self) -> Result<bool, Failure> {
        let shard = self.task.replica.raft.shard_state();
        if shard.is_some_and(|own| own.is_undecided() || own.is_rejoining) {
            return Ok(false);
        }
        let directory = self.blocking(|raft| raft.state().view().directory_of(raft.status().node));
        Ok(directory.await?.is_some())
    }
}
