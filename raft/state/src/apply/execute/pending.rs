//! The state with the batch on top, as a store of `kelp-redis`.

use std::cell::{OnceCell, RefCell};

use bytes::Bytes;
use kelp_redis::{Direction, Overlay, Result, Rows, Span, Store};
use kelp_seams::mutant;
use kelp_storage::{ConsecutiveKeys, IndexedBatch};

use crate::state::EntryStore;

pub(super) struct PendingStore<'a> {
    pub(super) engine: EntryStore<'a>,
    pub(super) batch: &'a IndexedBatch,
    /// It has caught up with `batch`.
    pub(super) prefixes: BatchPrefixes,
    /// Built by the first read that needs it.
    pub(super) sorted: &'a OnceCell<SortedBatch>,
    /// Makes the pops of an entry cheap if their list is no longer in the memtable.
    pub(super) consecutive: &'a RefCell<ConsecutiveKeys>,
}

/// The first bytes of the keys in the batch. Usually it holds no row that a Redis request reads, and
/// then its index is never built.
#[derive(Clone, Copy, Default)]
pub(super) struct BatchPrefixes {
    bits: u64,
    /// The number of operations that `bits` covers.
    length: usize,
}

impl BatchPrefixes {
    pub(super) fn catch_up(&mut self, batch: &IndexedBatch) {
        while let Some((key, _)) = batch.operation(self.length) {
            self.bits |= Self::bit(key);
            self.length += 1;
        }
    }

    fn may_contain(self, key: &[u8]) -> bool {
        self.bits & Self::bit(key) != 0
    }

    fn bit(key: &[u8]) -> u64 {
        1 << key.first().map_or(0, |byte| u32::from(*byte) % u64::BITS)
    }
}

/// The first `length` operations of the batch in key order.
#[derive(Default)]
pub(super) struct SortedBatch {
    overlay: Overlay,
    length: usize,
}

impl SortedBatch {
    /// Adds the new operations, and passes the key of each new put or delete to `on_key`.
    pub(super) fn catch_up(&mut self, batch: &IndexedBatch, mut on_key: impl FnMut(&Bytes)) {
        let ranges = batch.deleted_ranges();
        for position in self.length..batch.len() {
            if let Ok(at) = ranges.binary_search_by_key(&position, |(at, _)| *at) {
                self.overlay.delete_span(ranges[at].1.clone());
            } else if let Some((key, value)) = batch.operation(position) {
                self.overlay.set(key.clone(), value.cloned());
                on_key(key);
            }
            self.overlay.begin();
        }
        self.length = batch.len();
    }
}

impl PendingStore<'_> {
    fn sorted(&self) -> &Overlay {
        let sorted = self.sorted.get_or_init(|| {
            let mut sorted = SortedBatch::default();
            sorted.catch_up(self.batch, |_| {});
            sorted
        });
        &sorted.overlay
    }
}

impl Store for PendingStore<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        if !self.batch.deleted_ranges().is_empty() {
            self.sorted().get(&self.engine, key)
        } else if self.prefixes.may_contain(key)
            && let Some(value) = self.batch.get(key)
        {
            Ok(value)
        } else {
            self.engine
                .get_following(key, &mut self.consecutive.borrow_mut())
        }
    }

    fn with_value(&self, key: &[u8], read: &mut dyn FnMut(&[u8])) -> Result<()> {
        let value = if !self.batch.deleted_ranges().is_empty() {
            self.get(key)?
        } else if self.prefixes.may_contain(key)
            && let Some(value) = self.batch.get(key)
        {
            value
        } else {
            return self.engine.with_value(key, read);
        };
        if let Some(value) = value {
            read(&value);
        }
        Ok(())
    }

    /// Charges nothing: replicas differ in how many entries share a batch.
    fn scan(&self, span: Span, direction: Direction) -> Rows<'_> {
        if mutant!("scan_without_batch") {
            return self.engine.scan(span, direction);
        }
        self.sorted().scan_uncharged(&self.engine, span, direction)
    }
}
