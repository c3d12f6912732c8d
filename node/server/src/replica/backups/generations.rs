//! Adds a generation when one is due or requested, and removes old ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use kelp_admin::lock::lock;
use kelp_backup::{GenerationName, NewGeneration, RepositoryError, Retention, Writer};
use kelp_state::{Position, StateView};
use kelp_storage::Backup;
use kelp_storage::raft::PinnedVersion;
use tokio::time::{Instant, sleep, timeout};

use super::leader::{CLUSTER_TIME_MAX, Failure, Leader, Part};
use super::survey::text_of;
use crate::replica::epochs;

/// The pause after a failure doubles between these. Each try that reaches the target flushes.
const PAUSE_FIRST: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_mins(1);

/// A copy that reads nothing for this long hangs. One request to S3 may take five minutes.
const STALL_TIME_MAX: Duration = Duration::from_mins(15);

/// The most that one read of a table returns.
const READ_BYTES_MAX: usize = 1 << 20;

impl Leader<'_> {
    /// Never ends.
    pub(super) async fn take_generations(&self) {
        let (backups, mut admitted) = (&self.task.backups, self.is_admitted.subscribe());
        // After a failure: the pause, and the writer if only the pruning has failed.
        let (mut pause, mut unpruned) = (None::<Duration>, None::<Writer>);
        loop {
            drop(admitted.wait_for(|is_admitted| *is_admitted).await);
            let due = self.time_until_due();
            let is_wanted = timeout(pause.unwrap_or(due), backups.wanted.notified())
                .await
                .is_ok();
            let writer = match unpruned.take() {
                Some(writer) if !is_wanted && !self.time_until_due().is_zero() => Some(writer),
                _ => {
                    // This generation also serves a request that came with the end of the wait.
                    backups.wanted.notified().now_or_never();
                    backups.update(|progress| progress.is_running = true);
                    let taken = self.take_generation().await;
                    self.note(Part::Generation, taken.as_ref().err().cloned());
                    taken.ok()
                }
            };
            let mut has_failed = true;
            if let Some(writer) = writer {
                has_failed = !self.prune(&writer).await;
                unpruned = has_failed.then_some(writer);
            }
            backups.update(|progress| progress.is_running = false);
            self.check_due.notify_one();
            pause = has_failed.then(|| pause.map_or(PAUSE_FIRST, |pause| PAUSE_MAX.min(2 * pause)));
        }
    }

    pub(super) async fn take_generation(&self) -> Result<Writer, Failure> {
        let (task, raft) = (self.task, &self.task.replica.raft);
        // First, so that a target that is down costs no flush.
        let end = self.read_end().await?;
        let pinned = if self.is_stopping {
            raft.pin_applied_state(CLUSTER_TIME_MAX).await
        } else if epochs::begin(&task.replica, &*task.rng).await {
            raft.pin_state(CLUSTER_TIME_MAX).await
        } else {
            return Err("no majority commits the start of the backup".to_owned());
        };
        let pinned = pinned.map_err(|error| error.to_string())?;
        let (revision, files) = (pinned.revision, Arc::new(pinned.files));
        let backup = Backup {
            owner: task.cluster.get(),
            taken: task.replica.clock.wall(),
            revision: revision.get(),
            description: files.description(),
        };
        let name = GenerationName {
            revision,
            taken_ms: backup.taken.get(),
        };
        let (cluster, view) = (task.cluster, StateView::new(files.view()));
        let position = self.blocking(move |_| Position::of(cluster, &view)).await?;
        let writer = self.admit(end).await?.admission.open().await;
        let writer = writer.map_err(|error| text_of(&error))?;
        // The copy may take longer than the log is kept, so the archive begins beside it.
        self.state().copying = Some(revision);
        lock(&task.backups.progress)
            .archived_revision
            .get_or_insert(revision.get());
        self.archive_due.notify_one();
        let added = self
            .copy(
                &writer,
                NewGeneration {
                    backup,
                    position,
                    is_archived: true,
                },
                files,
            )
            .await;
        self.state().copying = None;
        if added.is_err() {
            // The target may be full. Its own failure is the one that is reported.
            drop(writer.prune(self.retention()).await);
        }
        tracing::info!(%revision, copied_bytes = added?, "a backup is complete");
        {
            let mut state = self.state();
            (state.newest, state.added_count) = (Some(name), state.added_count + 1);
        }
        // The archive may have broken off again, behind this generation.
        if self.archived().is_some() {
            self.note(Part::Gap, None);
        }
        task.backups
            .update(|progress| progress.last_ms = Some(name.taken_ms));
        self.archive_due.notify_one();
        Ok(writer)
    }

    /// Returns the bytes that the target has lacked.
    async fn copy(
        &self,
        writer: &Writer,
        new: NewGeneration,
        files: Arc<PinnedVersion>,
    ) -> Result<u64, Failure> {
        let reads = AtomicU64::new(0);
        let read = |file, offset| {
            reads.fetch_add(1, Ordering::Relaxed);
            // A read that waits for a thread must not pin the tables.
            let files = Arc::downgrade(&files);
            let piece = self.blocking(move |_| {
                let files = files.upgrade().ok_or("the backup was given up")?;
                let piece = files.read(file, offset, READ_BYTES_MAX);
                piece.map_err(|error| format!("a table cannot be read: {error}"))
            });
            piece.map(|piece| piece.map_err(RepositoryError::Source))
        };
        tokio::select! {
            biased;
            added = writer.add(new, read, |_, _| {}) => {
                added.map(|added| added.copied_bytes).map_err(|error| error.to_string())
            }
            failure = self.stalled(&reads) => Err(failure),
        }
    }

    /// Returns false if it is to be tried again.
    async fn prune(&self, writer: &Writer) -> bool {
        let failure = match writer.prune(self.retention()).await {
            // Another try would only read the same bytes again.
            Err(damage) if damage.is_damaged_table() => {
                let text = format!("old backups stay: {damage}; remove it, and send BGSAVE");
                self.note(Part::Pruning, Some(text));
                return true;
            }
            // The health names a damaged list. Its tables stay until it is old itself.
            Ok(_) | Err(RepositoryError::Damaged { .. }) => None,
            Err(RepositoryError::Changed(cause)) => {
                tracing::info!(cause, "old generations stay until the next backup");
                None
            }
            Err(error) => Some(format!("old generations stay: {error}")),
        };
        let is_done = failure.is_none();
        self.note(Part::Pruning, failure);
        is_done
    }

    fn retention(&self) -> Retention {
        Retention {
            keep: self.schedule.keep,
            every: Some(self.schedule.every),
        }
    }

    fn time_until_due(&self) -> Duration {
        let now = self.task.replica.clock.wall().get();
        let last_ms = lock(&self.task.backups.progress).last_ms;
        last_ms.map_or(Duration::ZERO, |last_ms| {
            let age = Duration::from_millis(now.saturating_sub(last_ms));
            self.schedule.every.saturating_sub(age)
        })
    }

    /// Ends when a copy must release its tables, which compactions cannot remove meanwhile.
    async fn stalled(&self, reads: &AtomicU64) -> Failure {
        let (mut counted, mut since) = (0, Instant::now());
        while !self.task.disk_space.is_own_disk_full() {
            let count = reads.load(Ordering::Relaxed);
            if count != counted {
                (counted, since) = (count, Instant::now());
            } else if since.elapsed() > STALL_TIME_MAX {
                return "the target does not answer".to_owned();
            }
            sleep(super::POLL_INTERVAL).await;
        }
        "the disk of the leader is full".to_owned()
    }
}
