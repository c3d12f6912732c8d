//! The keys of the records that were written recently. It records only while a count needs it.

use std::collections::VecDeque;
use std::sync::Arc;

use kelp_redis::Span;
use kelp_storage::{IndexedBatch, SequenceNumber};

use crate::model::LogIndex;
use crate::state::{EXPIRY, EXPIRY_DATE, RECORD, StateError, StateView};

/// The keys of a few hundred thousand writes. Counts are advanced long before that.
pub(super) const JOURNAL_BYTES_MAX: usize = 8 << 20;

/// The memory of a batch or a range besides its keys.
const OVERHEAD_BYTES: usize = 192;

/// Orders the views of one replica. Sequence numbers alone do not: a snapshot brings its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) applied: Option<LogIndex>,
    pub(super) sequence: SequenceNumber,
}

impl Position {
    pub(super) fn of(view: &StateView) -> Result<Self, StateError> {
        Ok(Self {
            applied: view.applied()?,
            sequence: view.engine().sequence(),
        })
    }
}

/// Invariant: `batches` has each write to a record or the expiry index within `covered`, in order.
/// Test: `counts_equal_scans`.
#[derive(Default)]
pub(super) struct Journal {
    /// The first and the last position; `None` while it does not record.
    covered: Option<(Position, Position)>,
    batches: VecDeque<Arc<WrittenKeys>>,
    bytes: usize,
}

impl Journal {
    pub(super) fn is_recording(&self) -> bool {
        self.covered.is_some()
    }

    /// Begins to record after `newest`, unless it records already.
    pub(super) fn start(&mut self, newest: Position) {
        self.covered.get_or_insert((newest, newest));
    }

    pub(super) fn covers(&self, position: Position) -> bool {
        self.covered
            .is_some_and(|(first, last)| (first..=last).contains(&position))
    }

    /// Adds a batch before it becomes visible.
    pub(super) fn add(&mut self, batch: &IndexedBatch, after: Position) {
        let Some((first, last)) = &mut self.covered else {
            return;
        };
        let written = WrittenKeys::of(batch, std::mem::replace(last, after), after);
        if !written.is_empty() {
            self.bytes += written.bytes();
            self.batches.push_back(Arc::new(written));
        }
        while self.bytes > JOURNAL_BYTES_MAX
            && let Some(oldest) = self.batches.pop_front()
        {
            self.bytes -= oldest.bytes();
            *first = oldest.after;
        }
    }

    /// The batches by which two views may differ, in either order; `None` if they are not known.
    pub(super) fn between(&self, positions: [Position; 2]) -> Option<Vec<Arc<WrittenKeys>>> {
        let [one, other] = positions;
        if one == other {
            return Some(Vec::new());
        }
        let (low, high) = (one.min(other), one.max(other));
        let first = self.batches.partition_point(|batch| batch.after <= low);
        let batches = self.batches.range(first..);
        let batches = batches.take_while(|batch| batch.before < high).cloned();
        (self.covers(low) && self.covers(high)).then(|| batches.collect())
    }
}

/// What one batch has put or deleted.
pub(super) struct WrittenKeys {
    before: Position,
    after: Position,
    /// The engine's keys of records, each after its length. A copy does not retain the values.
    keys: Vec<u8>,
    /// The range deletes that may cover records.
    pub(super) ranges: Vec<Span>,
    /// The earliest time among its rows of the expiry index: on the clock, and as a date.
    pub(super) indexed_from: [u64; 2],
}

impl WrittenKeys {
    fn of(batch: &IndexedBatch, before: Position, after: Position) -> Self {
        let (mut keys, mut indexed_from) = (Vec::new(), [u64::MAX; 2]);
        for (key, _) in batch.operations() {
            match &key[..] {
                [RECORD, ..] => {
                    keys.extend_from_slice(&key.len().to_ne_bytes());
                    keys.extend_from_slice(key);
                }
                [kind @ (EXPIRY | EXPIRY_DATE), rest @ ..] => {
                    let time = rest.first_chunk().copied().map_or(0, u64::from_be_bytes);
                    let from = &mut indexed_from[usize::from(*kind == EXPIRY_DATE)];
                    *from = time.min(*from);
                }
                _ => {}
            }
        }
        let ranges = batch.deleted_ranges().iter().map(|(_, range)| range);
        let ranges = ranges.filter(|range| range.start.first() <= Some(&RECORD));
        Self {
            before,
            after,
            keys,
            ranges: ranges.cloned().collect(),
            indexed_from,
        }
    }

    /// The keys of the records, which may repeat.
    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.keys[..];
        std::iter::from_fn(move || {
            let (length, tail) = rest.split_first_chunk()?;
            let (key, tail) = tail.split_at(usize::from_ne_bytes(*length));
            rest = tail;
            Some(key)
        })
    }

    fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.ranges.is_empty() && self.indexed_from == [u64::MAX; 2]
    }

    fn bytes(&self) -> usize {
        let range_bytes = |range: &Span| OVERHEAD_BYTES + range.start.len() + range.end.len();
        OVERHEAD_BYTES + self.keys.capacity() + self.ranges.iter().map(range_bytes).sum::<usize>()
    }
}
