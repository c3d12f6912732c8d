//! The HARDSTATE file: state that must survive even the loss of the write-ahead log.
//!
//! Two slots of 4 KiB, written in turn, hold the boot counter, every log's vote and how far the
//! write-ahead log was durable when the slot was written. A vote or a length that is newer than
//! what the write-ahead log holds proves that bytes of it were lost. Format page:
//! `docs/formats/hard_state.md`.

mod slot;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kelp_seams::mutant;

use self::slot::{SLOT_BYTES, Slot};
use crate::base::codec::{FormatFault, long};
use crate::base::damage::is_medium_error;
use crate::base::error::{Corruption, MISSING, OpenError, StorageError, file_error};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::vfs::{Vfs, VfsFile, read_up_to};
use crate::log::LogNumber;
use crate::log::wal::record::StoredVote;

use crate::base::sync::{Mutex, TryLockError, lock};
pub(crate) use slot::VOTES_MAX;

/// The length of the file.
pub(crate) const SLOTS_BYTES: usize = 2 * SLOT_BYTES;

pub(crate) const FILE_NAME: &str = "HARDSTATE";

/// How often a directory was started; 0 before the first time. Counted by
/// [`Database::raise_boot`](crate::Database::raise_boot).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Boot(u64);

impl Boot {
    /// The boot number `boot`.
    pub const fn new(boot: u64) -> Self {
        Self(boot)
    }

    /// The number of the next start.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The bare number.
    pub const fn get(self) -> u64 {
        self.0
    }
}

/// The open file and its newest content.
///
/// Invariant: the newest durable slot is never overwritten, except with the same bytes.
pub(crate) struct HardState {
    path: PathBuf,
    file: Arc<dyn VfsFile>,
    state: Mutex<State>,
}

/// The result of verifying the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SlotsFound {
    Intact,
    /// The newest slot was damaged and has been rewritten.
    Repaired,
    /// The newest slot is damaged and could not be rewritten.
    Damaged,
}

struct State {
    content: Slot,
    /// The error that stopped writes: a file whose sync failed must not be synced again.
    failed: Option<Arc<io::Error>>,
}

impl HardState {
    /// Writes a first HARDSTATE for `database`, over whatever an interrupted attempt left.
    pub(crate) fn create(vfs: &dyn Vfs, directory: &Path, database: DatabaseId) -> io::Result<()> {
        let path = directory.join(FILE_NAME);
        let file = if vfs.exists(&path)? {
            vfs.open(&path)?
        } else {
            vfs.create(&path)?
        };
        file.allocate(2 * long(SLOT_BYTES))?;
        for sequence in [1, 2] {
            let slot = Slot {
                sequence,
                ..Slot::empty(database)
            };
            file.write_at(&slot.encode(), slot.offset())?;
        }
        file.sync_all()?;
        vfs.sync_dir(directory)
    }

    /// Reads the newest intact slot.
    pub(crate) fn load(
        vfs: &dyn Vfs,
        directory: &Path,
        database: DatabaseId,
    ) -> Result<Self, OpenError> {
        let path = directory.join(FILE_NAME);
        let file = match vfs.open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(Corruption::new(path, 0, MISSING).into());
            }
            other => other.map_err(OpenError::io("open", &path))?,
        };
        let content = newest(&*file, &path)?;
        if content.database != database {
            return Err(OpenError::ForeignFile { path });
        }
        Ok(Self {
            path,
            file,
            state: Mutex::new(State {
                content,
                failed: None,
            }),
        })
    }

    /// Like [`load`](Self::load), when no log holds a copy of the votes. Both slots must be intact,
    /// since a damaged one may have been the newest.
    pub(crate) fn load_alone(
        vfs: &dyn Vfs,
        directory: &Path,
        database: DatabaseId,
    ) -> Result<Self, OpenError> {
        let loaded = Self::load(vfs, directory, database)?;
        let path = directory.join(FILE_NAME);
        for number in 0..2 {
            let slot = read_slot(&*loaded.file, number).map_err(OpenError::io("read", &path))?;
            let newest = lock(&loaded.state).content.sequence;
            if slot.is_ok_and(|slot| slot.sequence <= newest) {
                continue;
            }
            let fault = "one of two slots is damaged, which may have been the newer one";
            return Err(Corruption::new(path, number * long(SLOT_BYTES), fault).into());
        }
        Ok(loaded)
    }

    /// Rewrites and syncs the newest slot. Call it once after [`load`](Self::load), before treating
    /// the content as durable: after a kill or failed sync the slot may be only in the page cache,
    /// and the next change overwrites the other slot.
    pub(crate) fn make_durable(&self, directory: &Path) -> Result<(), OpenError> {
        let state = lock(&self.state);
        let content = &state.content;
        self.file
            .write_at(&content.encode(), content.offset())
            .and_then(|()| self.file.sync_all())
            .map_err(OpenError::io("sync", &directory.join(FILE_NAME)))
    }

    pub(crate) fn boot(&self) -> Boot {
        Boot(lock(&self.state).content.boot)
    }

    /// Increments the boot counter in both slots, so that losing one never restores an old count.
    pub(crate) fn raise_boot(&self) -> Result<Boot, StorageError> {
        self.count(|boot| boot + 1)
    }

    /// Raises the boot counter to at least `least`.
    pub(crate) fn raise_boot_to(&self, least: Boot) -> Result<(), StorageError> {
        let least = least.get().min(slot::COUNT_MAX);
        self.count(|boot| boot.max(least)).map(drop)
    }

    fn count(&self, next: impl FnOnce(u64) -> u64) -> Result<Boot, StorageError> {
        let mut state = lock(&self.state);
        let mut content = state.content.clone();
        content.boot = next(content.boot);
        let boot = Boot(content.boot);
        if mutant!("reuse_boot") {
            return Ok(boot);
        }
        for _ in 0..2 {
            let stored = self.store(&mut state, content.clone());
            stored.map_err(|error| StorageError::Poisoned(Arc::new(error)))?;
        }
        Ok(boot)
    }

    /// Stores all votes, which the log holds durably up to `wal_synced` of `wal_file`.
    pub(crate) fn put_votes(
        &self,
        votes: &[(LogNumber, StoredVote)],
        wal_file: FileNumber,
        wal_synced: u64,
    ) -> io::Result<()> {
        let mut state = lock(&self.state);
        let content = Slot {
            votes: votes.to_vec(),
            wal_file,
            wal_synced,
            ..state.content.clone()
        };
        self.store(&mut state, content)
    }

    /// Stores how far the write-ahead log is durable.
    pub(crate) fn put_durable(&self, wal_file: FileNumber, wal_synced: u64) -> io::Result<()> {
        let mut state = lock(&self.state);
        let content = Slot {
            wal_file,
            wal_synced,
            ..state.content.clone()
        };
        self.store(&mut state, content)
    }

    /// Durably clears the log position, because the log is being discarded. The votes stay.
    pub(crate) fn forget_log(&self) -> io::Result<()> {
        self.put_durable(FileNumber::new(0), 0)
    }

    /// Verifies the newest slot on disk and rewrites it from memory if it is damaged. That is safe
    /// because there is a second slot.
    pub(crate) fn verify(&self) -> io::Result<SlotsFound> {
        let mut state = match self.state.try_lock() {
            Ok(state) => state,
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            // Another thread is writing a new slot.
            Err(TryLockError::WouldBlock) => return Ok(SlotsFound::Intact),
        };
        let sequence = state.content.sequence;
        if self.is_intact(sequence)? || self.is_intact(sequence)? {
            return Ok(SlotsFound::Intact);
        }
        if state.failed.is_some() {
            return Ok(SlotsFound::Damaged);
        }
        let content = &state.content;
        let written = self
            .file
            .write_at(&content.encode(), content.offset())
            .and_then(|()| self.file.sync_data());
        if let Err(error) = written {
            tracing::warn!(%error, "a damaged slot of the hard state cannot be written again");
            state.failed = Some(Arc::new(file_error("write", &self.path, error)));
            return Ok(SlotsFound::Damaged);
        }
        Ok(if self.is_intact(sequence)? {
            SlotsFound::Repaired
        } else {
            SlotsFound::Damaged
        })
    }

    /// Whether the slot of `sequence` is intact. An unreadable one is not, but may be rewritable.
    fn is_intact(&self, sequence: u64) -> io::Result<bool> {
        match read_slot(&*self.file, sequence % 2) {
            Err(error) if is_medium_error(&error) => Ok(false),
            read => Ok(read?.is_ok_and(|slot| slot.sequence == sequence)),
        }
    }

    /// The votes of the newest slot.
    pub(crate) fn votes(&self) -> Vec<(LogNumber, StoredVote)> {
        lock(&self.state).content.votes.clone()
    }

    /// The durable end of the write-ahead log, as file and length, if one was recorded.
    pub(crate) fn wal_mark(&self) -> Option<(FileNumber, u64)> {
        let state = lock(&self.state);
        let file = state.content.wal_file;
        (file.get() != 0).then_some((file, state.content.wal_synced))
    }

    fn store(&self, state: &mut State, mut content: Slot) -> io::Result<()> {
        if let Some(failed) = &state.failed {
            return Err(io::Error::new(failed.kind(), Arc::clone(failed)));
        }
        content.sequence = state.content.sequence + 1;
        if mutant!("overwrite_newest_slot") {
            content.sequence += 1;
        }
        let written = self.file.write_at(&content.encode(), content.offset());
        if let Err(error) = written.as_ref()
            && crate::base::error::is_no_space(error)
        {
            // The newest slot is the other one, and this one is written again next time.
            return written;
        }
        match written.and_then(|()| self.file.sync_data()) {
            Ok(()) => {
                state.content = content;
                Ok(())
            }
            Err(error) => {
                let error = Arc::new(file_error("write", &self.path, error));
                state.failed = Some(Arc::clone(&error));
                Err(io::Error::new(error.kind(), error))
            }
        }
    }
}

/// Reads the slot `number`, 0 or 1.
fn read_slot(file: &dyn VfsFile, number: u64) -> io::Result<Result<Slot, FormatFault>> {
    let bytes = read_up_to(file, number * long(SLOT_BYTES), SLOT_BYTES)?;
    Ok(Slot::decode(&bytes))
}

/// The intact slot with the higher sequence. A crash during a write may damage one slot. An
/// unreadable slot counts as damaged, which is safe because each vote is in the log first.
///
/// An intact slot counts at either offset: after a misdirected write, the expected offset holds an
/// old slot whose boot count was already used.
fn newest(file: &dyn VfsFile, path: &Path) -> Result<Slot, OpenError> {
    let mut best: Option<Slot> = None;
    let mut unreadable = None;
    for number in 0..2 {
        let found = match read_slot(file, number) {
            Err(error) if is_medium_error(&error) => {
                tracing::warn!(%error, number, "a slot of the hard state cannot be read");
                unreadable = Some(error);
                continue;
            }
            read => read.map_err(OpenError::io("read", path))?,
        };
        match found {
            Ok(slot) => {
                if best
                    .as_ref()
                    .is_none_or(|best| best.sequence < slot.sequence)
                {
                    best = Some(slot);
                }
            }
            Err(FormatFault::Newer(found)) => {
                return Err(OpenError::newer_format(path, found, slot::VERSION));
            }
            Err(FormatFault::Damaged) => {}
        }
    }
    best.ok_or_else(|| match unreadable {
        Some(error) => OpenError::io("read", path)(error),
        None => Corruption::new(path, 0, "neither slot is intact").into(),
    })
}

#[cfg(test)]
mod tests;
