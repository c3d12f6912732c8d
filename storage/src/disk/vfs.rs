//! The file system seam.
//!
//! Everything durable goes through [`Vfs`] and [`VfsFile`]: [`RealFs`] is the operating system,
//! [`MemFs`] a disk in memory that can lose what was not synced, [`FaultFs`] a wrapper that fails
//! on demand. The layer knows files and directories, and nothing of what is in them.

mod fault;
mod hooked;
mod memory;
mod read_only;
mod real;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::base::codec::{index, long};
use crate::base::error::OpenError;
pub use fault::{Fault, FaultFs, FaultOperation, FaultRule};
pub use hooked::{Call, Hook, HookedFs};
pub use memory::{Crash, CrashPart, EveryCrash, MemFs, SyncHook};
pub(crate) use read_only::ReadOnlyFs;
pub use real::RealFs;

/// A file system.
///
/// Invariants that callers rely on:
/// - Data is durable only after `sync_data` or `sync_all` of its file.
/// - A create, rename or remove is durable only after `sync_dir` of its directory.
/// - Retrying a failed sync proves nothing. A later open must first rewrite all data written since
///   the last successful sync.
pub trait Vfs: Send + Sync + 'static {
    /// Resolves `path` against the working directory, if this file system has one.
    ///
    /// # Errors
    /// The working directory is gone.
    fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        Ok(path.to_owned())
    }

    /// Creates a directory and its missing parents; it may already exist.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;

    /// Makes an empty file, open for reading and writing; fails when the name exists.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>>;

    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>>;

    /// Opens an existing file read-only. Needs no write access.
    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        self.open(path)
    }

    /// Renames a file, atomically replacing the target.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Creates a hard link. Not every file system supports this.
    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let _ = (from, to);
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Removes a file's name; open files stay readable.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Whether a file or directory has this name.
    fn exists(&self, path: &Path) -> io::Result<bool>;

    /// The names of the files in a directory, sorted. Names that are not UTF-8 are given with
    /// replacement characters. Folders that file systems keep in the root of a volume, as `lost+found`, are left out.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;

    /// Makes the names in a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;

    /// Takes the exclusive lock on a file, which is made if it is missing; held until dropped.
    /// Excludes other processes and other holders in this process.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if the lock is already held.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsLock>>;

    /// Whether an existing file is locked. The file may be on a read-only mount.
    fn is_locked(&self, path: &Path) -> io::Result<bool> {
        match self.lock(path) {
            Ok(_) => Ok(false),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Locks a directory itself, which holds also when its files are removed. `None` if this file
    /// system cannot do that. Of two callers at the same instant, both may be refused.
    ///
    /// # Errors
    /// [`io::ErrorKind::WouldBlock`] if the lock is already held.
    fn lock_directory(&self, path: &Path) -> io::Result<Option<Box<dyn VfsLock>>> {
        let _ = path;
        Ok(None)
    }

    /// Whether [`lock_directory`](Self::lock_directory) holds a directory. Needs no write access.
    fn is_directory_locked(&self, path: &Path) -> io::Result<bool> {
        let _ = path;
        Ok(false)
    }

    /// Bytes that may still be written below a directory.
    ///
    /// # Errors
    /// [`io::ErrorKind::Unsupported`] when the file system does not say.
    fn free_space(&self, path: &Path) -> io::Result<u64>;
}

/// An open file, shared by handle. All positions are explicit; there is no cursor.
pub trait VfsFile: Send + Sync {
    /// Reads at most `out.len()` bytes from `offset`; fewer only at the end of the file.
    fn read_at(&self, out: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Fills `out` from `offset` if the system has these bytes in memory, and returns whether it did.
    /// Never waits for the disk. After `false`, [`read_at`](Self::read_at) reads or reports the error.
    fn read_cached(&self, out: &mut [u8], offset: u64) -> bool {
        let _ = (out, offset);
        false
    }

    /// Writes all of `data` at `offset`, extending the file. After an error any part of it may
    /// have been written.
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()>;

    /// Lets the disk begin with what is written so far, where supported, so that the next sync is
    /// shorter. Makes nothing durable; that sync reports any error.
    fn start_writeback(&self) {}

    /// Makes content and length durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Makes content and all metadata durable.
    fn sync_all(&self) -> io::Result<()>;

    /// Truncates or zero-extends to `length` bytes.
    fn set_len(&self, length: u64) -> io::Result<()>;

    /// Zero-extends to `length` bytes and reserves the disk space; never truncates.
    fn allocate(&self, length: u64) -> io::Result<()>;

    /// Makes [`write_small`](Self::write_small) cheap in the first `length` bytes, where supported.
    /// These bytes must be preallocated.
    fn expect_small_writes(&self, length: u64) {
        let _ = length;
    }

    /// The same as [`write_at`](Self::write_at), for a write that no sync follows at once.
    fn write_small(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.write_at(data, offset)
    }

    /// Makes later syncs of writes within `unused` cheaper, where supported. The range must hold no
    /// data: it may be written with zeros. The length of the file does not change.
    fn expect_syncs(&self, unused: Range<u64>) -> io::Result<()> {
        let _ = unused;
        Ok(())
    }

    /// No more small writes will come.
    fn end_small_writes(&self) {}

    /// Shows other processes that this one reads `edition` of the file, until it is closed.
    /// Needs no write access, and blocks nothing. Does nothing where that is not supported.
    fn announce_reader(&self, edition: u64) -> io::Result<()> {
        let _ = edition;
        Ok(())
    }

    /// The editions that are announced through other handles of the file.
    fn announced_readers(&self) -> io::Result<Vec<Range<u64>>> {
        Ok(Vec::new())
    }

    /// The length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Whether it has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
}

/// A held lock; dropping it releases.
pub trait VfsLock: Send + Sync {}

/// The directory is released first, so that the next holder of the file finds it free.
struct DirectoryLock {
    _directory: Option<Box<dyn VfsLock>>,
    _file: Box<dyn VfsLock>,
}

impl VfsLock for DirectoryLock {}

/// Locks `directory` and its file `name`. Operators remove lock files that look stale, and older
/// releases and other hosts see only the file.
pub(crate) fn lock_exclusively(
    vfs: &dyn Vfs,
    directory: &Path,
    name: &str,
) -> io::Result<Box<dyn VfsLock>> {
    let file = vfs.lock(&directory.join(name))?;
    Ok(Box::new(DirectoryLock {
        _directory: vfs.lock_directory(directory)?,
        _file: file,
    }))
}

/// Makes `directory` independent of the working directory.
pub(crate) fn absolute(vfs: &dyn Vfs, directory: &Path) -> Result<PathBuf, OpenError> {
    if directory.as_os_str().is_empty() {
        // It is usually a variable that was not set.
        let empty = io::Error::new(io::ErrorKind::InvalidInput, "the path is empty");
        return Err(OpenError::io("open", directory)(empty));
    }
    vfs.absolute(directory)
        .map_err(OpenError::io("find", directory))
}

/// Like [`Vfs::exists`], with the error of an open.
pub(crate) fn exists(vfs: &dyn Vfs, path: &Path) -> Result<bool, OpenError> {
    vfs.exists(path).map_err(OpenError::io("look for", path))
}

/// Creates the directory and missing ancestors, and syncs their parents. Otherwise a crash could
/// lose the directory, including its synced files.
pub(crate) fn make_directory(vfs: &dyn Vfs, directory: &Path) -> Result<(), OpenError> {
    let mut missing = Vec::new();
    // The last ancestor of a relative path is empty and means the working directory.
    for path in directory.ancestors().filter(|path| *path != Path::new("")) {
        if exists(vfs, path)? {
            break;
        }
        missing.push(path);
    }
    vfs.create_dir_all(directory)
        .map_err(OpenError::io("make", directory))?;
    for path in missing.into_iter().rev() {
        let Some(mut parent) = path.parent() else {
            continue;
        };
        if parent == Path::new("") {
            parent = Path::new(".");
        }
        vfs.sync_dir(parent)
            .map_err(OpenError::io("sync", parent))?;
    }
    Ok(())
}

/// Like [`make_directory`], with the error of the file system.
pub(crate) fn create_dir_synced(vfs: &dyn Vfs, directory: &Path) -> io::Result<()> {
    make_directory(vfs, directory).map_err(|error| match error {
        OpenError::Io { source, .. } => Arc::try_unwrap(source).unwrap_or_else(io::Error::other),
        other => io::Error::other(other),
    })
}

/// Reads until `out` is full or the file ends; returns the number of bytes read.
pub(crate) fn read_full(file: &dyn VfsFile, out: &mut [u8], offset: u64) -> io::Result<usize> {
    let mut filled = 0;
    while filled < out.len() {
        let position = offset.saturating_add(long(filled));
        let count = file.read_at(&mut out[filled..], position)?;
        if count == 0 {
            break;
        }
        filled += count;
    }
    Ok(filled)
}

/// Reads `length` bytes; fewer only at the end of the file.
pub(crate) fn read_up_to(file: &dyn VfsFile, offset: u64, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    let count = read_full(file, &mut bytes, offset)?;
    bytes.truncate(count);
    Ok(bytes)
}

/// Reads a whole file, or its first `bytes_max` bytes if it is longer.
pub(crate) fn read_small(file: &dyn VfsFile, bytes_max: usize) -> io::Result<Vec<u8>> {
    read_up_to(file, 0, index(file.len()?.min(long(bytes_max))))
}

/// Replaces file `name` atomically and durably, by renaming `temporary_name`. After an error, it
/// has either its old or its new content.
pub(crate) fn replace_file(
    vfs: &dyn Vfs,
    directory: &Path,
    name: &str,
    temporary_name: &str,
    content: &[u8],
) -> io::Result<()> {
    let temporary = directory.join(temporary_name);
    if vfs.exists(&temporary)? {
        vfs.remove(&temporary)?;
    }
    let file = vfs.create(&temporary)?;
    file.write_at(content, 0)?;
    // Before the rename, or a crash could leave the file without its content.
    file.sync_all()?;
    vfs.rename(&temporary, &directory.join(name))?;
    vfs.sync_dir(directory)
}

#[cfg(test)]
mod tests;
