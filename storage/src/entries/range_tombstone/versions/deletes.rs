//! The operations that have deleted one part of the key space.

use crate::base::sync::atomic::{AtomicU64, Ordering};
use crate::base::sync::{Mutex, lock};
use crate::entries::sequence_number::SequenceNumber;

/// Ascending sequence numbers, with one writer.
#[derive(Default)]
pub(super) struct Deletes {
    /// 0 if there is none.
    newest: AtomicU64,
    /// Only a reader from before `newest` takes the lock.
    pub(super) older: Mutex<Vec<SequenceNumber>>,
}

impl Deletes {
    pub(super) fn newest(&self) -> Option<SequenceNumber> {
        let newest = self.newest.load(Ordering::Acquire);
        (newest > 0).then(|| SequenceNumber::new(newest))
    }

    /// The newest one at or below `sequence`.
    pub(super) fn newest_at(&self, sequence: SequenceNumber) -> Option<SequenceNumber> {
        let newest = self.newest()?;
        if newest <= sequence {
            return Some(newest);
        }
        let older = lock(&self.older);
        let count = older.partition_point(|by| *by <= sequence);
        older[..count].last().copied()
    }

    /// Adds the newest one, and returns whether it is the first.
    pub(super) fn push(&self, sequence: SequenceNumber) -> bool {
        let before = self.newest();
        // In this order, so that a reader that sees the new number finds the one before it.
        lock(&self.older).extend(before);
        self.newest.store(sequence.get(), Ordering::Release);
        before.is_none()
    }

    /// The caller is the only writer.
    pub(super) fn copy(&self) -> Self {
        Self {
            older: Mutex::new(lock(&self.older).clone()),
            ..self.newest_only()
        }
    }

    pub(super) fn newest_only(&self) -> Self {
        Self {
            newest: AtomicU64::new(self.newest.load(Ordering::Acquire)),
            older: Mutex::default(),
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(lock(&self.older).as_slice())
    }
}
