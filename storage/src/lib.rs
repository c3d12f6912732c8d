//! Kelp's storage engine: an LSM-tree key-value store that is also usable as a library.
//!
//! ```
//! use kelp_storage::{Database, DatabaseOptions, Direction, Durability, Seams, WriteBatch, WriteOptions};
//!
//! # let directory = tempfile::tempdir()?;
//! # let path = directory.path();
//! let database = Database::open(path, DatabaseOptions::default(), Seams::system()?)?;
//! let users = database.keyspace("users")?;
//!
//! let mut batch = WriteBatch::new();
//! batch.put("ada", "1815");
//! batch.put("grace", "1906");
//! // Atomic, and durable when this returns.
//! users.write_with(batch, WriteOptions::new(Durability::Always))?;
//!
//! // A view does not see later writes.
//! let view = users.view();
//! assert_eq!(view.get(b"ada")?.as_deref(), Some(&b"1815"[..]));
//! for entry in view.prefix(b"g", Direction::Forward) {
//!     let (name, born) = entry?;
//!     assert_eq!((&name[..], &born[..]), (&b"grace"[..], &b"1906"[..]));
//! }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! The directory `examples` has more: a queue, counters, and a time series.
//!
//! # Overview
//!
//! A [`Database`] is a directory of keyspaces and logs, which share one write-ahead log. A
//! [`Keyspace`] is a versioned ordered map, stored in memtables and sorted tables. A [`Log`] is a
//! sequence of entries with a vote, as Raft needs. A keyspace may be unlogged if the application
//! replays unflushed writes from its own log. The engine is synchronous, has no network or Raft
//! code, and uses disk, time, randomness and threads only through [`Seams`]. Databases in one
//! process share only a list of locked directories and the `crossbeam-epoch` collector.
//!
//! | to | use |
//! |---|---|
//! | write to several keyspaces atomically | [`AtomicBatch`] and [`Database::write`] |
//! | read several keyspaces at one point in time | [`Database::views`] |
//! | read, modify and write atomically | [`Database::begin`], [`Keyspace::compare_and_set`] |
//! | let values expire | [`WriteBatch::put_until`] |
//! | bulk-load sorted data | [`Database::ingest`] |
//! | copy a live database | [`Database::checkpoint`] |
//! | make incremental backups on another disk | [`Database::checkpoint_after`] |
//! | back up the state of one keyspace anywhere | [`BackupFolder`] |
//! | monitor flushes, compactions and stalls | [`Database::on_event`], [`Database::metrics`] |
//! | salvage a damaged directory | [`Database::repair`] |
//! | read beside the writing process | [`ReadOnlyDatabase::follow`] |
//! | inspect a directory without changing it | [`ReadOnlyDatabase`], [`Inspection`] |
//!
//! # Guarantees
//!
//! - **Durability.** A write waits for its [`Durability`] level. After a crash, all keyspaces and
//!   logs recover to the same point: only the newest writes can be missing.
//! - **Failures.** After a failed write or sync of the write-ahead log, the state on disk is
//!   unknown, so writes stop; reads continue. A failed table write is retried from scratch.
//!   Corruption is reported as an error and never returned as data.
//! - **Space.** The space of deleted data is reclaimed in the background, within seconds to
//!   minutes. A nearly full volume rejects puts until space is free, but accepts deletes.
//! - **Threads.** All handles are [`Send`] and [`Sync`], and clones share their state. Readers
//!   never wait for writers. Writes to one keyspace are serialized; concurrent writers share syncs.
//! - **Iteration.** An iterator returns the content of its view in byte order and pins the files
//!   that it reads. Their space is not reclaimed while an old view exists.
//! - **One owner.** Opening a directory that is already open fails. After a fork, the child gets
//!   [`StorageError::Forked`].
//!
//! # How it works
//!
//! ```text
//! Log, Keyspace --> wal: one write and one sync per group --> files, HARDSTATE
//!  ^                       open: identity, HARDSTATE, recovery <---'
//!  '-- re-applied by the embedder, or by an open --> Keyspace: memtables, read views
//!                                        |  flush, never ahead of the wal
//!                                        v
//!                                     tables of a version, compacted; manifest, CURRENT
//! ```

mod base;
#[doc(hidden)]
pub mod benching;
mod database;
mod disk;
mod entries;
#[doc(hidden)]
pub mod fuzzing;
#[cfg(test)]
mod golden;
mod keyspace;
mod log;
pub mod raft;
pub mod seams;
mod tables;
pub mod testing;
mod upkeep;

pub use base::damage::Damage;
pub use base::damage::DamageKind;
pub use base::damage::Quarantine;
pub use base::direction::Direction;
pub use base::durability::{Durability, WriteOptions};
pub use base::error::{Corruption, OpenError, StorageError};
pub use base::event::{Event, EventListener};
pub use base::limits::BATCH_BYTES_MAX;
pub use base::limits::KEY_BYTES_MAX;
pub use base::limits::KEYSPACES_MAX;
pub use base::metrics::{SYNC_BUCKETS, StorageMetrics};
pub use bytes::Bytes;
pub use database::DatabaseBuilder;
pub use database::backup::{Backup, BackupError, BackupFile, BackupFolder, CopyingFile};
pub use database::inspect::{Inspection, Verified};
pub use database::{Database, DatabaseOptions, ReadOnlyDatabase, Refresher, RepairError, Seams};
pub use disk::identity::DatabaseId;
pub use entries::batch::{IndexedBatch, WriteBatch};
pub use entries::key_range::KeyRange;
pub use entries::sequence_number::SequenceNumber;
pub use kelp_seams::WallMillis;
pub use keyspace::Snapshot;
pub use keyspace::iter::Iter;
pub use keyspace::read_view::{Cached, RangeIterator, ReadView};
pub use keyspace::transaction::{Attempt, TransactionOptions};
pub use keyspace::transaction::{Isolation, Swap, Transaction, TransactionRange};
pub use keyspace::{AtomicBatch, Keyspace, KeyspaceFault, Logged, MemtableUsage, Written};
pub use log::Durable;
pub use tables::catalog::{CompactionStyle, KeyspaceOptions};
pub use tables::sstable::SstableFormat;
pub use upkeep::ingest::Ingest;

// The paths of the first release.
#[doc(hidden)]
pub use self::{
    raft::{
        Boot, ENTRY_BYTES_MAX, EntryTerm, Log, LogEntry, LogIndex, LogMarks, LogNumber,
        LogPosition, OWNER_BYTES_MAX, PinnedVersion, Renewal, Reserve, StagedVersion, Staging,
    },
    seams::{RealFs, Vfs, VfsFile, VfsLock},
    testing::{
        Crash, CrashPart, EveryCrash, Fault, FaultFs, FaultOperation, FaultRule, MemFs, SyncHook,
    },
};

/// The error of any call. `?` converts an [`OpenError`] and an [`io::Error`](std::io::Error) to it.
pub type Error = StorageError;

/// A result whose error defaults to [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;
