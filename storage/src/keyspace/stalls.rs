//! Waiters for the end of a write stall.
//!
//! A stalled writer registers a callback, which the flush job runs after the step that ends the
//! stall. Callbacks with `until_full` also run when a flush fails on a full disk.

use kelp_seams::Completion;

use crate::base::sync::atomic::{AtomicBool, Ordering};
use crate::base::sync::{Mutex, lock};

/// The registered callbacks, and whether writes were stalled at the last check.
#[derive(Default)]
pub(super) struct StallWaiters {
    waiting: Mutex<Vec<Waiting>>,
    stalled: AtomicBool,
}

struct Waiting {
    wake: Completion,
    until_full: bool,
}

impl StallWaiters {
    /// Records the current state. Returns true if a stall has just begun.
    pub(super) fn note(&self, has_room: bool) -> bool {
        let stalled_before = self.stalled.swap(!has_room, Ordering::Relaxed);
        !has_room && !stalled_before
    }

    /// Registers `wake` during a stall, and returns it otherwise. `has_room` runs under the same
    /// lock as [`StallWaiters::take`], so no wakeup is lost.
    pub(super) fn wait(
        &self,
        wake: Completion,
        until_full: bool,
        has_room: impl FnOnce() -> bool,
    ) -> Option<Completion> {
        let mut waiting = lock(&self.waiting);
        if has_room() {
            return Some(wake);
        }
        waiting.push(Waiting { wake, until_full });
        None
    }

    /// Takes the callbacks that are due.
    pub(super) fn take(&self, has_room: impl FnOnce() -> bool, is_full: bool) -> Vec<Completion> {
        let mut waiting = lock(&self.waiting);
        if waiting.is_empty() {
            return Vec::new();
        }
        let all = has_room();
        let taken = waiting.extract_if(.., |waiting| all || (is_full && waiting.until_full));
        taken.map(|waiting| waiting.wake).collect()
    }

    /// Whether a writer is waiting.
    pub(super) fn is_awaited(&self) -> bool {
        !lock(&self.waiting).is_empty()
    }
}
