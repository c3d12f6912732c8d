//! How far the state is written and flushed, and when the next flush is due.

use std::sync::atomic::{AtomicU64, Ordering};

use kelp_state::LogIndex;

/// How much was applied, and how much of it is not flushed.
#[derive(Debug)]
pub(crate) struct Unflushed {
    /// Approximate size of the unflushed entries.
    bytes: AtomicU64,
    bytes_max: u64,
    /// The index after the last entry written to the engine; 0 if none.
    written_end: AtomicU64,
    /// The index after the last entry known to be in the tables; 0 if none.
    flushed_end: AtomicU64,
}

impl Unflushed {
    /// A flush is due every `bytes_max` bytes.
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self {
            bytes: AtomicU64::new(0),
            bytes_max,
            written_end: AtomicU64::new(0),
            flushed_end: AtomicU64::new(0),
        }
    }

    /// Counts applied bytes. If a flush is due, resets the count and returns true.
    pub(super) fn applied(&self, bytes: usize) -> bool {
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        let before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let due = before.saturating_add(bytes) >= self.bytes_max;
        if due {
            self.bytes.store(0, Ordering::Relaxed);
        }
        due
    }

    /// Records how many bytes are still unflushed after a flush.
    pub(crate) fn set_bytes(&self, bytes: u64) {
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    /// Records that the engine holds everything up to `through`.
    pub(crate) fn written(&self, through: Option<LogIndex>) {
        self.written_end
            .fetch_max(end_of(through), Ordering::Relaxed);
    }

    /// Records that the tables hold everything up to `through`. Also marks it written, because an
    /// installed snapshot may appear in the tables before the job reports it.
    pub(crate) fn flushed(&self, through: Option<LogIndex>) {
        self.written(through);
        self.flushed_end
            .fetch_max(end_of(through), Ordering::Relaxed);
    }

    /// The last entry that the engine holds.
    pub(crate) fn written_through(&self) -> Option<LogIndex> {
        LogIndex::new(self.written_end.load(Ordering::Relaxed)).previous()
    }

    /// The last entry that the tables are known to hold.
    pub(crate) fn flushed_through(&self) -> Option<LogIndex> {
        LogIndex::new(self.flushed_end.load(Ordering::Relaxed)).previous()
    }
}

fn end_of(through: Option<LogIndex>) -> u64 {
    through.map_or(0, |through| through.next().get())
}
