//! The operating system's files.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use kelp_mapped::{MappedFile, OwnProcess};
use rustix::io::Errno;

use super::{Vfs, VfsFile, VfsLock};
use crate::base::codec::index;
use crate::base::system;

/// Paths locked by this process: the system's locks do not exclude their own process on every
/// file system.
static LOCKED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// New directories and files hold user data, so only the owner has access.
const DIRECTORY_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;
/// Folders that file systems keep in the root of a volume. One with nothing else is empty.
const VOLUME_FOLDERS: [&str; 2] = ["lost+found", ".snapshot"];
/// Chunk size for zero-filling where `fallocate` is not supported.
const FILL_BYTES: u64 = 1 << 20;

/// The operating system's file system. Only the owner can access the files it creates.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealFs;

#[expect(clippy::disallowed_methods, reason = "this is the file seam")]
impl Vfs for RealFs {
    fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        // An empty path stands for the working directory.
        let is_empty = path.as_os_str().is_empty();
        std::path::absolute(if is_empty { Path::new(".") } else { path })
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        DirBuilder::new()
            .recursive(true)
            .mode(DIRECTORY_MODE)
            .create(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(FILE_MODE)
            .open(path)?;
        Ok(RealFile::new(file))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        Ok(RealFile::new(file))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        Ok(RealFile::new(OpenOptions::new().read(true).open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        fs::exists(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if !VOLUME_FOLDERS.contains(&name.as_str()) || !entry.file_type()?.is_dir() {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        File::open(path)?.sync_all()
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsLock>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(FILE_MODE)
            .open(path)?;
        let canonical = fs::canonicalize(path)?;
        if !locked().insert(canonical.clone()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let registered = Registered(canonical);
        match file.try_lock() {
            Ok(()) => Ok(Box::new(RealLock {
                _file: Locked::new(file, File::unlock),
                _registered: registered,
            })),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn is_locked(&self, path: &Path) -> io::Result<bool> {
        // A shared lock needs no write access, so this also works on a read-only mount.
        let file = File::open(path)?;
        if locked().contains(&fs::canonicalize(path)?) {
            return Ok(true);
        }
        match file.try_lock_shared() {
            Ok(()) => file.unlock().map(|()| false),
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// A directory takes only shared record locks, so the holder then looks for another. `flock`
    /// would also exclude `flock DIRECTORY kelp ...`, and cleaners of temporary folders.
    fn lock_directory(&self, path: &Path) -> io::Result<Option<Box<dyn VfsLock>>> {
        let directory = Locked::new(File::open(path)?, kelp_mapped::withdraw);
        let others = kelp_mapped::announce(&directory.file, 0)
            .and_then(|()| kelp_mapped::announced(&directory.file));
        match others {
            Ok(others) if others.is_empty() => Ok(Some(Box::new(directory))),
            Ok(_) => Err(io::ErrorKind::WouldBlock.into()),
            Err(error) => {
                tracing::warn!(%error, path = %path.display(), "only a file locks this directory");
                Ok(None)
            }
        }
    }

    fn is_directory_locked(&self, path: &Path) -> io::Result<bool> {
        Ok(!kelp_mapped::announced(&File::open(path)?)?.is_empty())
    }

    fn free_space(&self, path: &Path) -> io::Result<u64> {
        let found = rustix::fs::statvfs(path)?;
        if found.f_blocks == 0 {
            // In-memory and FUSE file systems may report no size.
            let text = "the file system does not say how much space it has";
            return Err(io::Error::new(io::ErrorKind::Unsupported, text));
        }
        Ok(found.f_bavail.saturating_mul(found.f_frsize))
    }
}

struct RealFile {
    /// Dropped before the file is closed.
    mapped: RwLock<Option<MappedFile>>,
    file: File,
    /// Cleared by the first refusal: not every kernel and file system can read without waiting.
    can_read_cached: AtomicBool,
}

impl RealFile {
    #[expect(clippy::new_ret_no_self, reason = "nobody needs to know the type")]
    fn new(file: File) -> Arc<dyn VfsFile> {
        Arc::new(Self {
            mapped: RwLock::default(),
            file,
            can_read_cached: AtomicBool::new(system::can_read_without_waiting()),
        })
    }

    fn set_mapped(&self, mapped: Option<MappedFile>) {
        let mut current = self.mapped.write().unwrap_or_else(PoisonError::into_inner);
        *current = mapped;
    }
}

impl VfsFile for RealFile {
    fn read_at(&self, out: &mut [u8], offset: u64) -> io::Result<usize> {
        loop {
            match self.file.read_at(out, offset) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => return other,
            }
        }
    }

    fn read_cached(&self, out: &mut [u8], offset: u64) -> bool {
        if !self.can_read_cached.load(Ordering::Relaxed) {
            return false;
        }
        match system::read_without_waiting(&self.file, out, offset) {
            Ok(count) => count == out.len(),
            Err(Errno::AGAIN | Errno::INTR) => false,
            Err(error) => {
                tracing::debug!(%error, "a file cannot be read without waiting");
                self.can_read_cached.store(false, Ordering::Relaxed);
                false
            }
        }
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(data, offset)
    }

    fn start_writeback(&self) {
        kelp_mapped::start_writeback(&self.file);
    }

    fn sync_data(&self) -> io::Result<()> {
        let mapped = self.mapped.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(Err(error)) = mapped.as_ref().map(MappedFile::release_written) {
            tracing::debug!(%error, "a file is synced with its pages mapped");
        }
        drop(mapped);
        self.file.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        // Unmap first: mapped pages past the end of the file must not be written.
        self.set_mapped(None);
        self.file.set_len(length)
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        if system::preallocate(&self.file, length)? {
            return Ok(());
        }
        fill(&self.file, length)
    }

    fn expect_small_writes(&self, length: u64) {
        match MappedFile::new(&self.file, length) {
            Ok(mapped) => self.set_mapped(mapped),
            Err(error) => tracing::warn!(%error, "cannot map a file, it is written as usual"),
        }
    }

    fn write_small(&self, data: &[u8], offset: u64) -> io::Result<()> {
        let mapped = self.mapped.read().unwrap_or_else(PoisonError::into_inner);
        match &*mapped {
            Some(mapped) if mapped.write_at(data, offset) => Ok(()),
            _ => self.write_at(data, offset),
        }
    }

    /// The first write to a preallocated block changes the file's metadata, which its sync must write
    /// too. Only mapped files qualify: their file systems overwrite blocks in place.
    fn expect_syncs(&self, unused: Range<u64>) -> io::Result<()> {
        if self
            .mapped
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .is_none()
        {
            return Ok(());
        }
        write_zeros(&self.file, unused.start..unused.end.min(self.len()?))
    }

    fn end_small_writes(&self) {
        self.set_mapped(None);
    }

    fn announce_reader(&self, edition: u64) -> io::Result<()> {
        kelp_mapped::announce(&self.file, edition)
    }

    fn announced_readers(&self) -> io::Result<Vec<Range<u64>>> {
        kelp_mapped::announced(&self.file)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }
}

/// Reserves disk space by extending `file` to `length` with zeros.
pub(super) fn fill(file: &File, length: u64) -> io::Result<()> {
    write_zeros(file, file.metadata()?.len()..length)
}

fn write_zeros(file: &File, range: Range<u64>) -> io::Result<()> {
    let piece_bytes = |from: u64| index(FILL_BYTES.min(range.end.saturating_sub(from)));
    let zeros = vec![0; piece_bytes(range.start)];
    let mut starts = range.clone().step_by(index(FILL_BYTES));
    starts.try_for_each(|start| file.write_all_at(&zeros[..piece_bytes(start)], start))
}

/// The file is unlocked before the path is free again in this process.
struct RealLock {
    _file: Locked,
    _registered: Registered,
}

impl VfsLock for RealLock {}

/// A file that is unlocked when it is dropped. Closing it is not enough: a child process that is
/// being started shares the lock until its `exec`.
struct Locked {
    file: File,
    unlock: fn(&File) -> io::Result<()>,
    /// A forked child must not unlock its parent's file.
    process: OwnProcess,
}

impl Locked {
    fn new(file: File, unlock: fn(&File) -> io::Result<()>) -> Self {
        Self {
            file,
            unlock,
            process: OwnProcess::default(),
        }
    }
}

impl Drop for Locked {
    fn drop(&mut self) {
        if self.process.is_current() {
            let _unlocked_now_or_by_the_close = (self.unlock)(&self.file);
        }
    }
}

impl VfsLock for Locked {}

struct Registered(PathBuf);

impl Drop for Registered {
    fn drop(&mut self) {
        locked().remove(&self.0);
    }
}

fn locked() -> std::sync::MutexGuard<'static, BTreeSet<PathBuf>> {
    LOCKED.lock().unwrap_or_else(PoisonError::into_inner)
}
