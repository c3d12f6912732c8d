//! Reserved disk space, so that a database can still write after other processes fill the disk.
//!
//! The space is held by the file RESERVE in the data directory, whose content is unused. The caller
//! releases it when the disk is full, because deletes need space first. It is optional.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kelp_seams::mutant;

use crate::disk::vfs::Vfs;

const FILE_NAME: &str = "RESERVE";

/// The reserve of one directory.
#[derive(Clone)]
pub struct Reserve {
    vfs: Arc<dyn Vfs>,
    directory: PathBuf,
    bytes: u64,
}

impl Reserve {
    /// A reserve of `bytes`; nothing is done to the disk yet.
    pub fn new(vfs: Arc<dyn Vfs>, directory: &Path, bytes: u64) -> Self {
        // If the working directory is gone, the first use reports the error.
        let found = vfs.absolute(directory);
        let directory = found.unwrap_or_else(|_| directory.to_owned());
        Self {
            vfs,
            directory,
            bytes,
        }
    }

    /// Free bytes on the volume.
    ///
    /// # Errors
    /// The file system does not report its free space.
    pub fn free_space(&self) -> io::Result<u64> {
        self.vfs.free_space(&self.directory)
    }

    /// The size of the reserve.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether the reserve file exists. Blocks, like all disk operations of this type.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn is_held(&self) -> io::Result<bool> {
        self.vfs.exists(&self.path())
    }

    /// Allocates the reserve, unless it exists.
    ///
    /// # Errors
    /// There is not enough space; nothing is then reserved.
    pub fn hold(&self) -> io::Result<()> {
        if self.bytes == 0 || self.is_held()? {
            return Ok(());
        }
        let held = self
            .vfs
            .create(&self.path())
            .and_then(|file| file.allocate(self.bytes));
        if held.is_err() {
            self.release()?;
        }
        held
    }

    /// Frees the reserved space.
    ///
    /// # Errors
    /// The file cannot be removed.
    pub fn release(&self) -> io::Result<()> {
        if mutant!("keep_reserve") {
            return Ok(());
        }
        match self.vfs.remove(&self.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }

    fn path(&self) -> PathBuf {
        self.directory.join(FILE_NAME)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::database::tests::shorthand::ENOSPC;
    use crate::disk::testing::{directory, disk};
    use crate::disk::vfs::{FaultFs, FaultOperation};

    #[test]
    fn bytes_are_held_once_and_given_back() {
        let reserve = Reserve::new(Arc::new(disk()), directory(), 4_096);
        assert!(!reserve.is_held().unwrap());
        reserve.release().unwrap();
        for _ in 0..2 {
            reserve.hold().unwrap();
            assert!(reserve.is_held().unwrap());
        }
        let file = reserve.vfs.open(&reserve.path()).unwrap();
        assert_eq!(file.len().unwrap(), 4_096);
        reserve.release().unwrap();
        assert!(!reserve.is_held().unwrap());
    }

    #[test]
    fn nothing_is_reserved_on_a_full_disk() {
        let faults = FaultFs::over(disk());
        let reserve = Reserve::new(Arc::new(faults.clone()), directory(), 4_096);
        faults.fail_once(FaultOperation::Resize, "RESERVE", ENOSPC);
        assert!(reserve.hold().is_err());
        assert!(!reserve.is_held().unwrap());
    }
}
