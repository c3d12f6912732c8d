//! A durable flag of a log: an empty file in the directory of its database.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kelp_storage::raft::Log;
use kelp_storage::{Seams, StorageError};

/// The file `NAME.LOG_NUMBER`. Releases that do not know it ignore it.
pub(super) struct Marker {
    seams: Seams,
    directory: PathBuf,
    file: PathBuf,
}

impl Marker {
    pub(super) fn new(name: &str, log: &Log, seams: &Seams, directory: &Path) -> Self {
        Self {
            seams: seams.clone(),
            directory: directory.to_owned(),
            file: directory.join(format!("{name}.{}", log.number().get())),
        }
    }

    pub(super) fn exists(&self) -> Result<bool, StorageError> {
        let exists = self.seams.vfs.exists(&self.file);
        exists.map_err(|error| self.error(&error))
    }

    /// Creates or removes the file, and returns when that is durable.
    pub(super) async fn set(&self, is_wanted: bool) -> Result<(), StorageError> {
        let vfs = Arc::clone(&self.seams.vfs);
        let (file, directory) = (self.file.clone(), self.directory.clone());
        let stored = kelp_seams::blocking(&*self.seams.executor, move || {
            match (vfs.exists(&file)?, is_wanted) {
                (false, true) => vfs.create(&file)?.sync_all()?,
                (true, false) => vfs.remove(&file)?,
                _ => {}
            }
            vfs.sync_dir(&directory)
        });
        let stored = stored.await.map_err(|_| StorageError::Closed)?;
        stored.map_err(|error| self.error(&error))
    }

    fn error(&self, error: &io::Error) -> StorageError {
        io::Error::new(error.kind(), format!("{}: {error}", self.file.display())).into()
    }
}
