//! A batch that its writer can read back before it is written.

use std::collections::{BTreeMap, HashMap};
use std::ops::{Bound, Range};
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;

use super::{Change, Operation, WriteBatch, tight};
use crate::entries::key_hash::KeyHashing;
use crate::entries::key_range::{KeyRange, Removal, copied, prefix_bounds};

/// A [`WriteBatch`] with a lookup by key, in which the latest operation on a key wins.
///
/// For a writer whose operation `k` must see the effects of the operations before it. The lookup
/// answers for this batch alone; what it does not hold is read from a
/// [`ReadView`](crate::ReadView). It is built by the first [`get`](Self::get): a batch that is never
/// read back costs what a [`WriteBatch`] costs.
#[derive(Clone, Debug, Default)]
pub struct IndexedBatch {
    batch: WriteBatch,
    /// The position in `batch` of each key's latest operation. Built lazily; never iterated.
    latest: OnceLock<HashMap<Bytes, usize, KeyHashing>>,
    /// The range deletes, with their positions in `batch`.
    ranges: Vec<(usize, Range<Bytes>)>,
    /// The position of the latest range delete from each key up to the next.
    deleted_from: BTreeMap<Bytes, Option<usize>>,
    shares_buffers: bool,
}

impl IndexedBatch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty batch that copies no argument of `put` and `delete`, for a state machine that shares
    /// values with its log. A slice keeps its whole buffer alive until the flush, beyond all limits.
    pub fn sharing_buffers() -> Self {
        Self {
            shares_buffers: true,
            ..Self::default()
        }
    }

    /// Like [`WriteBatch::put`].
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let key = self.kept(key.into());
        self.note(&key);
        let change = Change::Put(self.kept(value.into()));
        self.batch.push(Operation::Point { key, change });
    }

    /// Appends a delete.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        let key = self.kept(key.into());
        self.note(&key);
        let change = Change::Delete;
        self.batch.push(Operation::Point { key, change });
    }

    /// Appends a delete of the keys in `start..end`, unless that is empty.
    pub fn delete_range(&mut self, start: impl Into<Bytes>, end: impl Into<Bytes>) {
        let range = self.kept(start.into())..self.kept(end.into());
        if !range.is_empty() {
            self.note_range(self.len(), range.clone());
            self.batch.delete_range(range.start, range.end);
        }
    }

    /// Like [`WriteBatch::insert`].
    pub fn insert(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.put(copied(key), copied(value));
    }

    /// Like [`WriteBatch::insert_with_ttl`]. Until the write, the value reads like any other.
    pub fn insert_with_ttl(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) {
        let key = copied(key);
        self.note(&key);
        self.batch.put_with_ttl(key, copied(value), ttl);
    }

    /// Like [`WriteBatch::remove`].
    pub fn remove(&mut self, key: impl AsRef<[u8]>) {
        self.delete(copied(key));
    }

    /// Like [`WriteBatch::remove_range`].
    pub fn remove_range(&mut self, range: impl KeyRange) {
        let removal = Removal::of(&range);
        if let Some(Range { start, end }) = removal.range {
            self.delete_range(start, end);
        }
        if let Some(last) = removal.last_key {
            self.delete(last);
        }
    }

    /// Like [`WriteBatch::remove_prefix`].
    pub fn remove_prefix(&mut self, prefix: impl AsRef<[u8]>) {
        self.remove_range(prefix_bounds(prefix.as_ref()));
    }

    /// The range deletes in order, each with its position among the operations.
    pub fn deleted_ranges(&self) -> &[(usize, Range<Bytes>)] {
        &self.ranges
    }

    /// The latest operation on `key`: `Some(Some(value))` for a put, `Some(None)` for a delete.
    pub fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let latest = self.latest.get_or_init(|| self.index());
        let position = latest.get(key).copied();
        if self.deleted_at(key) > position {
            return Some(None);
        }
        let (_, value) = point(&self.batch.operations[position?]);
        Some(value.cloned())
    }

    /// All operations in order, as key and value (`None` for a delete). Keys may repeat.
    /// A range delete appears as a delete of its first key.
    pub fn operations(&self) -> impl ExactSizeIterator<Item = (&Bytes, Option<&Bytes>)> {
        let operations = self.batch.operations.iter();
        operations.map(point)
    }

    /// One item of [`operations`](Self::operations).
    pub fn operation(&self, position: usize) -> Option<(&Bytes, Option<&Bytes>)> {
        self.batch.operations.get(position).map(point)
    }

    /// Removes all but the first `length` operations.
    pub fn truncate(&mut self, length: usize) {
        self.batch.truncate(length);
        self.deleted_from.clear();
        for (position, range) in std::mem::take(&mut self.ranges) {
            if position < length {
                self.note_range(position, range);
            }
        }
        self.latest = OnceLock::new();
    }

    /// The count of operations, which is also the offset of the next one from the batch's first
    /// sequence number.
    pub fn len(&self) -> usize {
        self.batch.len()
    }

    /// Whether there is no operation.
    pub fn is_empty(&self) -> bool {
        self.batch.is_empty()
    }

    /// The bytes of all keys and values.
    pub fn bytes(&self) -> usize {
        self.batch.bytes()
    }

    /// The batch to write; the lookup is dropped.
    pub fn into_batch(self) -> WriteBatch {
        self.batch
    }

    #[inline]
    fn kept(&self, bytes: Bytes) -> Bytes {
        if self.shares_buffers {
            bytes
        } else {
            tight(bytes)
        }
    }

    /// Adds the next operation to the lookup, if that is built.
    fn note(&mut self, key: &Bytes) {
        if let Some(latest) = self.latest.get_mut() {
            latest.insert(key.clone(), self.batch.len());
        }
    }

    fn note_range(&mut self, position: usize, range: Range<Bytes>) {
        self.deleted_from
            .insert(range.end.clone(), self.deleted_at(&range.end));
        self.deleted_from
            .extract_if(range.clone(), |_, _| true)
            .for_each(drop);
        self.deleted_from
            .insert(range.start.clone(), Some(position));
        self.ranges.push((position, range));
    }

    fn deleted_at(&self, key: &[u8]) -> Option<usize> {
        *self
            .deleted_from
            .range::<[u8], _>((Bound::Unbounded, Bound::Included(key)))
            .next_back()?
            .1
    }

    fn index(&self) -> HashMap<Bytes, usize, KeyHashing> {
        let operations = self.batch.operations.iter().enumerate();
        operations
            .map(|(position, operation)| (point(operation).0.clone(), position))
            .collect()
    }
}

/// The key and value.
fn point(operation: &Operation) -> (&Bytes, Option<&Bytes>) {
    match operation {
        Operation::Point { key, change } => match change {
            Change::Put(value) => (key, Some(value)),
            Change::Delete => (key, None),
            Change::PutUntil(_) => unreachable!("expiry times are set by the write"),
        },
        Operation::DeleteRange { start, .. } => (start, None),
    }
}
