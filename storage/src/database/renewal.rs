//! Renewal: wipes the data of a quarantined directory.
//!
//! Logs and keyspaces are removed. Identity, votes and the boot counter are kept, so the replica
//! stays the same member and never votes twice. QUARANTINE is removed last, so the directory cannot
//! be opened until an interrupted renewal has been repeated.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use kelp_seams::mutant;

use super::open::{Votes, load_identity, lock, open_locked, open_or_create_as};
use super::{Database, DatabaseOptions, Seams};
use crate::base::damage::Quarantine;
use crate::base::error::{OpenError, StorageError};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::{DatabaseId, Identity};
use crate::disk::vfs::{VfsLock, absolute};
use crate::log::hard_state::{Boot, HardState};
use crate::tables::manifest::{CURRENT_NAME, CURRENT_TEMPORARY_NAME};
use crate::tables::sstable::TableMemory;

/// A quarantined directory that is locked and about to be wiped.
pub struct Renewal {
    directory: PathBuf,
    seams: Seams,
    identity: Identity,
    hard_state: HardState,
    lock: Box<dyn VfsLock>,
}

impl Renewal {
    /// Makes an empty database in the place of one that was lost, with its id and a boot counter.
    ///
    /// # Errors
    /// Those of [`Database::open`].
    #[doc(hidden)]
    pub fn recreate(
        directory: &Path,
        options: DatabaseOptions,
        seams: Seams,
        lost: DatabaseId,
        boot: Boot,
    ) -> Result<Database, OpenError> {
        let database = open_or_create_as(
            directory,
            options,
            seams,
            Some(lost),
            TableMemory::UNLIMITED,
        )?;
        let counted = database.shared.hard_state.raise_boot_to(boot);
        let counted = counted.map_err(io::Error::other);
        counted.map_err(OpenError::io("count a start in", directory))?;
        Ok(database)
    }

    /// Checks that the identity and votes in `directory` are intact. Changes nothing.
    ///
    /// # Errors
    /// [`OpenError::NotQuarantined`]: no renewal is needed. [`OpenError::Corruption`]: the identity
    /// or votes are damaged too, so the replica must be replaced.
    pub fn prepare(directory: &Path, seams: Seams) -> Result<Self, OpenError> {
        let vfs = &*seams.vfs;
        let directory = &*absolute(vfs, directory)?;
        let lock = lock(vfs, directory)?;
        match Quarantine::refuse(vfs, directory) {
            Err(OpenError::Quarantined { .. }) => {}
            Err(error) => return Err(error),
            Ok(()) => {
                let directory = directory.to_owned();
                return Err(OpenError::NotQuarantined { directory });
            }
        }
        let identity = load_identity(vfs, directory)?;
        let hard_state = HardState::load_alone(vfs, directory, identity.database)?;
        Ok(Self {
            directory: directory.to_owned(),
            seams,
            identity,
            hard_state,
            lock,
        })
    }

    /// The owner that the directory is bound to.
    pub fn owner(&self) -> Option<Bytes> {
        self.identity.owner.clone()
    }

    /// The boot counter.
    pub fn boot(&self) -> Boot {
        self.hard_state.boot()
    }

    /// The database ID.
    pub fn id(&self) -> DatabaseId {
        self.identity.database
    }

    /// Removes logs and states, makes new ones and lifts the quarantine.
    ///
    /// # Errors
    /// The directory is still quarantined; it may be tried again.
    pub fn finish(self) -> Result<(), OpenError> {
        let Self {
            directory,
            seams,
            hard_state,
            lock,
            ..
        } = self;
        let vfs = &*seams.vfs;
        hard_state.make_durable(&directory)?;
        // Start a new boot, so that what peers know about the old log belongs to earlier boots.
        let counted = hard_state.raise_boot().map_err(io::Error::other);
        counted.map_err(OpenError::io("count a start in", &directory))?;
        let forgotten = hard_state.forget_log();
        forgotten.map_err(OpenError::io("write the votes in", &directory))?;
        drop(hard_state);
        let names = vfs.list(&directory);
        for name in names.map_err(OpenError::io("list", &directory))? {
            if is_data(&name) && !mutant!("renew_nothing") {
                let path = directory.join(name);
                vfs.remove(&path).map_err(OpenError::io("remove", &path))?;
            }
        }
        vfs.sync_dir(&directory)
            .map_err(OpenError::io("sync", &directory))?;
        let options = DatabaseOptions::default();
        let votes = Votes::OfHardState;
        let database = open_locked(
            &directory,
            options,
            seams.clone(),
            lock,
            votes,
            TableMemory::UNLIMITED,
        )?;
        let stored = store_votes(&database).map_err(io::Error::other);
        stored.map_err(OpenError::io("write the votes in", &directory))?;
        Quarantine::lift(&*seams.vfs, &directory)
            .map_err(OpenError::io("lift the quarantine of", &directory))
    }
}

/// Writes each vote to the new log, and closes the database to make them durable.
fn store_votes(database: &Database) -> Result<(), StorageError> {
    let numbers: Vec<_> = super::lock(&database.shared.logs).keys().copied().collect();
    let failed = Arc::new(OnceLock::new());
    for number in numbers {
        let log = database.log(number)?;
        if let Some(vote) = log.vote() {
            let failed = Arc::clone(&failed);
            let done = Box::new(move |stored: Result<(), _>| {
                if let Err(error) = stored {
                    failed.get_or_init(|| error);
                }
            });
            log.put_vote(&vote, done)?;
        }
    }
    database.close()?;
    failed.get().map_or(Ok(()), |error| Err(error.clone()))
}

/// Whether a file of this name holds logs or states.
fn is_data(name: &str) -> bool {
    FileNumber::from_wal_name(name).is_some()
        || FileNumber::from_data_name(name).is_some()
        || FileNumber::from_manifest_name(name).is_some()
        || [CURRENT_NAME, CURRENT_TEMPORARY_NAME].contains(&name)
}
