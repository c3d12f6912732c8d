//! A database: one directory with logs and keyspaces.

pub(crate) mod backup;
mod boots;
mod builder;
mod calls;
mod checkpoint;
pub(crate) mod inspect;
mod keyspaces;
mod listeners;
mod metrics;
pub(crate) mod open;
mod options;
mod read_only;
mod renewal;
mod repair;
mod seams;
mod start;

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_seams::{JobHandle, WallMillis};

pub use self::builder::DatabaseBuilder;
pub use self::options::DatabaseOptions;
pub use self::read_only::{ReadOnlyDatabase, Refresher};
pub use self::renewal::Renewal;
pub use self::repair::RepairError;
pub use self::seams::Seams;
use crate::base::damage::{Damage, Quarantine};
use crate::base::durability::{Durability, WriteOptions};
use crate::base::error::{OpenError, StorageError};
use crate::base::metrics::StorageMetrics;
use crate::base::sync::{Mutex, MutexGuard, lock};
use crate::disk::identity::{self, DatabaseId, Identity};
use crate::disk::quarantine::DamageWatch;
use crate::disk::vfs::VfsLock;
use crate::keyspace::flush_control::FlushControl;
use crate::keyspace::transaction::{Isolation, Transaction};
use crate::keyspace::{AtomicBatch, Keyspace, Keyspaces, Logged, write};
use crate::log::hard_state::{HardState, VOTES_MAX};
use crate::log::wal::Wal;
use crate::log::wal::flusher::shared::SharedWriter;
use crate::log::wal::group_commit::GroupCommit;
use crate::log::{Log, LogNumber, LogShared, LogState};
use crate::tables::catalog::{Catalog, KeyspaceOptions};
use crate::tables::sstable::TableMemory;
use crate::upkeep::compaction::CompactionCounters;
use crate::upkeep::flush::{FlushParts, flush_at_close};
use crate::upkeep::ingest::{Ingest, IngestParts};
use crate::upkeep::scrub::ScrubCounters;
use crate::upkeep::staging::Staging;

/// Queue size at which new writes should be refused: twice the size of an efficient write. More
/// would only add latency.
const WAL_ADMISSION_BYTES: usize = 8 << 20;

/// An open database; clones share it. It is closed by [`close`](Self::close), or when the last
/// handle is dropped. Handles of its logs count too, and so do those of its keyspaces if
/// [`builder`](Self::builder) opened it.
#[derive(Clone)]
pub struct Database {
    shared: Arc<Shared>,
    /// The durability that its keyspace handles start with.
    durability: Durability,
    /// Whether those handles keep it open.
    is_held_by_keyspaces: bool,
}

struct Shared {
    directory: PathBuf,
    options: DatabaseOptions,
    seams: Seams,
    hard_state: Arc<HardState>,
    identity: Mutex<Identity>,
    wal: Arc<Wal>,
    writer: Arc<SharedWriter>,
    commits: Arc<GroupCommit>,
    logs: Mutex<BTreeMap<LogNumber, Arc<LogShared>>>,
    catalog: Arc<Catalog>,
    flush: Arc<FlushControl>,
    /// For the flush of the first close, and locked during it.
    closing: Mutex<Option<FlushParts>>,
    compaction: Compaction,
    scrub: Scrub,
    standby: seams::Standby,
    keyspaces: Arc<Keyspaces>,
    damage: Arc<DamageWatch>,
    /// Released last.
    lock: Mutex<Option<Box<dyn VfsLock>>>,
}

struct Compaction {
    job: JobHandle,
    counters: Arc<CompactionCounters>,
}

struct Scrub {
    /// `None` if scrubbing is disabled.
    job: Option<JobHandle>,
    counters: Arc<ScrubCounters>,
}

impl Database {
    /// Opens the database in `directory`, or creates one if that is missing or empty. Logs are
    /// recovered at least up to the last durable submission.
    ///
    /// # Errors
    /// See [`OpenError`], one variant per reaction. A directory that is refused is not changed.
    pub fn open(
        directory: &Path,
        options: DatabaseOptions,
        seams: Seams,
    ) -> Result<Self, OpenError> {
        Self::open_with_table_memory(directory, options, seams, TableMemory::UNLIMITED)
    }

    /// Returns log `number`, creating it if needed. Handles for one number share the same log.
    ///
    /// # Errors
    /// [`StorageError::TooLarge`]: the limit on the number of logs is reached.
    pub fn log(&self, number: LogNumber) -> Result<Log, StorageError> {
        let shared = &self.shared;
        shared.damage.check_process()?;
        let mut logs = lock(&shared.logs);
        let count = logs.len() + usize::from(!logs.contains_key(&number));
        if count > VOTES_MAX {
            return Err(too_many("logs", count, VOTES_MAX));
        }
        let log = logs.entry(number).or_insert_with(|| {
            Arc::new(LogShared::new(
                number,
                LogState::default(),
                Arc::clone(&shared.wal),
                shared.options.hot_tail_bytes,
            ))
        });
        Ok(Log::new(
            Arc::clone(log),
            Arc::clone(shared) as Arc<dyn Send + Sync>,
        ))
    }

    /// Returns keyspace `name`, creating it durably if needed. Its writes go to the write-ahead log
    /// and survive a restart as far as [`Durability`] guarantees.
    ///
    /// # Errors
    /// - [`StorageError::TooLarge`]: the name is too long, or there are too many keyspaces.
    /// - [`StorageError::KindMismatch`]: it exists and is not an LSM keyspace.
    /// - [`StorageError::WrongKind`]: [`unlogged_keyspace`](Self::unlogged_keyspace) created it.
    /// - [`StorageError::Io`]: creation failed and may be retried.
    /// - [`StorageError::Closed`]: the keyspace does not exist and the database is closed.
    pub fn keyspace(&self, name: &str) -> Result<Keyspace, StorageError> {
        self.keyspace_with(name, KeyspaceOptions::default())
    }

    /// Returns keyspace `name`, creating it durably if needed, for a caller with its own log.
    /// Writes bypass the write-ahead log: a restart recovers only the flushed prefix of them.
    ///
    /// # Errors
    /// As for [`keyspace`](Self::keyspace), but here a logged keyspace is the wrong kind.
    pub fn unlogged_keyspace(&self, name: &str) -> Result<Keyspace, StorageError> {
        self.keyspace_with(name, KeyspaceOptions::unlogged())
    }

    /// Returns keyspace `name`, creating it durably if needed. `options` apply only on creation,
    /// but an existing keyspace must have their kind.
    ///
    /// # Errors
    /// As for [`keyspace`](Self::keyspace). [`StorageError::TooLarge`] also when an option is out of its range.
    pub fn keyspace_with(
        &self,
        name: &str,
        options: KeyspaceOptions,
    ) -> Result<Keyspace, StorageError> {
        let options = options.stored();
        options.check()?;
        let shared = &self.shared;
        shared.damage.check_process()?;
        let open = || shared.open_keyspace(name, options);
        let keyspace = shared.keyspaces.get_or_open(name, open)?;
        if keyspace.kind() != options.kind() {
            return Err(StorageError::KindMismatch {
                keyspace: name.to_owned(),
                found: keyspace.kind(),
                wanted: options.kind(),
            });
        }
        if keyspace.is_logged() == options.is_logged {
            return Ok(self.for_caller(keyspace));
        }
        Err(StorageError::WrongKind {
            is_logged: keyspace.is_logged(),
        })
    }

    /// Writes to several keyspaces atomically: a crash keeps all of `batch` or none of it, and
    /// [`snapshots`](Self::snapshots) never see only a part.
    ///
    /// # Errors
    /// As for [`Keyspace::write_with`]. [`StorageError::WrongKind`]: a keyspace is not in the write-ahead log of
    /// this database; nothing was written.
    pub fn write(&self, batch: AtomicBatch, options: WriteOptions) -> Result<Logged, StorageError> {
        let mut parts = batch.into_parts();
        write::write_atomically(&self.shared.commits, &mut parts, options, || Ok(()))
    }

    /// Begins a transaction on a consistent snapshot of `keyspaces`.
    ///
    /// # Errors
    /// [`StorageError::WrongKind`]: a keyspace is not in the write-ahead log of this database.
    pub fn begin(
        &self,
        isolation: Isolation,
        keyspaces: &[&Keyspace],
    ) -> Result<Transaction, StorageError> {
        self.shared.damage.check_process()?;
        Transaction::new(Arc::clone(&self.shared.commits), isolation, keyspaces)
    }

    /// The time used for expiry. It follows the wall clock, except for a jump of more than an hour:
    /// that needs [`confirm_clock`](Self::confirm_clock), unless the clock was behind the time
    /// saved by the previous process. It goes back only if the clock was far ahead at open and is
    /// corrected within an hour; during that hour it causes no removal from disk.
    pub fn now(&self) -> WallMillis {
        self.shared.catalog.time().now()
    }

    /// Whether the wall clock has jumped ahead and is not followed.
    pub fn clock_has_jumped(&self) -> bool {
        self.shared.catalog.time().has_jumped()
    }

    /// Accepts the current wall clock, so values expired by it are removed. A program that opens
    /// the database rarely and for less than an hour calls this to reclaim their disk space.
    ///
    /// If the wall clock is over an hour behind [`now`](Self::now), that goes back to it. Values that
    /// expired in between and are still on disk reappear.
    pub fn confirm_clock(&self) {
        let (catalog, damage) = (&self.shared.catalog, &self.shared.damage);
        if catalog.time().confirm() && damage.check_process().is_ok() {
            catalog.remember_time();
        }
    }

    /// Writes a consistent copy of all keyspaces and logs to `target`, a missing or empty
    /// directory. Tables are hard-linked where possible, and writes continue meanwhile. The copy
    /// opens like any database, but must not run as a replica alongside the original.
    ///
    /// # Errors
    /// [`StorageError::Io`], [`StorageError::DiskFull`]: there is no checkpoint; remove what is in `target`.
    pub fn checkpoint_to(&self, target: impl AsRef<Path>) -> Result<(), StorageError> {
        let target = target.as_ref();
        self.shared.damage.check_process()?;
        let made = checkpoint::checkpoint(&self.shared, target, None);
        made.map_err(|error| error.at("make a checkpoint in", target))
    }

    /// Creates an incremental checkpoint: tables that the `earlier` checkpoint has are linked from
    /// there, not copied. Backups on another disk then need space only for the changes, and each
    /// can be opened or removed independently.
    ///
    /// # Errors
    /// As for [`checkpoint_to`](Self::checkpoint_to). Tables that are missing or different in `earlier`
    /// are copied. Linked tables are not verified; use [`Inspection`](crate::Inspection) for that.
    pub fn checkpoint_after(&self, earlier: &Path, target: &Path) -> Result<(), StorageError> {
        self.shared.damage.check_process()?;
        let made = checkpoint::checkpoint(&self.shared, target, Some(earlier));
        made.map_err(|error| error.at("make a checkpoint in", target))
    }

    /// Begins to load sorted entries into `keyspace`.
    ///
    /// # Errors
    /// [`StorageError::ForeignKeyspace`], [`StorageError::KeyspaceDropped`].
    pub fn ingest(&self, keyspace: &Keyspace) -> Result<Ingest, StorageError> {
        let shared = &self.shared;
        shared.damage.check_process()?;
        keyspace.sources().check_exists()?;
        let own = shared.keyspaces.get(keyspace.name());
        if !own.is_some_and(|own| own.is(keyspace)) {
            return Err(StorageError::ForeignKeyspace);
        }
        let parts = IngestParts {
            catalog: Arc::clone(&shared.catalog),
            commits: Arc::clone(&shared.commits),
            control: Arc::clone(&shared.flush),
            compaction: shared.compaction.job.clone(),
        };
        Ok(Ingest::new(keyspace, parts, shared.options.table_bytes))
    }

    /// Begins to receive a snapshot from another database, to replace the contents of `keyspace`.
    ///
    /// # Errors
    /// [`StorageError::TooLarge`]: more than 16 MiB of description or 65,536 files.
    /// [`StorageError::BadDescription`]: the description is invalid.
    /// [`StorageError::Unsupported`]: it describes another kind of keyspace.
    pub fn stage(&self, keyspace: &Keyspace, description: &[u8]) -> Result<Staging, StorageError> {
        self.shared.damage.check_process()?;
        tracing::debug!(keyspace = keyspace.name(), "taking over a shipped state");
        Staging::new(&self.shared.catalog, keyspace.kind(), description)
    }

    /// The random ID assigned at creation. An emptied directory gets a new one.
    pub fn id(&self) -> DatabaseId {
        lock(&self.shared.identity).database
    }

    /// Binds the directory to `owner`, durably and for ever; 1 to 1024 opaque bytes. Binding again
    /// to the same owner changes nothing.
    ///
    /// # Errors
    /// [`StorageError::OwnedByAnother`], with the current owner. [`StorageError::TooLarge`].
    /// [`StorageError::Io`]: the outcome is unknown until the next open. [`StorageError::Closed`].
    pub fn bind(&self, owner: &[u8]) -> Result<(), StorageError> {
        let shared = &self.shared;
        let (vfs, directory) = (&*shared.seams.vfs, &*shared.directory);
        identity::bind(&mut *shared.lock_identity()?, owner, vfs, directory)
            .map_err(|error| error.at("write IDENTITY in", directory))
    }

    /// The owner that the directory is bound to.
    pub fn owner(&self) -> Option<Bytes> {
        lock(&self.shared.identity).owner.clone()
    }

    /// The directory.
    pub fn directory(&self) -> &Path {
        &self.shared.directory
    }

    /// Writes queued data, seals the log, stops background work and unlocks the directory. Blocks.
    /// Logged keyspaces are flushed first, unless the next open has little to replay.
    /// Later submissions are refused as closed. Views stay usable, but fail if the next open of the
    /// directory removes or overwrites data that they have not read yet.
    ///
    /// After `Ok`, all logged writes are durable. Dropping the last handle also closes the database,
    /// but can only log a failure.
    ///
    /// # Errors
    /// [`StorageError::Poisoned`]: a write or sync of the log failed, now or earlier.
    /// [`StorageError::Damaged`]: damage was found. In both cases the database is closed, and writes
    /// that were not synced before may be lost. [`StorageError::Forked`]: nothing was done.
    pub fn close(&self) -> Result<(), StorageError> {
        self.shared.damage.check_process()?;
        self.shared.close();
        self.shared.wal.check_sealed()
    }

    /// The damage found since the open, if any. After damage, no writes are accepted and no pending
    /// write becomes durable.
    pub fn damage(&self) -> Option<Arc<Damage>> {
        self.shared.damage.damage().map(Arc::clone)
    }

    /// Quarantines the database as if a read had found `damage`; see [`damage`](Self::damage).
    /// Only the first reason is kept.
    pub fn quarantine(&self, damage: &Damage) {
        self.shared.damage.report(damage);
    }

    /// Repeats the first `head_bytes` of large values without a TTL in the indexes of new tables, for
    /// [`needing_only_heads`](crate::RangeIterator::needing_only_heads). It is 0 after each open.
    pub fn index_value_heads(&self, head_bytes: u8) {
        self.shared.catalog.index_value_heads(head_bytes);
    }

    /// A snapshot of the counters.
    pub fn metrics(&self) -> StorageMetrics {
        metrics::collect(&self.shared)
    }

    /// Like `metrics`, with only the counters of the log's writer. It takes no lock.
    #[doc(hidden)]
    pub fn log_metrics(&self) -> StorageMetrics {
        metrics::of_log(&self.shared)
    }

    /// How long the log's current write and sync has been waiting for the disk, if there is one.
    pub fn disk_wait(&self) -> Option<Duration> {
        let shared = &self.shared;
        shared
            .wal
            .counters
            .disk_wait(shared.seams.clock.monotonic())
    }

    /// Whether the disk keeps up. If not, the caller should refuse new work early, although
    /// submissions and writes are still accepted.
    pub fn admission_open(&self) -> bool {
        let shared = &self.shared;
        shared.wal.counters.queued_bytes() < WAL_ADMISSION_BYTES && shared.flush.accept_writes()
    }
}

impl Shared {
    fn close(&self) {
        if self.damage.check_process().is_err() {
            // This is a forked child. The parent owns the files, the lock and the jobs.
            return;
        }
        self.stop_tables();
        let mut closing = lock(&self.closing);
        if let Some(parts) = closing.take() {
            flush_at_close(&self.keyspaces.all(), &parts, &self.flush);
        }
        drop(closing);
        self.wal.stop_jobs();
        for completion in self.writer.close() {
            completion();
        }
        self.wal.moved();
        self.catalog.remember_time();
        self.catalog.stop();
        self.damage.stop();
        self.standby.stop();
        // After the first close, the directory may belong to another database.
        if lock(&self.lock).is_some() {
            self.leave_marker();
        }
        // Wait for an identity update in flight before unlocking the directory.
        drop(lock(&self.identity));
        drop(lock(&self.lock).take());
    }

    /// Writes the quarantine marker if its job has not run yet, as after a failed start.
    fn leave_marker(&self) {
        let Some(damage) = self.damage.damage().filter(|_| !self.damage.is_marked()) else {
            return;
        };
        let marker = Quarantine::new(damage, self.seams.clock.wall());
        if let Err(error) = marker.store(&*self.seams.vfs, &self.directory) {
            tracing::error!(%error, "cannot leave the marker of the quarantine");
        }
    }

    /// Locks the identity for an update. Fails once the database is closed.
    fn lock_identity(&self) -> Result<MutexGuard<'_, Identity>, StorageError> {
        self.damage.check_process()?;
        let identity = lock(&self.identity);
        if self.flush.is_closed() {
            return Err(StorageError::Closed);
        }
        Ok(identity)
    }

    /// Stops all work on tables and wakes all waiters.
    fn stop_tables(&self) {
        self.flush.close();
        self.compaction.job.stop();
        if let Some(scrub) = &self.scrub.job {
            scrub.stop();
        }
        for wake in self.keyspaces.take_wakes() {
            wake();
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        if std::thread::panicking() && self.damage.check_process().is_ok() {
            // The state may be half changed: leave the files to the next open's repair.
            self.stop_tables();
            self.wal.stop_jobs();
            self.catalog.stop();
            self.damage.stop();
            return;
        }
        self.close();
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Database")
            .field("directory", &self.shared.directory)
            .finish_non_exhaustive()
    }
}

fn too_many(what: &'static str, size: usize, size_max: usize) -> StorageError {
    StorageError::TooLarge {
        what,
        size,
        size_max,
    }
}

#[cfg(test)]
pub(crate) mod tests;
