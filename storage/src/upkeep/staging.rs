//! Staging: receives the files of a snapshot from another database.
//!
//! Files get local numbers. They may arrive in any order, each sequentially, and are hashed as they
//! arrive. A finished staging is durable and readable, but belongs to no keyspace until it is
//! installed. If it is never installed, its files are removed.
//!
//! The checksums of a store depend on its file number, so its entries are copied to a new store.

use std::path::Path;
use std::sync::Arc;

use xxhash_rust::xxh3::Xxh3;

use super::store_output::StoreOutput;
use crate::base::codec::long;
use crate::base::error::{Corruption, StorageError};
use crate::base::ids::KeyspaceId;
use crate::base::kind::KeyspaceKind;
use crate::disk::file_number::FileNumber;
use crate::disk::vfs::VfsFile;
use crate::entries::range_tombstone::RangeSet;
use crate::tables::catalog::Catalog;
use crate::tables::pinned::{DESCRIPTION_BYTES_MAX, Description};
use crate::tables::staged::StagedVersion;
use crate::tables::stores::{Store, StoreMeta};
use crate::tables::table::TableMeta;
use crate::tables::version::{Levels, Version};

/// Sync at this interval, so that a log sync never waits behind a whole table.
const SYNC_BYTES: u64 = 8 << 20;

/// A snapshot being received. Its files are removed on drop, or by the next open after a crash.
pub struct Staging {
    catalog: Arc<Catalog>,
    description: Description,
    /// One per file of the description.
    files: Vec<StagedFile>,
    /// The error that aborted the staging.
    aborted: Option<StorageError>,
    finished: bool,
}

struct StagedFile {
    number: FileNumber,
    name: String,
    bytes: u64,
    hash: u64,
    state: FileState,
}

enum FileState {
    Waiting,
    Open(Box<OpenFile>),
    /// Complete, verified and synced.
    Done,
}

struct OpenFile {
    file: Arc<dyn VfsFile>,
    written: u64,
    synced: u64,
    hasher: Xxh3,
}

impl Staging {
    /// Begins to receive the files in `description`, for a keyspace of `kind`.
    pub(crate) fn new(
        catalog: &Arc<Catalog>,
        kind: KeyspaceKind,
        description: &[u8],
    ) -> Result<Self, StorageError> {
        if description.len() > DESCRIPTION_BYTES_MAX {
            return Err(StorageError::TooLarge {
                what: "description of a shipped state",
                size: description.len(),
                size_max: DESCRIPTION_BYTES_MAX,
            });
        }
        let description = Description::decode(description)
            .map_err(|fault| StorageError::BadDescription { fault })?;
        description.options.check_replaces(kind)?;
        let file = |name: fn(FileNumber) -> String, bytes, hash| {
            let number = catalog.next_number();
            StagedFile {
                number,
                name: name(number),
                bytes,
                hash,
                state: FileState::Waiting,
            }
        };
        let (tables, store) = (description.tables.iter(), description.store.iter());
        let tables = tables.map(|(_, own)| file(FileNumber::sstable_name, own.bytes, own.hash));
        let store =
            store.map(|own| file(FileNumber::store_name, own.meta.root.file_bytes, own.hash));
        Ok(Self {
            files: tables.chain(store).collect(),
            catalog: Arc::clone(catalog),
            description,
            aborted: None,
            finished: false,
        })
    }

    /// The count of files, as in the description.
    pub fn file_count(&self) -> usize {
        self.files.len()
    }

    /// The length of file `index`; 0 if there is none.
    pub fn file_bytes(&self, index: usize) -> u64 {
        self.files.get(index).map_or(0, |file| file.bytes)
    }

    /// How many bytes of file `index` have been written.
    pub fn written(&self, index: usize) -> u64 {
        self.files.get(index).map_or(0, StagedFile::written)
    }

    /// Appends to file `index`; `offset` must equal [`Staging::written`]. Blocks on the disk. After
    /// its last bytes, a file is verified and synced.
    ///
    /// # Errors
    /// [`StorageError::WrongPiece`]: these are not the next bytes of a file; nothing was written.
    /// [`StorageError::Io`]: the call may be retried, unless a sync failed.
    /// [`StorageError::Corruption`]: the file does not match the description. This or a failed sync
    /// aborts the staging, and every later call returns the same error. [`StorageError::Closed`].
    pub fn write(&mut self, index: usize, offset: u64, bytes: &[u8]) -> Result<(), StorageError> {
        if let Some(error) = &self.aborted {
            return Err(error.clone());
        }
        if self.catalog.is_closed() {
            return Err(StorageError::Closed);
        }
        let wrong = |next| StorageError::WrongPiece {
            index,
            next,
            got: offset,
        };
        let file = self.files.get_mut(index).ok_or(wrong(0))?;
        let written = file.written();
        if written != offset || long(bytes.len()) > file.bytes - written {
            return Err(wrong(written));
        }
        match file.write(&self.catalog, bytes) {
            Ok(()) => Ok(()),
            Err(WriteError::Write(error)) => Err(error),
            Err(WriteError::Fatal(error)) => {
                self.aborted = Some(error.clone());
                Err(error)
            }
        }
    }

    /// Checks that all files are complete, makes them durable and opens them. The entries of a
    /// tree or hash keyspace are copied once more, which needs disk space for them.
    ///
    /// # Errors
    /// As for [`Staging::write`]; the files are removed.
    pub fn finish(mut self) -> Result<StagedVersion, StorageError> {
        if let Some(error) = &self.aborted {
            return Err(error.clone());
        }
        for (index, file) in self.files.iter().enumerate() {
            if !matches!(file.state, FileState::Done) {
                return Err(StorageError::WrongPiece {
                    index,
                    next: file.written(),
                    got: file.bytes,
                });
            }
        }
        let catalog = &self.catalog;
        if let Some(described) = &self.description.store {
            let store = copy_image(catalog, &self.files[0].name, &described.meta)?;
            let (options, last) = (self.description.options, self.description.last_sequence);
            let version = Version::of_store(KeyspaceId::NONE, options, last, store);
            // The drop removes the image.
            return Ok(StagedVersion::new(Arc::new(version)));
        }
        catalog.vfs().sync_dir(catalog.directory())?;
        let mut tables = Vec::with_capacity(self.files.len());
        for ((level, described), file) in self.description.tables.iter().zip(&self.files) {
            let meta = TableMeta {
                number: file.number,
                ..described.clone()
            };
            tables.push((*level, Arc::new(catalog.open_table(meta)?)));
        }
        let levels =
            Levels::new(tables).map_err(|fault| StorageError::BadDescription { fault: fault.0 })?;
        self.finished = true;
        Ok(StagedVersion::new(Arc::new(Version::new(
            KeyspaceId::NONE,
            self.description.options,
            self.description.last_sequence,
            levels,
        ))))
    }
}

/// Writes a durable store with the entries of the image `name`.
fn copy_image(catalog: &Arc<Catalog>, name: &str, meta: &StoreMeta) -> Result<Store, StorageError> {
    let check_open = || {
        (!catalog.is_closed())
            .then_some(())
            .ok_or(StorageError::Closed)
    };
    check_open()?;
    let path = catalog.directory().join(name);
    let image = Store::open_image(catalog.vfs(), &path, meta.clone(), 0)?;
    // It comes from outside, and a walk does not check the order of the keys.
    image.verify()?;
    let mut output = StoreOutput::new(catalog, meta.kind, None, RangeSet::default());
    let mut cursor = image.walk();
    while cursor.advance()? {
        check_open()?;
        let (key, kind, value) = cursor.entry();
        output.add(key, kind, value)?;
    }
    let store = output.finish()?;
    output.keep();
    Ok(store)
}

impl Drop for Staging {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        let made = self
            .files
            .iter()
            .filter(|file| !matches!(file.state, FileState::Waiting));
        let made: Vec<_> = made.map(|file| file.number).collect();
        match (&self.description.store, &made[..]) {
            (Some(_), [image]) => self.catalog.discard_store(*image),
            _ => self.catalog.discard(&made),
        }
    }
}

impl std::fmt::Debug for Staging {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Staging")
            .field("files", &self.files.len())
            .finish_non_exhaustive()
    }
}

enum WriteError {
    /// The same bytes may be written again.
    Write(StorageError),
    Fatal(StorageError),
}

impl StagedFile {
    fn written(&self) -> u64 {
        match &self.state {
            FileState::Waiting => 0,
            FileState::Open(open) => open.written,
            FileState::Done => self.bytes,
        }
    }

    /// Appends `bytes`, which must fit within the described length.
    fn write(&mut self, catalog: &Catalog, bytes: &[u8]) -> Result<(), WriteError> {
        let path = catalog.directory().join(&self.name);
        let open = self
            .open(catalog, &path)
            .map_err(|error| WriteError::Write(error.into()))?;
        let Some(open) = open else {
            return Ok(());
        };
        open.file
            .write_at(bytes, open.written)
            .map_err(|error| WriteError::Write(error.into()))?;
        open.hasher.update(bytes);
        open.written += long(bytes.len());
        let (written, hash) = (open.written, open.hasher.digest());
        let complete = written == self.bytes;
        if complete && hash != self.hash {
            let fault = "the file is not the one that was described";
            return Err(WriteError::Fatal(Corruption::new(path, 0, fault).into()));
        }
        let FileState::Open(open) = &mut self.state else {
            return Ok(());
        };
        if complete || open.written - open.synced >= SYNC_BYTES {
            let synced = open.file.sync_data();
            synced.map_err(|error| WriteError::Fatal(error.into()))?;
            open.synced = open.written;
        }
        if complete {
            self.state = FileState::Done;
        }
        Ok(())
    }

    /// The open file, or `None` if it is complete.
    fn open(&mut self, catalog: &Catalog, path: &Path) -> std::io::Result<Option<&mut OpenFile>> {
        if matches!(self.state, FileState::Waiting) {
            self.state = FileState::Open(Box::new(OpenFile {
                file: catalog.vfs().create(path)?,
                written: 0,
                synced: 0,
                hasher: Xxh3::new(),
            }));
        }
        match &mut self.state {
            FileState::Open(open) => Ok(Some(open)),
            FileState::Waiting | FileState::Done => Ok(None),
        }
    }
}

#[cfg(test)]
mod tests;
