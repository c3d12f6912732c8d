//! The files of the command line: configuration, certificates handed in by path, `cluster.json`,
//! imports, exports and the logs of child processes.
//!
//! The CLI's interface to the local file system. Node data uses `kelp_storage::seams::Vfs` instead.
#![expect(
    clippy::disallowed_methods,
    reason = "the command line's access to local files; node data goes through kelp_storage::seams::Vfs"
)]

use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use kelp_storage::seams::{RealFs, Vfs};

/// Only the owner may read data, logs and keys.
const MODE_PRIVATE: u32 = 0o700;

/// Reads a whole file of at most `bytes_max` bytes.
pub fn read(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?
        .take(bytes_max.saturating_add(1))
        .read_to_end(&mut bytes)?;
    if u64::try_from(bytes.len()).is_ok_and(|length| length > bytes_max) {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("larger than {bytes_max} bytes"),
        ));
    }
    Ok(bytes)
}

/// Reads the last `bytes_max` bytes of a file.
pub fn read_tail(path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(bytes_max)))?;
    let mut bytes = Vec::new();
    file.take(bytes_max).read_to_end(&mut bytes)?;
    Ok(bytes)
}

pub fn open(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Creates or truncates a file.
pub fn create(path: &Path) -> io::Result<File> {
    File::create(path)
}

/// Opens a file for appending, creating it if absent.
pub fn append(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).open(path)
}

/// Like `append`; a new file and its directory are accessible only to the owner.
pub fn append_privately(path: &Path) -> io::Result<File> {
    path.parent().map_or(Ok(()), create_directory)?;
    let mut options = OpenOptions::new();
    options.create(true).append(true).mode(0o600).open(path)
}

/// Atomically and durably replaces `path` with `contents`.
pub fn write_atomically(path: &Path, contents: &[u8]) -> io::Result<()> {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    let staged = PathBuf::from(name);
    let mut file = File::create(&staged)?;
    file.write_all(contents)?;
    file.sync_all()?;
    fs::rename(&staged, path)?;
    sync_directory_of(path)
}

/// Like `write_atomically`, for a secret: the file is never accessible to other users. Creates its
/// directory.
pub fn write_privately(path: &Path, contents: &[u8]) -> io::Result<()> {
    path.parent().map_or(Ok(()), create_directory)?;
    let staged = path.with_added_extension(format!("{}.new", std::process::id()));
    remove(&staged)?;
    let mut options = OpenOptions::new();
    let file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&staged)?;
    write_durably(&file, &staged, contents)?;
    fs::rename(&staged, path)?;
    sync_directory_of(path)
}

/// Whether only the owner has access to a file.
pub fn is_private(path: &Path) -> io::Result<bool> {
    let mode = fs::metadata(path)?.permissions().mode() & 0o777;
    Ok(mode & !MODE_PRIVATE == 0)
}

/// Makes the directory entry of `path` durable.
pub fn sync_directory_of(path: &Path) -> io::Result<()> {
    let parent = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

/// Creates a directory and its parents, accessible only to the owner.
pub fn create_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(MODE_PRIVATE)
        .create(path)
}

/// Creates a directory and its parents, with the access that the umask allows.
pub fn create_shared_directory(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)
}

/// The place for large temporary files: `TMPDIR`, or `/var/tmp` if it is writable, or `/tmp`.
/// Many systems keep `/tmp` in memory.
pub fn temporary_on_disk() -> PathBuf {
    let on_disk = Path::new("/var/tmp");
    match std::env::var_os("TMPDIR").filter(|path| !path.is_empty()) {
        Some(path) => path.into(),
        None if rustix::fs::access(on_disk, rustix::fs::Access::WRITE_OK).is_ok() => on_disk.into(),
        None => "/tmp".into(),
    }
}

/// Creates a private directory; fails with `AlreadyExists` if it exists.
pub fn create_new_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(MODE_PRIVATE).create(path)
}

/// Like `create_new_directory`, but accepts an existing empty one, such as a mount point.
pub fn create_empty_directory(path: &Path) -> io::Result<()> {
    match create_new_directory(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && list(path)?.is_empty() => {
            Ok(())
        }
        created => created,
    }
}

/// Removes a directory recursively.
pub fn remove_directory(path: &Path) -> io::Result<()> {
    fs::remove_dir_all(path)
}

/// Removes a file if it exists.
pub fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Whether it exists and belongs to the user of this process.
pub fn is_owned(path: &Path) -> bool {
    rustix::fs::stat(path).is_ok_and(|status| status.st_uid == rustix::process::geteuid().as_raw())
}

pub fn exists(path: &Path) -> bool {
    path.exists()
}

pub fn length(path: &Path) -> io::Result<u64> {
    Ok(fs::metadata(path)?.len())
}

/// The creation time of a file; `None` if the file system does not record it.
pub fn born(path: &Path) -> io::Result<Option<SystemTime>> {
    match fs::metadata(path)?.created() {
        Ok(born) => Ok(Some(born)),
        Err(error) if error.kind() == io::ErrorKind::Unsupported => Ok(None),
        Err(error) => Err(error),
    }
}

/// Writes `contents` to the empty `file` at `path`, then syncs the file and its directory.
pub fn write_durably(mut file: &File, path: &Path, contents: &[u8]) -> io::Result<()> {
    file.write_all(contents)?;
    file.sync_all()?;
    sync_directory_of(path)
}

/// Shortens a file to `length` bytes.
pub fn cut(path: &Path, length: u64) -> io::Result<()> {
    OpenOptions::new().write(true).open(path)?.set_len(length)
}

/// The names in a directory, sorted, as [`Vfs::list`] gives them.
pub fn list(path: &Path) -> io::Result<Vec<String>> {
    RealFs.list(path)
}

/// The canonical path, with links resolved.
pub fn absolute(path: &Path) -> io::Result<PathBuf> {
    fs::canonicalize(path)
}

/// Locks `path` until the returned file is dropped; `None` if another process holds the lock.
pub fn lock(path: &Path) -> io::Result<Option<File>> {
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path)?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

#[cfg(test)]
mod tests;
