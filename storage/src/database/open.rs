//! Opens a directory: lock, identity, HARDSTATE, write-ahead log, catalog, in this order.
//!
//! Until all checks pass, only LOCK is written, and QUARANTINE if they fail twice. The `start`
//! module then builds the running database.

pub(crate) mod replay;

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::seams::Standby;
use super::start::{Recovered, start};
use super::{Database, DatabaseOptions, Seams};
use crate::base::damage::{Quarantine, Suspect};
use crate::base::durability::Durability;
use crate::base::error::{Corruption, OpenError};
use crate::disk::identity::{self, DatabaseId, Identity};
use crate::disk::quarantine::DamageWatch;
use crate::disk::vfs::{Vfs, VfsLock, absolute, exists, lock_exclusively, make_directory};
use crate::keyspace::replay::ReplayKeyspaces;
use crate::log::ReplayLogs;
use crate::log::hard_state::{self, HardState};
use crate::log::wal::recover::{self, Recovery};
use crate::tables::catalog::{CatalogRecovery, CatalogSetup};
use crate::tables::sstable::{BlockCache, OpenFiles};
use replay::Replayed;

pub(super) const LOCK_NAME: &str = "LOCK";

/// Files that an interrupted first open may leave before IDENTITY exists.
const BEFORE_IDENTITY: [&str; 3] = [LOCK_NAME, hard_state::FILE_NAME, identity::TEMPORARY_NAME];

impl Database {
    /// Like [`open`](Self::open), with a limit on the memory of the filters and indexes of tables.
    /// A lookup reads a block of each table whose filter does not fit. The root of each index
    /// stays in memory, also beyond the limit.
    ///
    /// # Errors
    /// As for `open`.
    pub fn open_with_table_memory(
        directory: &Path,
        options: DatabaseOptions,
        seams: Seams,
        bytes_max: usize,
    ) -> Result<Self, OpenError> {
        open_or_create_as(directory, options, seams, None, bytes_max)
    }
}

/// Opens or creates a database. A new database gets the id `wanted`, or else a random one.
pub(super) fn open_or_create_as(
    directory: &Path,
    options: DatabaseOptions,
    seams: Seams,
    wanted: Option<DatabaseId>,
    table_memory_bytes: usize,
) -> Result<Database, OpenError> {
    let vfs = &*seams.vfs;
    let directory = &*absolute(vfs, directory)?;
    refuse_foreign(vfs, directory)?;
    make_directory(vfs, directory)?;
    let lock = lock(vfs, directory)?;
    Quarantine::refuse(vfs, directory)?;
    if !exists(vfs, &directory.join(identity::FILE_NAME))? {
        create(&seams, directory, wanted)?;
    }
    open_locked(
        directory,
        options,
        seams,
        lock,
        Votes::OfLog,
        table_memory_bytes,
    )
}

/// Loads the identity of a directory that must have one.
pub(super) fn load_identity(vfs: &dyn Vfs, directory: &Path) -> Result<Identity, OpenError> {
    let path = directory.join(identity::FILE_NAME);
    let missing = || Corruption::new(path, 0, "the file is missing").into();
    Identity::load(vfs, directory)?.ok_or_else(missing)
}

/// Locks the directory exclusively.
pub(super) fn lock(vfs: &dyn Vfs, directory: &Path) -> Result<Box<dyn VfsLock>, OpenError> {
    lock_exclusively(vfs, directory, LOCK_NAME).map_err(|error| {
        if error.kind() == io::ErrorKind::WouldBlock {
            OpenError::Locked {
                directory: directory.to_owned(),
            }
        } else {
            OpenError::io("lock", directory)(error)
        }
    })
}

/// The source from which votes are recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Votes {
    /// The write-ahead log, which must contain every vote in HARDSTATE.
    OfLog,
    /// HARDSTATE, because the log was discarded on purpose.
    OfHardState,
}

/// Opens a directory that has an identity and is locked.
pub(super) fn open_locked(
    directory: &Path,
    options: DatabaseOptions,
    seams: Seams,
    lock: Box<dyn VfsLock>,
    votes: Votes,
    table_memory_bytes: usize,
) -> Result<Database, OpenError> {
    let (vfs, standby) = (&*seams.vfs, Standby::start(&seams, directory)?);
    let options = options.fitted_to(vfs, directory);
    let (mut recovered, catalog) =
        check_twice(directory, &options, &seams, votes, table_memory_bytes)?;
    let (hard_state, recovery) = (&recovered.hard_state, &mut recovered.recovery);
    hard_state.make_durable(directory)?;
    // Save the durable end of the log first: the repair removes the evidence for it.
    if let Some((number, length)) = recovery.durable_end()
        && hard_state.wal_mark() < Some((number, length))
    {
        let stored = hard_state.put_durable(number, length);
        stored.map_err(OpenError::io("write the end of the log in", directory))?;
    }
    recovery.repair(vfs)?;
    if let Some(newest) = recovery.predecessor() {
        // A crash may have left a vote in the log but not yet in HARDSTATE.
        let votes = recovered.logs.votes();
        let mark = Some((newest.number, newest.length));
        if votes != hard_state.votes() || hard_state.wal_mark() != mark {
            let stored = hard_state.put_votes(&votes, newest.number, newest.length);
            stored.map_err(OpenError::io("write the votes in", directory))?;
        }
    }
    // Recover the log first: data must be in the log before it is in a table set.
    let catalog = catalog.start(&*seams.executor)?;
    let shared = start(directory, options, seams, recovered, catalog, lock, standby);
    Ok(Database {
        shared: Arc::new(shared),
        durability: Durability::default(),
        is_held_by_keyspaces: false,
    })
}

/// The recovered state of a directory that passed all checks, and its catalog.
type Checked = (Recovered, CatalogRecovery);

/// Checks the directory, and retries once on corruption or a read error. A second failure writes
/// QUARANTINE, so that bytes that read differently later cannot pass as intact or as a torn tail.
fn check_twice(
    directory: &Path,
    options: &DatabaseOptions,
    seams: &Seams,
    votes: Votes,
    table_memory_bytes: usize,
) -> Result<Checked, OpenError> {
    let damage = |checked: &Result<Checked, OpenError>| checked.as_ref().err()?.damage();
    let first = check(directory, options, seams, votes, table_memory_bytes);
    let Some(found) = damage(&first) else {
        return first;
    };
    tracing::warn!(%found, "the directory is checked once more");
    let second = check(directory, options, seams, votes, table_memory_bytes);
    let Some(found) = damage(&second) else {
        return second;
    };
    let marker = Quarantine::new(&found, seams.clock.wall());
    if let Err(error) = marker.store(&*seams.vfs, directory) {
        tracing::error!(%error, "cannot leave the marker of the quarantine");
    }
    match second {
        // Unlike other I/O errors, this one must not be retried.
        Err(OpenError::Io { .. }) => Err(OpenError::Quarantined {
            directory: directory.to_owned(),
            quarantine: Some(Box::new(marker)),
        }),
        second => second,
    }
}

/// Fails if the directory is locked. Does not create a lock file.
pub(super) fn refuse_locked(vfs: &dyn Vfs, directory: &Path) -> Result<(), OpenError> {
    let path = directory.join(LOCK_NAME);
    // Some file systems have no locks, or require write access for them.
    let is_locked = matches!(vfs.is_directory_locked(directory), Ok(true))
        || (exists(vfs, &path)? && matches!(vfs.is_locked(&path), Ok(true)));
    if is_locked {
        return Err(OpenError::Locked {
            directory: directory.to_owned(),
        });
    }
    Ok(())
}

/// Reads and checks the directory without changing it.
pub(super) fn check(
    directory: &Path,
    options: &DatabaseOptions,
    seams: &Seams,
    votes: Votes,
    table_memory_bytes: usize,
) -> Result<Checked, OpenError> {
    let vfs = &*seams.vfs;
    let identity = load_identity(vfs, directory)?;
    let hard_state = HardState::load(vfs, directory, identity.database)?;
    let damage = Arc::<DamageWatch>::default();
    let setup = catalog_setup(
        directory,
        options,
        seams,
        identity.database,
        &damage,
        table_memory_bytes,
    );
    let catalog = CatalogRecovery::read(setup)?;
    // The log supplies the writes that are not in tables yet.
    let mut replayed = Replayed {
        logs: ReplayLogs::default(),
        keyspaces: ReplayKeyspaces::new(catalog.logged(), options.memtable_bytes),
    };
    let recovery = recover::read(
        &seams.vfs,
        directory,
        identity.database,
        hard_state.wal_mark(),
        &mut replayed,
    )?;
    let Replayed {
        mut logs,
        keyspaces,
    } = replayed;
    if votes == Votes::OfHardState {
        logs.adopt_votes(hard_state.votes());
    }
    check_votes(&hard_state, &logs, directory, &recovery)?;
    let recovered = Recovered {
        identity,
        hard_state,
        recovery,
        logs,
        keyspaces,
        damage,
    };
    Ok((recovered, catalog))
}

/// Fails unless `directory` has an identity, for a caller that creates no database.
pub(super) fn require_database(vfs: &dyn Vfs, directory: &Path) -> Result<(), OpenError> {
    refuse_foreign(vfs, directory)?;
    if exists(vfs, &directory.join(identity::FILE_NAME))? {
        return Ok(());
    }
    let missing = io::Error::new(io::ErrorKind::NotFound, "there is no database");
    Err(OpenError::io("open", directory)(missing))
}

/// Refuses a directory with files but no IDENTITY: it is foreign, or has lost that file.
pub(super) fn refuse_foreign(vfs: &dyn Vfs, directory: &Path) -> Result<(), OpenError> {
    let names = match vfs.list(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other.map_err(OpenError::io("list", directory))?,
    };
    if names.iter().any(|name| name == identity::FILE_NAME) {
        return Ok(());
    }
    match names
        .into_iter()
        .find(|name| !BEFORE_IDENTITY.contains(&name.as_str()))
    {
        Some(file) => Err(OpenError::NotADatabase {
            directory: directory.to_owned(),
            file,
        }),
        None => Ok(()),
    }
}

/// Creates a database. IDENTITY is written last; without it, the next open starts from scratch.
fn create(seams: &Seams, directory: &Path, wanted: Option<DatabaseId>) -> Result<(), OpenError> {
    let vfs = &*seams.vfs;
    let identity = Identity {
        database: wanted.unwrap_or_else(|| DatabaseId::random(&*seams.rng)),
        owner: None,
    };
    HardState::create(vfs, directory, identity.database)
        .map_err(OpenError::io("make HARDSTATE in", directory))?;
    identity
        .store(vfs, directory)
        .map_err(OpenError::io("make IDENTITY in", directory))
}

/// The parameters of the catalog, with new caches.
pub(super) fn catalog_setup(
    directory: &Path,
    options: &DatabaseOptions,
    seams: &Seams,
    database: DatabaseId,
    damage: &Arc<DamageWatch>,
    table_memory_bytes: usize,
) -> CatalogSetup {
    let files = OpenFiles::new(Arc::clone(&seams.vfs), options.open_tables_max);
    let cache = BlockCache::with_files(options.block_cache_bytes, files);
    CatalogSetup {
        vfs: Arc::clone(&seams.vfs),
        directory: directory.to_owned(),
        database,
        origin: DatabaseId::random(&*seams.rng),
        cache: Arc::new(cache.with_table_memory(table_memory_bytes)),
        manifest_bytes_min: options.manifest_bytes,
        damage: Arc::clone(damage),
        clock: Arc::clone(&seams.clock),
    }
}

/// A vote of HARDSTATE that the write-ahead log does not hold proves that the log lost bytes.
fn check_votes(
    hard_state: &HardState,
    logs: &ReplayLogs,
    directory: &Path,
    recovery: &Recovery,
) -> Result<(), OpenError> {
    for (number, promised) in hard_state.votes() {
        let found = logs.state(number).and_then(|state| state.vote.as_ref());
        let sequence = found.map_or(0, |stored| stored.sequence);
        let same = found.is_none_or(|stored| *stored == promised);
        if sequence < promised.sequence || (sequence == promised.sequence && !same) {
            let path = recovery.files.last().map_or_else(
                || directory.join(hard_state::FILE_NAME),
                |file| file.handle.path().to_owned(),
            );
            let fault = format!(
                "log {number} has vote {sequence} here and vote {} in HARDSTATE",
                promised.sequence
            );
            return Err(Corruption::new(path, recovery.newest_length(), fault).into());
        }
    }
    Ok(())
}
