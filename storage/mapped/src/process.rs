//! Fork detection.
//!
//! A fork copies the memory of a process but only one thread. Code that relies on other threads, or
//! on being the only writer of a file, must not run in the child.

use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};

/// Fork depth of this process, counted since the first `OwnProcess` was created.
static FORKS: AtomicU64 = AtomicU64::new(0);

static WATCH: Once = Once::new();

/// Identifies the process that created this value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnProcess(u64);

impl OwnProcess {
    /// Whether the caller runs in that process. Costs one atomic load.
    pub fn is_current(self) -> bool {
        FORKS.load(Ordering::Relaxed) == self.0
    }
}

impl Default for OwnProcess {
    /// The process of the caller.
    fn default() -> Self {
        WATCH.call_once(|| {
            // SAFETY: `count_fork` lives as long as the program. It adds to an atomic number and does nothing else, which is
            // allowed in the child of a process with many threads.
            let failed = unsafe { libc::pthread_atfork(None, None, Some(count_fork)) };
            debug_assert_eq!(failed, 0, "a function more is known at each fork");
        });
        Self(FORKS.load(Ordering::Relaxed))
    }
}

extern "C" fn count_fork() {
    FORKS.fetch_add(1, Ordering::Relaxed);
}
