//! When the log of a group with one member is synced (docs/adr/0024).
//!
//! With a relaxed mode, a power loss drops acknowledged entries from the end of the log. Revisions
//! and session ids derive from log indexes, so the lost indexes must not be used for other writes:
//!
//! - Every [`SYNCED_EVERY`]th entry is synced in all modes, which bounds the lost indexes.
//! - An empty marker file exists while entries may be unsynced. A start that finds it fills the log
//!   with blank entries up to that bound (`recovery::unsynced`).

use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use kelp_state::NodeId;
use kelp_storage::raft::{Log, LogEntry};
use kelp_storage::{Durable, Seams, StorageError};
use tokio::sync::oneshot;

use super::marker::Marker;
use crate::base::lock::Lock;
use crate::base::type_config::{Membership, raft_node};

/// More than a second of entries at full load, and few enough to fill in at a start.
pub(crate) const SYNCED_EVERY: u64 = 1 << 14;

/// When an acknowledged write is on the disk. The names are those of Redis's `appendfsync`. In every
/// mode the operating system has the write, so it survives the end of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SyncMode {
    /// Before it is acknowledged.
    #[default]
    Always,
    /// A sync starts within a second.
    EverySecond,
    /// When the operating system writes it, or with the next flush.
    No,
}

impl fmt::Display for SyncMode {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Always => "always",
            Self::EverySecond => "everysec",
            Self::No => "no",
        })
    }
}

impl FromStr for SyncMode {
    type Err = SyncModeError;

    fn from_str(text: &str) -> Result<Self, SyncModeError> {
        let mut modes = [Self::Always, Self::EverySecond, Self::No].into_iter();
        let found = modes.find(|mode| mode.to_string().eq_ignore_ascii_case(text));
        found.ok_or(SyncModeError::Unknown)
    }
}

/// Why the sync mode was not set.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SyncModeError {
    /// The text names no mode.
    #[error("the sync mode must be always, everysec or no")]
    Unknown,
    /// Replication relies on every acknowledged entry being durable.
    #[error(
        "only a cluster of one member, without learners, can use a sync mode other than always"
    )]
    NotAlone,
    /// The disk failed.
    #[error("cannot store the sync mode: {0}")]
    Storage(StorageError),
    /// The replica is stopped.
    #[error("raft is stopped")]
    Stopped,
}

/// Appends to the log in the current mode.
///
/// Invariant: the marker is durable while an acknowledged entry may be unsynced.
/// Test: `revisions_after_a_power_cut_are_above_those_of_lost_writes`.
pub(crate) struct LogSync {
    log: Log,
    seams: Seams,
    marker: Marker,
    /// Locked during an append, so that a sync after a change covers all appends of the old mode.
    mode: Lock<SyncMode>,
    /// Has a further clone for each append with a large entry that is not yet durable.
    large_appends: Arc<()>,
}

impl LogSync {
    /// Starts in the mode `Always`. `directory` is that of the log's database.
    pub(crate) fn new(log: Log, seams: Seams, directory: &Path) -> Self {
        Self {
            marker: Marker::new("UNSYNCED", &log, &seams, directory),
            log,
            seams,
            mode: Lock::default(),
            large_appends: Arc::default(),
        }
    }

    pub(crate) fn mode(&self) -> SyncMode {
        *self.mode.lock()
    }

    /// Whether the disk is busy with an entry of more than [`kelp_state::ENTRY_BYTES_MAX`].
    pub(crate) fn is_syncing_large_entry(&self) -> bool {
        Arc::strong_count(&self.large_appends) > 1
    }

    /// Appends `entries`, and runs `done` when they may be acknowledged.
    pub(crate) fn append(
        &self,
        entries: Vec<LogEntry>,
        mut done: Durable,
    ) -> Result<(), StorageError> {
        if entries
            .iter()
            .any(|entry| entry.payload.len() > kelp_state::ENTRY_BYTES_MAX)
        {
            let pending = Arc::clone(&self.large_appends);
            done = Box::new(move |result| {
                done(result);
                drop(pending);
            });
        }
        let mode = self.mode.lock();
        let is_bound = |entry: &LogEntry| entry.index.get().is_multiple_of(SYNCED_EVERY);
        if *mode == SyncMode::Always || entries.iter().any(is_bound) {
            return self.log.append(entries, done);
        }
        let in_a_second = || self.seams.clock.monotonic() + Duration::from_secs(1);
        let sync_at = (*mode == SyncMode::EverySecond).then(in_a_second);
        self.log.append_unsynced(entries, sync_at, done)
    }

    /// Changes the mode and syncs the log. Calls must not overlap.
    pub(crate) async fn set(&self, mode: SyncMode) -> Result<(), StorageError> {
        // The marker comes before the first unsynced entry, and goes after the last one is synced.
        if mode != SyncMode::Always {
            self.marker.set(true).await?;
        }
        *self.mode.lock() = mode;
        self.sync().await?;
        if mode == SyncMode::Always {
            self.marker.set(false).await?;
        }
        Ok(())
    }

    /// Makes all appended entries durable.
    pub(crate) async fn sync(&self) -> Result<(), StorageError> {
        // An empty append is durable after all appends before it.
        let (done, synced) = oneshot::channel();
        self.log
            .append(Vec::new(), Box::new(move |result| drop(done.send(result))))?;
        synced.await.unwrap_or(Err(StorageError::Closed))
    }

    /// Whether the marker exists. At a start: the last process may have lost acknowledged entries.
    pub(crate) fn is_marked(&self) -> Result<bool, StorageError> {
        self.marker.exists()
    }
}

/// Whether `membership` has a voter or learner besides `own`.
pub(crate) fn has_others(membership: &Membership, own: NodeId) -> bool {
    membership.nodes().any(|(node, _)| *node != raft_node(own))
}
