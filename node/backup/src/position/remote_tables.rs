//! Presents the tables of a generation, in a store or on a node, as a read-only folder.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use kelp_storage::{BackupFile, Vfs, VfsFile, VfsLock};

use crate::error::{RepositoryError, Result};

/// Takes the 0-based index of a table, an offset and the count of wanted bytes. Returns any count,
/// and none only at the end of the table or if that is missing.
pub(super) type ReadPiece = Box<dyn Fn(usize, u64, usize) -> Result<Bytes> + Send + Sync>;

#[derive(Clone)]
pub(super) struct RemoteTables(Arc<Shared>);

struct Shared {
    files: Vec<BackupFile>,
    read: ReadPiece,
    /// The last piece, with its table and offset.
    last: Mutex<(usize, u64, Bytes)>,
    /// The engine would report it as a damaged table.
    failure: Mutex<Option<RepositoryError>>,
}

struct RemoteTable {
    shared: Arc<Shared>,
    file: usize,
}

impl RemoteTables {
    pub(super) fn new(files: Vec<BackupFile>, read: ReadPiece) -> Self {
        Self(Arc::new(Shared {
            files,
            read,
            last: Mutex::default(),
            failure: Mutex::default(),
        }))
    }

    /// Why a piece was not fetched, if one was not.
    pub(super) fn take_failure(&self) -> Option<RepositoryError> {
        lock(&self.0.failure).take()
    }

    fn find(&self, path: &Path) -> Option<usize> {
        let mut files = self.0.files.iter();
        files.position(|file| path.ends_with(&file.name))
    }
}

impl RemoteTable {
    /// Some bytes from `offset` on.
    fn piece(&self, offset: u64, wanted_bytes: usize) -> io::Result<Bytes> {
        let (file, start, last) = lock(&self.shared.last).clone();
        let skipped = offset.checked_sub(start).map(usize::try_from);
        if let Some(Ok(skipped)) = skipped
            && file == self.file
            && skipped < last.len()
        {
            return Ok(last.slice(skipped..));
        }
        let piece = (self.shared.read)(self.file, offset, wanted_bytes).map_err(|error| {
            let text = error.to_string();
            *lock(&self.shared.failure) = Some(error);
            io::Error::other(text)
        })?;
        *lock(&self.shared.last) = (self.file, offset, piece.clone());
        Ok(piece)
    }
}

impl Vfs for RemoteTables {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        let (file, shared) = (self.find(path), Arc::clone(&self.0));
        let file = file.ok_or(ErrorKind::NotFound)?;
        Ok(Arc::new(RemoteTable { shared, file }))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        Ok(self.find(path).is_some())
    }

    fn list(&self, _: &Path) -> io::Result<Vec<String>> {
        unsupported()
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        unsupported()
    }

    fn create(&self, _: &Path) -> io::Result<Arc<dyn VfsFile>> {
        unsupported()
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        unsupported()
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        unsupported()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        unsupported()
    }

    fn lock(&self, _: &Path) -> io::Result<Box<dyn VfsLock>> {
        unsupported()
    }

    fn free_space(&self, _: &Path) -> io::Result<u64> {
        unsupported()
    }
}

impl VfsFile for RemoteTable {
    fn read_at(&self, out: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < out.len() {
            let piece = self.piece(offset + filled as u64, out.len() - filled)?;
            let count = piece.len().min(out.len() - filled);
            if count == 0 {
                break;
            }
            out[filled..filled + count].copy_from_slice(&piece[..count]);
            filled += count;
        }
        Ok(filled)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.shared.files[self.file].bytes)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        unsupported()
    }

    fn sync_data(&self) -> io::Result<()> {
        unsupported()
    }

    fn sync_all(&self) -> io::Result<()> {
        unsupported()
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        unsupported()
    }

    fn allocate(&self, _: u64) -> io::Result<()> {
        unsupported()
    }
}

fn unsupported<T>() -> io::Result<T> {
    Err(ErrorKind::Unsupported.into())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
