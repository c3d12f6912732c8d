//! Access to a file of the log, which need not stay open.
//!
//! Each open of a database begins a file, so there may be more of them than descriptors.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use crate::disk::vfs::{Vfs, VfsFile};

/// Opens its file for each use, until it is told to keep it.
pub(crate) struct FileHandle {
    vfs: Arc<dyn Vfs>,
    path: PathBuf,
    kept: OnceLock<Arc<dyn VfsFile>>,
}

impl FileHandle {
    pub(super) fn new(vfs: &Arc<dyn Vfs>, path: PathBuf, kept: Option<Arc<dyn VfsFile>>) -> Self {
        Self {
            vfs: Arc::clone(vfs),
            path,
            kept: kept.map_or_else(OnceLock::new, OnceLock::from),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn get(&self) -> io::Result<Arc<dyn VfsFile>> {
        let kept = || self.kept.get().cloned();
        // The file may be kept and removed between the two.
        let open = || {
            self.vfs
                .open(&self.path)
                .or_else(|error| kept().ok_or(error))
        };
        kept().map_or_else(open, Ok)
    }

    /// Keeps the file open, and so readable after its removal.
    pub(super) fn keep(&self) -> io::Result<()> {
        let file = self.get()?;
        self.kept.get_or_init(|| file);
        Ok(())
    }
}
