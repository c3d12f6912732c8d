//! An embedded key-value store: ordered keyspaces with transactions and TTLs, in one directory.
//!
//! ```
//! use std::time::Duration;
//!
//! use kelp_storage::Database;
//!
//! # let path = tempfile::tempdir()?;
//! let database = Database::builder(&path).open()?;
//! let users = database.keyspace("users")?;
//!
//! users.insert("ada", "1815")?;
//! users.insert("grace", "1906")?;
//! users.insert_with_ttl("guest", "2000", Duration::from_secs(60))?;
//! assert_eq!(users.get("ada")?, Some("1815".into()));
//!
//! for entry in users.range("a".."h").rev() {
//!     let (name, born) = entry?;
//!     println!("{name:?} {born:?}");
//! }
//!
//! database.close()?;
//! # Ok::<(), kelp_storage::Error>(())
//! ```
//!
//! The repository has a guide in `docs/storage`. The directory `examples` has a queue, a cache,
//! counters and a time series.
//!
//! # Overview
//!
//! A [`Database`] is a directory of keyspaces, which share one write-ahead log. A [`Keyspace`] is
//! a map of byte strings: an LSM tree, a B+tree or a hash index ([`KeyspaceKind`]). The engine is
//! synchronous, has no network code, and uses disk, time, randomness and threads only through
//! [`Seams`]. Databases in one process share only a list of locked directories.
//!
//! [`seams`] has the traits of those parts, and [`testing`] has simulated ones. [`raft`] has the
//! logs and snapshots that a replicated system needs.
//!
//! | to | use |
//! |---|---|
//! | choose what a write waits for | [`DatabaseBuilder::durability`], [`Keyspace::with_durability`] |
//! | choose the structure of a keyspace | [`KeyspaceOptions::tree`], [`KeyspaceOptions::hash`] |
//! | write several keys atomically | [`Database::batch`], [`WriteBatch`] |
//! | read at one point in time | [`Keyspace::snapshot`], [`Database::snapshots`] |
//! | read, modify and write atomically | [`Database::transaction`], [`Keyspace::update_fetch`] |
//! | let values expire | [`Keyspace::insert_with_ttl`] |
//! | remove many keys | [`Keyspace::remove_range`], [`Keyspace::clear`], [`Database::drop_keyspace`] |
//! | free disk space now | [`Keyspace::compact`] |
//! | bulk-load sorted data | [`Database::ingest`] |
//! | copy a live database | [`Database::checkpoint_to`] |
//! | make incremental backups on another disk | [`Database::checkpoint_after`] |
//! | back up the state of one keyspace anywhere | [`BackupFolder`] |
//! | monitor flushes, compactions and stalls | [`Database::on_event`], [`Database::metrics`] |
//! | salvage a damaged directory | [`DatabaseBuilder::repair`] |
//! | read beside the writing process | [`ReadOnlyDatabase::follow`] |
//! | inspect a directory without changing it | [`ReadOnlyDatabase`], [`Inspection`] |
//!
//! # Guarantees
//!
//! - **Durability.** By default a write returns when it is synced to disk; see [`Durability`]. After a
//!   crash, all keyspaces and logs recover to the same point: only the
//!   newest writes can be missing.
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
//!                                     compacted tables, or a store; manifest, CURRENT
//! ```

mod base;
#[doc(hidden)]
pub mod benching;
#[cfg(test)]
mod crash_driver;
mod database;
mod disk;
mod entries;
#[doc(hidden)]
pub mod fuzzing;
#[cfg(test)]
mod golden;
#[cfg(doctest)]
mod guide;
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
pub use base::kind::KeyspaceKind;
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
#[doc(hidden)]
pub use keyspace::read_view::ConsecutiveKeys;
pub use keyspace::read_view::{Cached, RangeIterator, ReadView, Walk};
pub use keyspace::transaction::{Isolation, Swap, Transaction};
pub use keyspace::transaction::{TransactionOptions, WriteTransaction};
pub use keyspace::{AtomicBatch, Keyspace, KeyspaceFault, Logged, MemtableUsage, Written};
pub use log::Durable;
pub use tables::catalog::{CompactionStyle, KeyspaceOptions};
pub use upkeep::ingest::Ingest;

/// The error of any call. `?` converts an [`OpenError`] and an [`io::Error`](std::io::Error) to it.
pub type Error = StorageError;

/// A result whose error defaults to [`Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;
