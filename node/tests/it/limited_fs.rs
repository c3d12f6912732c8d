//! The real file system, with the reported free space set by the test.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kelp_storage::seams::{RealFs, Vfs};
use kelp_storage::testing::{Call, Hook, HookedFs};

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
    pub(crate) fn into_vfs(self) -> Arc<dyn Vfs> {
        Arc::new(HookedFs::new(RealFs, self))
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
            self.syncs.wait();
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
