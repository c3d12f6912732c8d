//! The real file system, whose reported free space the test sets, and whose syncs it can hold.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock, RwLockWriteGuard};

use kelp_storage::seams::{RealFs, Vfs};
use kelp_storage::testing::{Call, Hook, HookedFs};

/// Sentinel for unknown free space.
const UNKNOWN: u64 = u64::MAX - 1;

/// Clones share the free space and the hold.
#[derive(Clone)]
pub(crate) struct LimitedFs {
    free: Arc<AtomicU64>,
    syncs: Arc<RwLock<()>>,
}

impl Default for LimitedFs {
    fn default() -> Self {
        Self {
            free: Arc::new(AtomicU64::new(u64::MAX)),
            syncs: Arc::default(),
        }
    }
}

impl LimitedFs {
    pub(crate) fn into_vfs(self) -> Arc<dyn Vfs> {
        Arc::new(HookedFs::new(RealFs, self))
    }

    /// Syncs wait until the result is dropped: a stall in which leaders stay and reads work.
    pub(crate) fn hold_syncs(&self) -> RwLockWriteGuard<'_, ()> {
        self.syncs.write().expect("no earlier hold has panicked")
    }

    /// Reports the free space as unknown from now on.
    pub(crate) fn hide_free(&self) {
        self.set_free(UNKNOWN);
    }

    /// Sets the reported free space.
    pub(crate) fn set_free(&self, bytes: u64) {
        self.free.store(bytes, Ordering::Relaxed);
    }
}

impl Hook for LimitedFs {
    fn before(&self, call: Call, _path: &Path) {
        if call == Call::Sync {
            drop(self.syncs.read());
        }
    }

    /// A killed node loses nothing that is in the page cache, and a sync waits for all other tests.
    fn is_durable(&self) -> bool {
        false
    }

    fn free_space(&self, _inner: &dyn Vfs, _path: &Path) -> io::Result<u64> {
        match self.free.load(Ordering::Relaxed) {
            UNKNOWN => Err(io::ErrorKind::Unsupported.into()),
            free => Ok(free),
        }
    }
}
