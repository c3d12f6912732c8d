//! Adds a generation when one is due or requested, and removes the oldest.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use kelp_backup::{Generation, History, Source, check_relation};
use kelp_raft::StateView;
use kelp_storage::{Backup, PinnedVersion};
use tokio::time::{Instant, sleep, timeout};

use super::leader::{CLUSTER_TIME_MAX, Failure, Leader};
use super::survey::refusal;
use crate::base::lock::lock;

/// The pause after a failure doubles between these. Each try that reaches the target flushes.
const PAUSE_FIRST: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_mins(1);

/// A copy that reads nothing for this long hangs. One request to S3 may take five minutes.
const STALL_TIME_MAX: Duration = Duration::from_mins(15);

/// The most that one read of a table returns.
const READ_BYTES_MAX: usize = 1 << 20;

/// The tables of a generation that is being copied.
struct PinnedTables {
    /// The task owns them, so a copy that hangs or outlives its term pins no file.
    files: Weak<PinnedVersion>,
    reads: Arc<AtomicU64>,
}

impl Leader<'_> {
    /// Never ends.
    pub(super) async fn take_generations(&self) {
        let (backups, mut pause) = (&self.task.backups, None);
        loop {
            let wait = pause.unwrap_or_else(|| self.time_until_due());
            let _is_due = timeout(wait, backups.wanted.notified()).await;
            // This generation also serves a request that came with the end of the wait.
            backups.wanted.notified().now_or_never();
            backups.update(|progress| progress.is_running = true);
            pause = self.take_generation().await.err().map(|failure| {
                self.note_failure(failure);
                pause.map_or(PAUSE_FIRST, |pause: Duration| PAUSE_MAX.min(2 * pause))
            });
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

    async fn take_generation(&self) -> Result<(), Failure> {
        let (task, keep) = (self.task, self.schedule.keep);
        // First, so that a target that is down costs no flush.
        let newest = self.blocking(|repository, _| {
            let newest = repository.newest()?;
            newest.map(|own| repository.position(&own)).transpose()
        });
        let newest = newest.await?;
        let pinned = task.replica.raft.pin_state(CLUSTER_TIME_MAX).await;
        let pinned = pinned.map_err(|error| error.to_string())?;
        let (revision, files) = (pinned.revision, Arc::new(pinned.files));
        let backup = Backup {
            owner: task.cluster.get(),
            taken: task.replica.clock.wall(),
            revision: revision.get(),
            description: files.description(),
        };
        let (taken_ms, view) = (backup.taken.get(), StateView::new(files.view()));
        let history = self.blocking(move |_, _| History::of(&view)).await?;
        if let Some(newest) = newest {
            let cluster = task.cluster;
            let checked = self.blocking(move |_, raft| {
                let relation = raft.relate(cluster, &newest);
                relation.map(|relation| check_relation(&newest, relation))
            });
            checked.await?.map_err(|error| refusal(&error))?;
        }
        // The copy may take longer than the log is kept, so the archive begins beside it.
        let archived = &task.backups.progress;
        lock(archived)
            .archived_revision
            .get_or_insert(revision.get());
        let gap_before = lock(&self.gap).clone();
        self.pinned.notify_one();
        let mut tables = PinnedTables {
            files: Arc::downgrade(&files),
            reads: Arc::default(),
        };
        let (generation, reads) = (Generation { backup, history }, Arc::clone(&tables.reads));
        let name = generation.name();
        let added = self.blocking(move |repository, _| repository.add(&generation, &mut tables));
        let added = tokio::select! {
            biased;
            added = added => added,
            failure = self.stalled(&reads) => Err(failure),
        };
        drop(files);
        if added.is_err() {
            // The target may be full. Its own failure is the one that is reported.
            drop(
                self.blocking(move |repository, _| repository.prune(keep))
                    .await,
            );
        }
        let copied_bytes = added?.copied_bytes;
        *lock(&self.newest) = Some(name);
        tracing::info!(%revision, copied_bytes, "a backup is complete");
        lock(&self.gap).take_if(|gap| Some(&*gap) == gap_before.as_ref());
        self.pinned.notify_one();
        task.backups
            .update(|progress| progress.last_ms = Some(taken_ms));
        let pruned = self.blocking(move |repository, _| repository.prune(keep));
        let failure = pruned.await.err();
        // The backup is good, so the next one is not taken early.
        match failure {
            Some(cause) => self.note_failure(format!("old generations stay: {cause}")),
            None => task.backups.update(|progress| {
                (progress.failure, progress.is_running) = (None, false);
            }),
        }
        Ok(())
    }
}

impl Source for PinnedTables {
    fn read(&mut self, file: usize, offset: u64) -> Result<Bytes, String> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        let files = self.files.upgrade().ok_or("the backup was given up")?;
        let piece = files.read(file, offset, READ_BYTES_MAX);
        piece.map_err(|error| format!("a table cannot be read: {error}"))
    }
}
