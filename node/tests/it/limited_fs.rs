//! The real file system, with the reported free space set by the test.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kelp_storage::{RealFs, Vfs, VfsFile, VfsLock};

use crate::held_syncs::Syncs;

/// Sentinel for unknown free space.
const UNKNOWN: u64 = u64::MAX - 1;

/// Clones share the free space setting.
#[derive(Clone)]
pub(crate) struct LimitedFs {
    free: Arc<AtomicU64>,
    pub(crate) syncs: Syncs,
}

impl Default for LimitedFs {
    fn default() -> Self {
        Self {
            free: Arc::new(AtomicU64::new(u64::MAX)),
            syncs: Syncs::default(),
        }
    }
}

impl LimitedFs {
    /// Reports the free space as unknown from now on.
    pub(crate) fn hide_free(&self) {
        self.set_free(UNKNOWN);
    }

    /// Sets the reported free space.
    pub(crate) fn set_free(&self, bytes: u64) {
        self.free.store(bytes, Ordering::Relaxed);
    }
}

impl Vfs for LimitedFs {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        RealFs.create_dir_all(path)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        RealFs.create(path).map(|file| self.syncs.wrap(file))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        RealFs.open(path).map(|file| self.syncs.wrap(file))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealFs.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealFs.remove(path)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFs.exists(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        RealFs.list(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        RealFs.sync_dir(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn VfsLock>> {
        RealFs.lock(path)
    }

    fn free_space(&self, _path: &Path) -> io::Result<u64> {
        match self.free.load(Ordering::Relaxed) {
            UNKNOWN => Err(io::ErrorKind::Unsupported.into()),
            free => Ok(free),
        }
    }
}
