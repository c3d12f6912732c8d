//! Tracks the writes since the oldest open transaction began, for conflict detection.
//!
//! Nothing is kept while no transaction is open. Memtables and tables cannot serve this purpose:
//! they may be gone, and they do not preserve all sequence numbers.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::base::sync::atomic::{AtomicUsize, Ordering};
use crate::base::sync::{Mutex, lock};
use crate::entries::batch::{Action, Operations};
use crate::entries::key_range::{copied, is_crossed};
use crate::entries::sequence_number::SequenceNumber;

/// The limit on tracked keys. Beyond it all are dropped, and open transactions must retry.
const KEYS_MAX: usize = 1_000_000;

/// The writes of one keyspace.
#[derive(Default)]
pub(crate) struct RecentWrites {
    open: AtomicUsize,
    recent: Mutex<Recent>,
}

#[derive(Default)]
struct Recent {
    keys: BTreeMap<Bytes, SequenceNumber>,
    ranges: Vec<(Bytes, Bytes, SequenceNumber)>,
    /// Writes up to this number are no longer tracked.
    forgotten: SequenceNumber,
    /// How often the keyspace's contents were replaced as a whole.
    replaced: u64,
}

/// A guard that keeps writes tracked from the start of a transaction.
pub(crate) struct WriteTracking {
    writes: Arc<RecentWrites>,
    sequence: SequenceNumber,
    replaced: u64,
}

impl RecentWrites {
    /// Starts tracking after `sequence`, the last write. The caller holds the writer lock.
    pub(crate) fn begin(self: &Arc<Self>, sequence: SequenceNumber) -> WriteTracking {
        let is_first = self.open.fetch_add(1, Ordering::SeqCst) == 0;
        let mut recent = lock(&self.recent);
        if is_first {
            recent.forget(sequence);
        }
        let replaced = recent.replaced;
        drop(recent);
        WriteTracking {
            writes: Arc::clone(self),
            sequence,
            replaced,
        }
    }

    /// Records that every key may have changed without a write.
    pub(crate) fn note_replaced(&self) {
        lock(&self.recent).replaced += 1;
    }

    /// Records a batch that ends at `last`. The caller holds the writer lock.
    #[inline]
    pub(crate) fn note(&self, operations: &impl Operations, last: SequenceNumber) {
        if self.open.load(Ordering::SeqCst) == 0 {
            return;
        }
        let mut recent = lock(&self.recent);
        if recent.keys.len() + recent.ranges.len() + operations.count() > KEYS_MAX {
            recent.forget(last);
            return;
        }
        for operation in operations.lend() {
            let key = copied(operation.key);
            match operation.action {
                Action::Point(_) => drop(recent.keys.insert(key, last)),
                Action::DeleteRange => recent.ranges.push((key, copied(operation.value), last)),
            }
        }
    }
}

impl Recent {
    /// Forgets all that was written up to `last`.
    fn forget(&mut self, last: SequenceNumber) {
        self.keys.clear();
        self.ranges.clear();
        self.forgotten = last;
    }
}

impl WriteTracking {
    /// Whether a key within `bounds` was written since the start. True if that is unknown.
    pub(crate) fn was_written(&self, bounds: &(Bound<Bytes>, Bound<Bytes>)) -> bool {
        let recent = lock(&self.writes.recent);
        if recent.forgotten > self.sequence || recent.replaced != self.replaced {
            return true;
        }
        let meets = |start: &Bytes, end: &Bytes| {
            let before = match &bounds.0 {
                Bound::Included(first) | Bound::Excluded(first) => end <= first,
                Bound::Unbounded => false,
            };
            let behind = match &bounds.1 {
                Bound::Included(last) => start > last,
                Bound::Excluded(last) => start >= last,
                Bound::Unbounded => false,
            };
            !before && !behind
        };
        let mut ranges = recent.ranges.iter();
        ranges.any(|(start, end, at)| *at > self.sequence && meets(start, end))
            || (!is_crossed(bounds)
                && recent
                    .keys
                    .range::<Bytes, _>((bounds.0.as_ref(), bounds.1.as_ref()))
                    .any(|(_, at)| *at > self.sequence))
    }
}

impl Drop for WriteTracking {
    fn drop(&mut self) {
        if self.writes.open.fetch_sub(1, Ordering::SeqCst) == 1 {
            let mut recent = lock(&self.writes.recent);
            // Another transaction may have begun meanwhile and need the keys.
            if self.writes.open.load(Ordering::SeqCst) == 0 {
                let gone = std::mem::take(&mut recent.keys);
                drop(recent);
                // Free the keys outside the lock, which writers need.
                drop(gone);
            }
        }
    }
}
