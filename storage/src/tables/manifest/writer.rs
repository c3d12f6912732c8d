//! Appends edits, and rolls to a new manifest when the current one is full or unusable.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::frame::{
    FILE_BYTES_MAX, FILE_HEADER_BYTES, FRAME_HEADER_BYTES, FileHeader, frame_bytes, push_frame,
};
use super::{Edit, Loaded, ManifestPart, Record, current, edit};
use crate::base::codec::{index, long};
use crate::base::error::{StorageError, check_size};
use crate::base::sync::atomic::{AtomicU64, Ordering};
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::salt::Salt;
use crate::disk::vfs::{Vfs, VfsFile};

/// The first manifest is small, as most databases have few tables. Later ones grow to the option.
const FIRST_FILE_BYTES: u64 = 64 << 10;

/// The growth factor from one manifest to the next.
const GROWTH: u64 = 4;

/// The manifest, for writing.
///
/// Invariants:
/// - A frame is written only behind frames that are durable.
/// - A file on which a write or sync failed is never written again.
pub(crate) struct ManifestWriter {
    vfs: Arc<dyn Vfs>,
    directory: PathBuf,
    database: DatabaseId,
    /// A new file is at least as long as the smaller of this and `grown_bytes`.
    file_bytes_min: u64,
    grown_bytes: u64,
    /// None when the next edit needs a new file.
    open: Option<OpenFile>,
    /// Files other than the open one that CURRENT may name after a crash.
    stale: Vec<FileNumber>,
    /// Whether a crash could bring back a failed edit. A roll clears this.
    is_doubtful: bool,
    counters: Arc<ManifestCounters>,
}

/// Counters that can be read without the writer's lock.
#[derive(Debug, Default)]
pub(crate) struct ManifestCounters {
    bytes: AtomicU64,
    rolls: AtomicU64,
}

impl ManifestCounters {
    /// Bytes of the manifest that are in use.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The number of new manifests written.
    pub(crate) fn rolls(&self) -> u64 {
        self.rolls.load(Ordering::Relaxed)
    }
}

struct OpenFile {
    file: Arc<dyn VfsFile>,
    number: FileNumber,
    end: u64,
    file_bytes: u64,
}

impl ManifestWriter {
    /// A writer of a directory that has no manifest.
    pub(crate) fn new(
        vfs: Arc<dyn Vfs>,
        directory: PathBuf,
        database: DatabaseId,
        file_bytes_min: u64,
    ) -> Self {
        Self {
            vfs,
            directory,
            database,
            file_bytes_min,
            grown_bytes: FIRST_FILE_BYTES,
            open: None,
            stale: Vec::new(),
            is_doubtful: false,
            counters: Arc::default(),
        }
    }

    /// Resumes a loaded manifest. First rewrites and syncs its last frame, which a killed process
    /// may have left only in the page cache. Earlier frames were already synced.
    pub(crate) fn resume(&mut self, loaded: Loaded) -> io::Result<()> {
        let (offset, frame) = &loaded.last_frame;
        loaded.file.write_at(frame, *offset)?;
        loaded.file.sync_data()?;
        // The killed process may have renamed CURRENT without syncing the directory.
        self.vfs.sync_dir(&self.directory)?;
        self.counters.bytes.store(loaded.end, Ordering::Relaxed);
        self.grown_bytes = loaded.file_bytes.saturating_mul(GROWTH);
        if loaded.torn {
            self.stale.push(loaded.number);
        } else {
            self.open = Some(OpenFile {
                file: loaded.file,
                number: loaded.number,
                end: loaded.end,
                file_bytes: loaded.file_bytes,
            });
        }
        Ok(())
    }

    /// The durable prefix of the open file, or `None` if the next edit needs a new file.
    pub(crate) fn part(&self) -> Option<ManifestPart> {
        let open = self.open.as_ref()?;
        Some(ManifestPart {
            file: Arc::clone(&open.file),
            path: self.path(open.number),
            number: open.number,
            database: self.database,
            end: open.end,
        })
    }

    pub(crate) fn is_doubtful(&self) -> bool {
        self.is_doubtful
    }

    /// Whether `edit` fits in the open file.
    pub(crate) fn fits(&self, edit: &[Record]) -> bool {
        let bytes = long(frame_bytes(edit::encode(edit).len()));
        let left = |open: &OpenFile| open.file_bytes - open.end;
        self.open.as_ref().is_some_and(|open| bytes <= left(open))
    }

    /// Appends `edit` to the open file and syncs it.
    ///
    /// # Errors
    /// The edit may or may not be on disk. The next edit starts a new manifest without it.
    ///
    /// # Panics
    /// If the edit does not fit.
    pub(crate) fn append(&mut self, edit: &[Record]) -> Result<(), StorageError> {
        assert!(self.fits(edit), "the caller rolls a full manifest");
        let mut open = self.open.take().expect("the edit fits an open file");
        let mut frame = Vec::new();
        let salt = Salt::new(self.database, open.number);
        push_frame(&mut frame, &edit::encode(edit), open.end, salt);
        // Treat the file as damaged until the write and sync succeed.
        self.stale.push(open.number);
        self.is_doubtful = true;
        open.file.write_at(&frame, open.end)?;
        open.file.sync_data()?;
        open.end += long(frame.len());
        self.counters.bytes.store(open.end, Ordering::Relaxed);
        self.stale.pop();
        self.is_doubtful = false;
        self.open = Some(open);
        Ok(())
    }

    /// Writes `state` to a new file `number` with space for `next`, and switches CURRENT to it.
    /// Returns the names of the obsolete manifests.
    ///
    /// # Errors
    /// [`StorageError::TooLarge`]: the state would not fit a manifest; nothing was written.
    pub(crate) fn roll(
        &mut self,
        number: FileNumber,
        state: &[Edit],
        next: &[Record],
    ) -> Result<Vec<String>, StorageError> {
        let (bytes, file_bytes) = self.encode_file(number, state, next)?;
        self.stale.extend(self.open.take().map(|open| open.number));
        let before = self.stale.len();
        self.stale.push(number);
        let file = match self.write_file(number, &bytes, file_bytes) {
            Ok(file) => file,
            Err(error) => {
                // CURRENT never named the file, and a full disk needs the space back.
                if self.remove_file(number) {
                    self.stale.truncate(before);
                }
                return Err(error.into());
            }
        };
        // The file and its name are durable, so CURRENT may name it. After an error CURRENT names
        // either manifest, and both stay in `stale`.
        current::store(&*self.vfs, &self.directory, number)?;
        self.stale.truncate(before);
        self.is_doubtful = false;
        self.grown_bytes = file_bytes.saturating_mul(GROWTH);
        self.open = Some(OpenFile {
            file,
            number,
            end: long(bytes.len()),
            file_bytes,
        });
        self.counters
            .bytes
            .store(long(bytes.len()), Ordering::Relaxed);
        self.counters.rolls.fetch_add(1, Ordering::Relaxed);
        // Only now can no crash bring back a CURRENT that names one of these.
        let unneeded = self.stale.drain(..).map(FileNumber::manifest_name);
        Ok(unneeded.collect())
    }

    /// Creates a manifest that starts with `bytes`, and syncs it and the directory.
    fn write_file(
        &self,
        number: FileNumber,
        bytes: &[u8],
        file_bytes: u64,
    ) -> io::Result<Arc<dyn VfsFile>> {
        let file = self.vfs.create(&self.path(number))?;
        file.write_at(bytes, 0)?;
        // Preallocation is optional, but the length is part of the format.
        if let Err(error) = file.allocate(file_bytes) {
            tracing::warn!(%error, "cannot preallocate a manifest");
            file.set_len(file_bytes)?;
        }
        file.sync_all()?;
        self.vfs.sync_dir(&self.directory)?;
        Ok(file)
    }

    /// Removes a manifest that was perhaps made; false when it may still be there.
    fn remove_file(&self, number: FileNumber) -> bool {
        let removed = self.vfs.remove(&self.path(number));
        removed.map_or_else(|error| error.kind() == io::ErrorKind::NotFound, |()| true)
    }

    fn path(&self, number: FileNumber) -> PathBuf {
        self.directory.join(number.manifest_name())
    }

    pub(crate) fn counters(&self) -> &Arc<ManifestCounters> {
        &self.counters
    }

    /// The used bytes of a new file, and the length that it gets.
    fn encode_file(
        &self,
        number: FileNumber,
        state: &[Edit],
        next: &[Record],
    ) -> Result<(Vec<u8>, u64), StorageError> {
        let salt = Salt::new(self.database, number);
        let mut bytes = vec![0; FILE_HEADER_BYTES];
        for edit in state {
            let offset = long(bytes.len());
            push_frame(&mut bytes, &edit::encode(edit), offset, salt);
        }
        let state_end = long(bytes.len());
        let needed = state_end + long(frame_bytes(edit::encode(next).len()));
        check_size("manifest", index(needed), index(FILE_BYTES_MAX))?;
        let grown_bytes = self.file_bytes_min.min(self.grown_bytes);
        let wanted = needed
            .max(state_end * 2)
            .max(grown_bytes)
            .min(FILE_BYTES_MAX);
        let file_bytes = wanted.next_multiple_of(long(FRAME_HEADER_BYTES));
        let header = FileHeader {
            number,
            database: self.database,
            file_bytes,
            state_end,
        };
        bytes[..FILE_HEADER_BYTES].copy_from_slice(&header.encode());
        if cfg!(any(test, debug_assertions)) {
            assert!(bytes.len() <= index(file_bytes));
        }
        Ok((bytes, file_bytes))
    }
}
