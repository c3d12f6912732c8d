//! Copies the applied entries to the target.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_backup::{Point, RepositoryError, Writer};
use kelp_raft::{ArchiveError, ArchivedEntries, Raft};
use kelp_state::{Epoch, Position, Revision};
use tokio::time::{Instant, sleep, timeout_at};

use super::leader::{Failure, Leader, Part};

/// Half of the 10 s that the archive may be behind. The rest is for the upload, or an election.
const INTERVAL: Duration = Duration::from_secs(5);

/// How often an idle leader records that the archive still has all entries.
const IDLE_INTERVAL: Duration = Duration::from_secs(55);

/// The pause before a target that has failed is surveyed again.
const SURVEY_PAUSE: Duration = Duration::from_secs(2);

/// A segment is held in memory three times while it is written.
const SEGMENT_BYTES_MAX: usize = 8 << 20;

/// What follows the end of the archive.
enum Next {
    Nothing,
    /// With the newest epoch after the last of them.
    Entries(ArchivedEntries, Option<Epoch>),
    /// The log no longer has the next entry.
    Discarded,
}

impl Leader<'_> {
    /// Never ends.
    pub(super) async fn archive(&self) {
        loop {
            let added_count = self.state().added_count;
            let surveyed = match self.read_end().await {
                Ok(end) => self.survey(end, added_count).await,
                Err(failure) => Err(failure),
            };
            match surveyed {
                Ok(None) => continue,
                Ok(Some(mut writer)) => {
                    self.note(Part::Survey, None);
                    self.is_admitted.send_replace(true);
                    match self.keep_archiving(&mut writer).await {
                        RepositoryError::Changed(cause) => {
                            tracing::info!(cause, "the target of backups is surveyed again");
                        }
                        error => self.note(Part::Archive, Some(error.to_string())),
                    }
                }
                Err(failure) => {
                    self.is_admitted.send_replace(false);
                    self.note(Part::Survey, Some(failure));
                    let is_running = self.state().copying.is_some();
                    self.task
                        .backups
                        .update(|progress| progress.is_running = is_running);
                }
            }
            sleep(SURVEY_PAUSE).await;
        }
    }

    /// Gives up the entries after `revision`. The archive begins again with the next generation.
    pub(super) fn break_off(&self, revision: Revision) {
        let backups = &self.task.backups;
        let (is_new, copying) = {
            let state = self.state();
            (
                state.problem(Part::Gap).is_none(),
                state.copying.filter(|own| *own > revision),
            )
        };
        let gap = format!(
            "the archive has broken off after revision {revision}, and begins again with a full backup"
        );
        self.note(Part::Gap, Some(gap));
        backups.breaks.fetch_add(is_new.into(), Ordering::Relaxed);
        backups.update(|progress| progress.archived_revision = copying.map(Revision::get));
        if copying.is_none() {
            backups.wanted.notify_one();
        }
    }

    /// Archives all that is applied now. Returns whether there was anything.
    pub(super) async fn catch_up(&self, writer: &mut Writer) -> Result<bool, RepositoryError> {
        let (task, mut has_written) = (self.task, false);
        let now = task.replica.clock.wall().get();
        let applied = self.revision().await.map_err(RepositoryError::Source)?;
        loop {
            let newest = self.state().newest;
            writer.check(newest).await?;
            let Some(after) = self.archived() else {
                return Ok(has_written);
            };
            let next = self.blocking(move |raft| next(raft, after)).await;
            let reached = match next.map_err(RepositoryError::Source)? {
                Next::Nothing => after,
                Next::Discarded => {
                    self.break_off(after);
                    continue;
                }
                Next::Entries(entries, epoch) => {
                    writer.check_archive(after).await?;
                    // A power cut must not take from the node what the archive has.
                    task.replica.raft.sync_applied().await?;
                    let (revision, time_ms) = (entries.through(), entries.time_ms);
                    writer.archive(task.cluster, entries, epoch).await?;
                    self.note_appended(after, Point { revision, time_ms });
                    has_written = true;
                    revision
                }
            };
            task.backups.update(|progress| {
                progress.archived_revision = Some(reached.get());
                if reached >= applied {
                    progress.archived_ms = Some(now);
                }
            });
            if reached >= applied {
                return Ok(has_written);
            }
        }
    }

    pub(super) fn archived(&self) -> Option<Revision> {
        lock(&self.task.backups.progress)
            .archived_revision
            .map(Revision::new)
    }

    /// Ends when the target must be surveyed again.
    async fn keep_archiving(&self, writer: &mut Writer) -> RepositoryError {
        let (mut is_first, mut noted_at) = (true, None::<Instant>);
        while !self.state().needs_survey {
            let next = Instant::now() + INTERVAL;
            let step = async {
                if self.catch_up(writer).await? {
                    noted_at = None;
                } else if noted_at.is_none_or(|at| at.elapsed() >= IDLE_INTERVAL)
                    && self.note_idle(writer).await?
                {
                    noted_at = Some(Instant::now());
                }
                Ok(())
            };
            if let Err(error) = step.await {
                return error;
            }
            self.note(Part::Archive, None);
            if std::mem::take(&mut is_first) {
                self.check_due.notify_one();
            }
            let _is_due = timeout_at(next, self.archive_due.notified()).await;
        }
        RepositoryError::Changed("a restore would not reach the end of the archive".to_owned())
    }

    /// Lets a restore reach a time after the last entry. Returns false if there are further entries.
    async fn note_idle(&self, writer: &Writer) -> Result<bool, RepositoryError> {
        let (cluster, raft) = (self.task.cluster, &self.task.replica.raft);
        if !self.state().has_base() {
            return Ok(false);
        }
        raft.clock_known().await;
        let time_ms = raft.now().unix_millis();
        // Another leader may have later entries. That is no fault of the backups.
        if self.wait_until_current().await.is_err() {
            return Ok(false);
        }
        let position = self.blocking(move |raft| Position::of(cluster, &raft.state().view()));
        let position = position.await.map_err(RepositoryError::Source)?;
        let is_idle = Some(position.revision) == self.archived();
        if is_idle {
            let revision = position.revision;
            writer.note_idle(position, time_ms).await?;
            self.note_appended(revision, Point { revision, time_ms });
        }
        Ok(is_idle)
    }
}

fn next(raft: &Raft, after: Revision) -> Result<Next, Failure> {
    let read = || match raft.entries_after(after, SEGMENT_BYTES_MAX) {
        Err(ArchiveError::Discarded(_)) => Ok(Next::Discarded),
        Ok(Some(entries)) => {
            let epoch = raft.state().view().epoch_at(entries.through())?;
            Ok(Next::Entries(entries, epoch))
        }
        nothing => nothing.map(|_| Next::Nothing),
    };
    read().map_err(|error| error.to_string())
}
