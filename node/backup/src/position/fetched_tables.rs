//! Presents the pieces that were fetched of a generation's tables as a read-only folder.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use kelp_storage::BackupFile;
use kelp_storage::seams::{Vfs, VfsFile, VfsLock};

#[derive(Clone)]
pub(super) struct FetchedTables(Arc<Shared>);

struct Shared {
    files: Vec<BackupFile>,
    /// By the 0-based index of their table and their offset. An empty one is the end of its table.
    pieces: Mutex<BTreeMap<(usize, u64), Bytes>>,
    /// The first read that has lacked its piece: table, offset and length.
    lacking: Mutex<Option<(usize, u64, usize)>>,
}

struct FetchedTable {
    shared: Arc<Shared>,
    file: usize,
}

impl FetchedTables {
    pub(super) fn new(files: Vec<BackupFile>) -> Self {
        Self(Arc::new(Shared {
            files,
            pieces: Mutex::default(),
            lacking: Mutex::default(),
        }))
    }

    pub(super) fn take_lacking(&self) -> Option<(usize, u64, usize)> {
        lock(&self.0.lacking).take()
    }

    pub(super) fn add(&self, file: usize, offset: u64, piece: Bytes) {
        lock(&self.0.pieces).insert((file, offset), piece);
    }

    fn find(&self, path: &Path) -> Option<usize> {
        let mut files = self.0.files.iter();
        files.position(|file| path.ends_with(&file.name))
    }
}

impl FetchedTable {
    /// Some bytes from `offset` on.
    fn piece(&self, offset: u64, wanted_bytes: usize) -> io::Result<Bytes> {
        let pieces = lock(&self.shared.pieces);
        let mut before = pieces.range((self.file, 0)..=(self.file, offset)).rev();
        let found = before.find_map(|((_, start), piece)| {
            let skipped = usize::try_from(offset - start).ok()?;
            (skipped == 0 || skipped < piece.len()).then(|| piece.slice(skipped..))
        });
        found.ok_or_else(|| {
            lock(&self.shared.lacking).get_or_insert((self.file, offset, wanted_bytes));
            io::Error::other("the piece is not fetched yet")
        })
    }
}

impl Vfs for FetchedTables {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        let (file, shared) = (self.find(path), Arc::clone(&self.0));
        let file = file.ok_or(ErrorKind::NotFound)?;
        Ok(Arc::new(FetchedTable { shared, file }))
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

impl VfsFile for FetchedTable {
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
