//! The work of a request that no longer stands for memory, from feature version 12 (docs/adr/0049).
//!
//! The budget bounds both time and memory. But a finished command of a script holds only its writes,
//! and most of the work of a write is time. Such work is *released*: the request may spend it again,
//! up to [`RELEASED_WORK_MAX`] in total. What is released decides replies, so it is part of the log
//! format.

use std::cell::Cell;

use super::{Context, ROW_WORK, WORK_MAX, WRITE_WORK};

/// With it, a request takes three times as long as [`WORK_MAX`] allows, while other writes wait.
const RELEASED_WORK_MAX: u64 = 2 * WORK_MAX;

/// A pending row keeps as much of the budget as this many bytes, besides its own.
const KEPT_ROW_BYTES: usize = 384;
const KEPT_ROW_WORK: u64 = KEPT_BYTE_WORK * KEPT_ROW_BYTES as u64;
/// What each such byte keeps: it is in the overlay, and in the buffer that it was read from.
const KEPT_BYTE_WORK: u64 = 2;
const KEPT_EVENT_WORK: u64 = 4 * ROW_WORK;
/// A part of a reply counts at least 8 bytes, and keeps as much as a scanned row.
const KEPT_REPLY_BYTE_WORK: u64 = ROW_WORK / 8;

/// The state of one request.
#[derive(Default)]
pub(super) struct Budget {
    released: Cell<u64>,
    /// What the replies of a transaction keep.
    reply_work: u64,
    is_cached_work_free: bool,
}

impl Context<'_> {
    /// Charges nothing for loading a library that this thread has cached. It is only for a request
    /// that is not replicated, and that is repeated with a larger budget if it exceeds this one.
    #[must_use]
    #[inline]
    pub fn with_free_cached_work(mut self) -> Self {
        self.budget.is_cached_work_free = true;
        self
    }

    pub(crate) fn is_cached_work_free(&self) -> bool {
        self.budget.is_cached_work_free
    }

    /// The most work that may be charged now.
    #[inline]
    pub(super) fn work_limit(&self) -> u64 {
        self.environment
            .work_max
            .saturating_add(self.budget.released.get())
    }

    /// Releases work that is about to be charged, and that only takes time.
    #[inline]
    pub(crate) fn release(&self, work: u64) {
        self.set_released(self.budget.released.get() + work);
    }

    /// Releases the part of a write that only takes time. `new_bytes` enlarge the pending writes.
    #[inline]
    pub(super) fn release_write(&self, new_bytes: usize) {
        self.release(WRITE_WORK - KEPT_ROW_WORK + 2 * new_bytes as u64);
    }

    /// Notes that a transaction keeps the reply of a command that was charged `work`.
    pub(super) fn keep_reply(&mut self, bytes: usize, work: u64) {
        self.budget.reply_work += work.min(KEPT_REPLY_BYTE_WORK * bytes as u64);
    }

    /// Releases all work so far but that for rows, events and replies. No command may be running,
    /// except for a script.
    pub(crate) fn release_finished(&self) {
        let rows = KEPT_BYTE_WORK * self.overlay.added_bytes(KEPT_ROW_BYTES) as u64;
        let events = KEPT_EVENT_WORK * self.effects.events.len() as u64;
        let kept = rows + events + self.budget.reply_work;
        self.set_released(self.work.get().saturating_sub(kept));
    }

    /// Whether a trial that is over its budget must be repeated in the log, where it has all.
    pub(super) fn needs_full_budget(&self) -> bool {
        self.rules.budgets_time_separately()
            && self.environment.is_replicated
            && self.environment.work_max < WORK_MAX
            && self.effects.has_changed_data
    }

    #[inline]
    fn set_released(&self, work: u64) {
        // A caller that lowers the budget also means to limit the time.
        if self.rules.budgets_time_separately() && self.environment.work_max >= WORK_MAX {
            self.budget.released.set(work.min(RELEASED_WORK_MAX));
        }
    }
}
