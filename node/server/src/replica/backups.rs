//! The backups that a cluster takes itself, and the archive of its log (ADRs 57 and 71).
//!
//! ```text
//! leader     survey the target -> archive, every few seconds
//!                              -> generations, on schedule or request
//!                              -> health: plan a restore, each minute
//! follower   ask the leader how far it is -> keep the log from there, check that it shares the target
//! stop       archive what is left
//! ```
//!
//! The target holds all progress, so a new leader continues from what it finds there. Nothing here
//! is on the path of a write, and the target is used only from threads of its own.

mod archive;
mod follower;
mod generations;
mod health;
mod leader;
mod message;
mod survey;

use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_admin::status_report::ReportedBackups;
use kelp_backup::Repository;
use kelp_raft::PeerBus;
use kelp_seams::{Executor, Rng, WallMillis};
use kelp_state::{ClusterId, NodeId, Revision};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Replica;
use super::disk_space::DiskSpace;
use super::epochs::term_as_leader;
use super::leadership::LeaderLocation;

pub(crate) use message::{BACKUPS, Start};

/// How often a follower asks the leader.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Where and how often a cluster takes backups.
#[derive(Clone)]
pub struct BackupSchedule {
    pub repository: Repository,
    /// That of the repository, whose calls may hang. It needs [`Self::THREAD_COUNT`] threads.
    pub executor: Arc<dyn Executor>,
    pub every: Duration,
    pub keep: NonZeroUsize,
}

impl BackupSchedule {
    /// One each for a generation, the archive and the health, and two for calls of an earlier term.
    pub const THREAD_COUNT: usize = 5;
}

/// What this node knows of the cluster's backups.
#[derive(Default)]
pub(crate) struct Backups {
    schedule: Option<BackupSchedule>,
    /// Its own while it leads, otherwise the leader's last answer.
    progress: Mutex<ReportedBackups>,
    /// Asks the leader's task for a generation.
    wanted: Notify,
    breaks: AtomicU64,
    /// A target that ends like this holds another history. The proof is kept here, because without
    /// epochs the cluster passes the revisions and forgets the hashes that have shown it.
    refused: Mutex<Option<(survey::EndMark, String)>>,
    /// Why this follower does not find the leader's backups.
    unshared: Mutex<Option<String>>,
    /// Whether this node has led since its start.
    has_led: AtomicBool,
    /// Held by [`BackupTask::run`], which ends only some time after its task was aborted.
    running: tokio::sync::Mutex<()>,
}

/// What the task of a node with a schedule uses.
#[derive(Clone)]
pub(crate) struct BackupTask {
    pub(crate) backups: Arc<Backups>,
    pub(crate) cluster: ClusterId,
    pub(crate) replica: Arc<Replica>,
    pub(crate) bus: Arc<dyn PeerBus>,
    pub(crate) disk_space: Arc<DiskSpace>,
    pub(crate) rng: Arc<dyn Rng>,
}

impl Backups {
    pub(crate) fn new(schedule: Option<BackupSchedule>) -> Arc<Self> {
        let target = schedule.as_ref().map(|own| own.repository.target());
        let progress = ReportedBackups {
            target: target.map_or_default(ToString::to_string),
            ..ReportedBackups::default()
        };
        Arc::new(Self {
            schedule,
            progress: Mutex::new(progress),
            ..Self::default()
        })
    }

    /// The progress as of `now`; `None` if this node has no schedule.
    pub(crate) fn report(&self, now: WallMillis) -> Option<ReportedBackups> {
        self.schedule.as_ref().map(|_| ReportedBackups {
            reported_ms: now.get(),
            unshared: lock(&self.unshared).clone(),
            ..lock(&self.progress).clone()
        })
    }

    /// How often the archive has broken off while this node led.
    pub(crate) fn break_count(&self) -> u64 {
        self.breaks.load(Ordering::Relaxed)
    }

    /// Has the leader begin a generation. The error is for the client.
    pub(crate) async fn start(
        &self,
        replica: &Replica,
        bus: &dyn PeerBus,
        start: Start,
    ) -> Result<(), String> {
        let was_running = match replica.leadership.route() {
            Some(LeaderLocation::Here) => self.request(start),
            Some(LeaderLocation::Peer(leader)) => {
                self.ask(replica, bus, leader, Some(start)).await?
            }
            None => return Err("the cluster has no leader, which takes the backups".to_owned()),
        };
        match start {
            Start::UnlessRunning if was_running => {
                Err("Background save already in progress".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// On the leader. Returns whether a generation was being taken already.
    fn request(&self, start: Start) -> bool {
        let was_running = std::mem::replace(&mut lock(&self.progress).is_running, true);
        if !was_running || start == Start::AfterRunning {
            self.wanted.notify_one();
        }
        was_running
    }

    /// Adopts the leader's progress. Returns whether it was taking a generation already.
    async fn ask(
        &self,
        replica: &Replica,
        bus: &dyn PeerBus,
        leader: NodeId,
        start: Option<Start>,
    ) -> Result<bool, String> {
        let answer = message::ask(bus, replica.group, leader, start).await;
        let answer = answer.ok_or_else(|| format!("the leader, node {leader}, does not answer"))?;
        let mut progress = lock(&self.progress);
        let Some(heard) = answer.progress else {
            let failure = format!("the leader, node {leader}, has no backup_to");
            progress.failure = Some(failure.clone());
            return Err(failure);
        };
        *progress = heard;
        Ok(answer.was_running)
    }

    fn update(&self, change: impl FnOnce(&mut ReportedBackups)) {
        change(&mut lock(&self.progress));
    }
}

impl BackupTask {
    /// Runs until the node stops. Without a schedule it ends at once.
    pub(crate) async fn run(self) {
        if let Some(schedule) = &self.backups.schedule {
            let _running = self.backups.running.lock().await;
            let sharing = follower::check_sharing(&self, schedule);
            tokio::join!(
                self.lead_or_follow(schedule),
                self.keep_unarchived_log(),
                sharing
            );
        }
    }

    /// Archives what a stopping node has applied and the target lacks. Abort `run` first.
    pub(crate) async fn finish(&self, until: Instant) {
        let Some(schedule) = &self.backups.schedule else {
            return;
        };
        let archived = || lock(&self.backups.progress).archived_revision;
        let finished = timeout_at(until, async {
            // A leader that answers does this when it stops. One that has just begun may not get to it.
            if let Some(LeaderLocation::Peer(leader)) = self.replica.leadership.route()
                && !self.backups.has_led.load(Ordering::Relaxed)
                && self
                    .backups
                    .ask(&self.replica, &*self.bus, leader, None)
                    .await
                    .is_ok()
            {
                return Ok(());
            }
            leader::Leader::new(self, schedule)
                .stopping()
                .finish()
                .await
        });
        let pruning = timeout_at(until, async {
            let _running = self.backups.running.lock().await;
            end_pruning(schedule).await;
        });
        let (finished, _ended_or_late) = tokio::join!(finished, pruning);
        let late = |_| Err("stop_grace has ended".to_owned());
        if let Err(cause) = finished.unwrap_or_else(late) {
            let applied = self
                .replica
                .raft
                .state()
                .view()
                .revision()
                .ok()
                .map(Revision::get);
            tracing::warn!(
                cause,
                archived = archived(),
                applied,
                "the last writes are not archived"
            );
        }
    }

    async fn lead_or_follow(&self, schedule: &BackupSchedule) {
        let (replica, mut changes) = (&*self.replica, self.replica.leadership.changes());
        loop {
            if let Some(term) = term_as_leader(replica) {
                self.backups.has_led.store(true, Ordering::Relaxed);
                let deposed = async {
                    while changes.changed().await.is_ok() && term_as_leader(replica) == Some(term) {
                    }
                };
                tokio::select! {
                    biased;
                    () = deposed => {}
                    () = leader::Leader::new(self, schedule).run() => {}
                }
            } else if let Some(LeaderLocation::Peer(leader)) = self.replica.leadership.route() {
                let asked = self.backups.ask(&self.replica, &*self.bus, leader, None);
                if let Err(cause) = asked.await {
                    tracing::debug!(cause, "the progress of backups is not known");
                }
            }
            end_pruning(schedule).await;
            tokio::select! {
                biased;
                () = sleep(POLL_INTERVAL) => {}
                Ok(()) = changes.changed() => {}
            }
        }
    }

    /// A follower keeps it too, because it may become the leader. It waits for no call to the target.
    async fn keep_unarchived_log(&self) {
        let raft = &self.replica.raft;
        loop {
            let archived = lock(&self.backups.progress).archived_revision;
            let is_full = self.disk_space.is_own_disk_full();
            let kept = archived.map(Revision::new).filter(|_| !is_full);
            if archived.is_none() && !is_full {
                raft.keep_whole_log();
            } else if let Err(error) = raft.keep_log_after(kept) {
                tracing::error!(%error, "cannot keep the log for the archive");
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Removes the marker of a pruning that the end of a term has dropped. It does not wait for a slow
/// target, because a marker that stays only delays the next generation.
async fn end_pruning(schedule: &BackupSchedule) {
    let ended = schedule.repository.end_dropped_prunings();
    let _ended_or_late = timeout(POLL_INTERVAL, ended).await;
}

#[cfg(test)]
mod tests;
