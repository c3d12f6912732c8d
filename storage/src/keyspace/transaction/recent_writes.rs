//! Tracks the writes since the oldest open transaction began, for conflict detection.
//!
//! Nothing is kept while no transaction is open. Memtables and tables cannot serve this purpose:
//! they may be gone, and they do not preserve all sequence numbers.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::base::sync::atomic::{AtomicBool, Ordering};
use crate::base::sync::{Mutex, lock};
use crate::entries::batch::{Action, Operations};
use crate::entries::key_range::{copied, is_crossed};
use crate::entries::sequence_number::SequenceNumber;

/// The limit on tracked keys. Beyond it all are dropped, and open transactions must retry.
const KEYS_MAX: usize = 1_000_000;

/// Fewer writes are not worth a pass that drops the old ones.
const PRUNED_COUNT_MIN: usize = 64;

/// The writes of one keyspace.
#[derive(Default)]
pub(crate) struct RecentWrites {
    /// Whether a transaction is open, for writers that take no lock.
    is_tracking: AtomicBool,
    recent: Mutex<Recent>,
}

#[derive(Default)]
struct Recent {
    keys: BTreeMap<Bytes, SequenceNumber>,
    /// Oldest first.
    ranges: Vec<(Bytes, Bytes, SequenceNumber)>,
    /// How many open transactions began after each write.
    open: BTreeMap<SequenceNumber, usize>,
    /// The write at which old ones were last dropped.
    pruned_at: SequenceNumber,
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
        let mut recent = lock(&self.recent);
        *recent.open.entry(sequence).or_default() += 1;
        self.is_tracking.store(true, Ordering::SeqCst);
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
        if !self.is_tracking.load(Ordering::SeqCst) {
            return;
        }
        let mut recent = lock(&self.recent);
        if !recent.make_space(operations.count(), last) {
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
    fn count(&self) -> usize {
        self.keys.len() + self.ranges.len()
    }

    /// Drops what no open transaction needs. Returns whether the next `count` writes, which end at
    /// `last`, are to be tracked.
    fn make_space(&mut self, count: usize, last: SequenceNumber) -> bool {
        let Some(&oldest) = self
            .open
            .range(self.forgotten..)
            .next()
            .map(|(begun, _)| begun)
        else {
            return false;
        };
        let is_full = self.count() + count > KEYS_MAX;
        // All that the last pass has kept is old by then, so each write is passed at most twice.
        if is_full || (oldest >= self.pruned_at && self.count() >= PRUNED_COUNT_MIN) {
            self.keys.retain(|_, at| *at > oldest);
            self.ranges.retain(|(_, _, at)| *at > oldest);
            self.pruned_at = last;
        }
        // With little space left, the next write would need a pass again.
        if is_full && self.count() + count > KEYS_MAX - KEYS_MAX / 16 {
            (self.keys, self.ranges, self.forgotten) = (BTreeMap::new(), Vec::new(), last);
            return false;
        }
        true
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
        let mut ranges = recent
            .ranges
            .iter()
            .rev()
            .take_while(|(_, _, at)| *at > self.sequence);
        ranges.any(|(start, end, _)| meets(start, end))
            || (!is_crossed(bounds)
                && recent
                    .keys
                    .range::<Bytes, _>((bounds.0.as_ref(), bounds.1.as_ref()))
                    .any(|(_, at)| *at > self.sequence))
    }
}

impl Drop for WriteTracking {
    fn drop(&mut self) {
        let mut recent = lock(&self.writes.recent);
        match recent.open.get_mut(&self.sequence) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(recent.open.remove(&self.sequence)),
        }
        if recent.open.is_empty() {
            self.writes.is_tracking.store(false, Ordering::SeqCst);
            let gone = (
                std::mem::take(&mut recent.keys),
                std::mem::take(&mut recent.ranges),
            );
            drop(recent);
            // Free the keys outside the lock, which writers need.
            drop(gone);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entries::batch::WriteBatch;
    use crate::entries::key_range::key_bounds;

    #[test]
    fn transactions_that_always_overlap_keep_only_the_writes_since_the_oldest() {
        let (writes, at) = (Arc::<RecentWrites>::default(), SequenceNumber::new);
        let key = |number: u64| copied(number.to_be_bytes());
        let mut long = Some(writes.begin(at(0)));
        let mut open = std::collections::VecDeque::new();
        for number in 1..2_000 {
            open.push_back(writes.begin(at(number - 1)));
            let mut batch = WriteBatch::new();
            if number % 3 == 0 {
                batch.delete_range(key(number), key(number + 1));
            } else {
                batch.delete(key(number));
            }
            writes.note(&batch, at(number));
            assert!(long.is_some() || lock(&writes.recent).count() <= PRUNED_COUNT_MIN);
            if let Some(long) = long.take_if(|_| number == 500) {
                assert!((1..=number).all(|each| long.was_written(&key_bounds(key(each)))));
            }
            if let Some(oldest) = open.pop_front_if(|_| number >= 5) {
                let seen = (number - 5..=number + 1)
                    .filter(|each| oldest.was_written(&key_bounds(key(*each))));
                assert!(seen.eq(number - 4..=number));
            }
        }
        open.clear();
        assert_eq!(lock(&writes.recent).count(), 0);
    }
}
