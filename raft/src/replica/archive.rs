//! Gives committed entries to an archive, and keeps the log until it has them.
//!
//! An archive counts in revisions, not in log indexes: a recovery keeps the indexes and changes the
//! history, but it also makes the revisions jump.

use kelp_state::{ChainHash, Entry, LogIndex, Revision, StateError, StateView};
use kelp_storage::StorageError;
use kelp_storage::raft::LogEntry;

use super::Raft;

/// The revisions of one entry.
pub const ENTRY_REVISIONS: u64 = 1 << 16;

/// Consecutive applied entries.
///
/// Invariant: [`Raft::entries_after`] returns at least one.
/// Test: `an_archive_gets_at_least_one_entry_or_nothing`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchivedEntries {
    /// The last revision before the first entry.
    pub after: Revision,
    /// The entries.
    pub entries: Vec<LogEntry>,
    /// The Unix time of the last one, in milliseconds.
    pub time_ms: u64,
    /// The chain hash after the last one, if the replica still had it.
    pub chain: Option<ChainHash>,
}

impl ArchivedEntries {
    /// The last revision of the last entry.
    pub fn through(&self) -> Revision {
        let revisions = ENTRY_REVISIONS.saturating_mul(self.entries.len() as u64);
        Revision::new(self.after.get().saturating_add(revisions))
    }
}

/// Why entries cannot be archived.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// The log no longer has the next entry.
    #[error("the log no longer has the entry after revision {0}")]
    Discarded(Revision),
    /// The state cannot be read.
    #[error(transparent)]
    State(#[from] StateError),
    /// The log cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl Raft {
    /// The applied entries after `revision`, up to `bytes_max` but at least one; `None` if there is
    /// none yet. It may read the disk.
    pub fn entries_after(
        &self,
        revision: Revision,
        bytes_max: usize,
    ) -> Result<Option<ArchivedEntries>, ArchiveError> {
        let view = self.inner.state.view();
        let Some(applied) = view
            .applied()?
            .filter(|_| view.revision().is_ok_and(|own| own > revision))
        else {
            return Ok(None);
        };
        let discarded = || ArchiveError::Discarded(revision);
        let first = index_after(&view, revision)?.ok_or_else(discarded)?;
        let entries = self.inner.log.read(first..applied.next(), bytes_max)?;
        let last = entries.last().ok_or_else(discarded)?.position().index;
        let mut time = view.time()?;
        if last < applied {
            let mut decoded = entries
                .iter()
                .rev()
                .map(|entry| Entry::decode(&entry.payload));
            time.clock = decoded
                .find_map(Result::ok)
                .map_or(time.clock, |entry| entry.stamp);
        }
        Ok(Some(ArchivedEntries {
            after: revision,
            entries,
            time_ms: time.unix_millis(),
            chain: self.inner.published.chains.at(last),
        }))
    }

    /// Keeps the entries after `revision` in the log, while they are less than a gigabyte, and the
    /// one before them, which a new leader compares with the archive. `None` releases them.
    pub fn keep_log_after(&self, revision: Option<Revision>) -> Result<(), StateError> {
        let view = self.inner.state.view();
        let first = revision.map(|revision| index_after(&view, revision));
        // Retention keeps nothing for an archive whose first entry is gone.
        let with_previous = |first: LogIndex| {
            let previous = self
                .inner
                .log
                .position(LogIndex::new(first.get().saturating_sub(1)));
            previous.map_or(first, |previous| previous.index)
        };
        *self.inner.shipping.unarchived.lock() = first.transpose()?.flatten().map(with_previous);
        Ok(())
    }

    /// Like `keep_log_after`, for an archive whose end is not known.
    pub fn keep_whole_log(&self) {
        let first = self.inner.log.first();
        *self.inner.shipping.unarchived.lock() = first.map(|first| first.index);
    }
}

/// The entry that follows `revision`; `None` if that is not the end of an entry of this log.
pub(super) fn index_after(
    view: &StateView,
    revision: Revision,
) -> Result<Option<LogIndex>, StateError> {
    let end = view.applied()?.map_or(0, |applied| applied.next().get());
    // A follower may not have applied `revision` yet.
    let behind = view.revision()?.get().saturating_sub(revision.get());
    let index = end.checked_sub(behind / ENTRY_REVISIONS);
    let is_aligned = behind.is_multiple_of(ENTRY_REVISIONS);
    Ok(index.filter(|_| is_aligned).map(LogIndex::new))
}
