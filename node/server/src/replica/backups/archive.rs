//! Copies the applied entries to the target.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kelp_backup::{GenerationName, Repository};
use kelp_raft::{ArchiveError, ClusterId, Raft, Revision};
use tokio::time::{Instant, timeout_at};

use super::leader::{Failure, Leader};
use crate::base::lock::lock;

/// Half of the 10 s that the archive may be behind. The rest is for the upload, or an election.
const INTERVAL: Duration = Duration::from_secs(5);

/// A segment is held in memory three times while it is written.
const SEGMENT_BYTES_MAX: usize = 8 << 20;

/// The result of one try to write a segment.
enum Step {
    /// The archive now ends with this revision.
    Reached(Revision),
    /// The log no longer has the next entry.
    Discarded,
    /// The target lacks the generation that the archive continues.
    Changed,
}

impl Leader<'_> {
    /// Ends only if the target must be surveyed again.
    pub(super) async fn archive(&self) {
        loop {
            let next = Instant::now() + INTERVAL;
            let failure = match self.catch_up().await {
                Ok(true) => lock(&self.gap).clone(),
                Ok(false) => return,
                Err(failure) => Some(failure),
            };
            self.task.backups.update(|progress| {
                if let Some(cause) = &failure
                    && progress.archive_failure != failure
                {
                    tracing::error!(cause, "the log is not archived");
                }
                progress.archive_failure = failure;
            });
            let _is_due = timeout_at(next, self.pinned.notified()).await;
        }
    }

    /// Gives up the entries after `revision`. The archive begins again with the next generation.
    pub(super) fn break_off(&self, revision: Revision) {
        let backups = &self.task.backups;
        *lock(&self.gap) = Some(format!(
            "the archive has broken off after revision {revision}, and begins again with a full backup"
        ));
        backups.breaks.fetch_add(1, Ordering::Relaxed);
        backups.update(|progress| progress.archived_revision = None);
        backups.wanted.notify_one();
    }

    /// Archives all that is applied now. Returns false if the target has changed.
    async fn catch_up(&self) -> Result<bool, Failure> {
        let (task, cluster) = (self.task, self.task.cluster);
        let now = task.replica.clock.wall().get();
        let applied = task.replica.raft.state().view().revision();
        let applied = applied.map_err(|error| error.to_string())?;
        loop {
            let Some(after) = lock(&task.backups.progress).archived_revision else {
                return Ok(true);
            };
            let (after, newest) = (Revision::new(after), *lock(&self.newest));
            let step = self
                .blocking(move |repository, raft| step(repository, raft, cluster, newest, after));
            let reached = match step.await? {
                Step::Reached(reached) => reached,
                Step::Discarded => {
                    self.break_off(after);
                    return Ok(true);
                }
                Step::Changed => return Ok(false),
            };
            task.backups.update(|progress| {
                progress.archived_revision = Some(reached.get());
                if reached >= applied {
                    progress.archived_ms = Some(now);
                }
            });
            if reached >= applied {
                return Ok(true);
            }
        }
    }
}

fn step(
    repository: &Repository,
    raft: &Raft,
    cluster: ClusterId,
    newest: Option<GenerationName>,
    after: Revision,
) -> Result<Step, Box<dyn std::error::Error>> {
    let entries = match raft.entries_after(after, SEGMENT_BYTES_MAX) {
        Err(ArchiveError::Discarded(_)) => return Ok(Step::Discarded),
        entries => entries?,
    };
    // A volume may have been unmounted, or mounted again. Segments without a generation are of no use.
    if !newest.map_or_else(|| repository.exists(), |name| repository.has(name))? {
        return Ok(Step::Changed);
    }
    let Some(entries) = entries else {
        return Ok(Step::Reached(after));
    };
    repository.archive(cluster, &entries)?;
    Ok(Step::Reached(entries.through()))
}
