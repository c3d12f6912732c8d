//! A data directory on a disk in memory, for the tests of files and formats.

use std::path::{Path, PathBuf};

use super::identity::DatabaseId;
use super::vfs::{Fault, FaultOperation, FaultRule, MemFs, Vfs};

pub(crate) const DATABASE: DatabaseId = DatabaseId::from_bytes([7; 16]);

pub(crate) fn directory() -> &'static Path {
    Path::new("/data")
}

pub(crate) fn path_of(name: &str) -> PathBuf {
    directory().join(name)
}

/// A disk that has only the empty directory.
pub(crate) fn disk() -> MemFs {
    let disk = MemFs::new();
    disk.create_dir_all(directory()).unwrap();
    disk
}

/// Gives a new or an existing file the content `bytes`.
pub(crate) fn put_file(disk: &MemFs, path: &Path, bytes: &[u8]) {
    if !disk.exists(path).unwrap() {
        disk.create(path).unwrap();
    }
    disk.corrupt(path, |file| bytes.clone_into(file)).unwrap();
}

/// Fails the one such operation after `skip` others.
pub(crate) fn failing(operation: FaultOperation, skip: u64, errno: i32) -> FaultRule {
    FaultRule::once(Some(operation), skip, Fault::Errno(errno))
}
