//! Atomic write batches.
//!
//! A [`WriteBatch`] is a plain list in the order of its calls; nothing is merged, because every
//! operation has a sequence number of its own. [`IndexedBatch`] adds a lookup for a writer that
//! must read its own pending writes. Neither knows the keyspace that will take it; limits are
//! checked there.

mod calls;
mod indexed;
mod lent;
#[cfg(test)]
mod tests;
mod tight;

use std::time::Duration;

use bytes::Bytes;
use kelp_seams::WallMillis;

use crate::entries::expiring::{Expiring, expires_at};
use crate::entries::internal_key::Kind;
use crate::entries::memtable::COPIED_BYTES_MAX;

pub use indexed::IndexedBatch;
pub(crate) use lent::{Action, Lent, Operations};
pub(crate) use tight::tight;

/// The effect of one operation on its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Put(Bytes),
    /// A put with an expiry time.
    PutUntil(Expiring),
    Delete,
}

impl Change {
    /// The value that a reader sees at `now`: none after a delete.
    pub(crate) fn into_value(self, now: WallMillis) -> Option<Bytes> {
        match self {
            Self::Put(value) => Some(value),
            Self::PutUntil(value) => value.at(now),
            Self::Delete => None,
        }
    }

    /// The time from `now` until the value expires, if it has an expiry time.
    pub(crate) fn ttl(&self, now: WallMillis) -> Option<Duration> {
        let Self::PutUntil(value) = self else {
            return None;
        };
        let millis = expires_at(value.encoded())?.saturating_sub(now.get());
        Some(Duration::from_millis(millis))
    }

    /// The stored form: the kind and the value, which is empty for a delete.
    pub(crate) fn into_stored(self) -> (Kind, Bytes) {
        match self {
            Self::Put(value) => (Kind::Put, value),
            Self::PutUntil(value) => (Kind::PutUntil, value.into_encoded()),
            Self::Delete => (Kind::Delete, Bytes::new()),
        }
    }

    /// The inverse of `into_stored`. File readers reject values too short for an expiry time.
    pub(crate) fn from_stored(kind: Kind, value: Bytes) -> Self {
        match kind {
            Kind::Put => Self::Put(value),
            Kind::PutUntil => Expiring::from_encoded(value).map_or(Self::Delete, Self::PutUntil),
            Kind::Delete => Self::Delete,
        }
    }
}

/// One entry of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Point {
        key: Bytes,
        change: Change,
    },
    /// Deletes the keys in `start..end`.
    DeleteRange {
        start: Bytes,
        end: Bytes,
    },
}

impl Operation {
    /// The length of key and value.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Point { key, change } => match change {
                Change::Put(value) => key.len() + value.len(),
                Change::PutUntil(value) => key.len() + value.encoded().len(),
                Change::Delete => key.len(),
            },
            Self::DeleteRange { start, end } => start.len() + end.len(),
        }
    }
}

/// An ordered list of writes that a keyspace makes visible at once.
///
/// [`insert`](Self::insert) and [`remove`](Self::remove) copy their arguments. [`put`](Self::put)
/// and [`delete`](Self::delete) take over a buffer of about their length that has no other owner.
/// They copy any other, except a shared value of 1 MiB or more, which keeps its whole buffer alive.
#[derive(Clone, Debug, Default)]
pub struct WriteBatch {
    /// The first operations, as long as they are short and copied, as the write-ahead log has them.
    encoded: Vec<u8>,
    encoded_count: usize,
    /// The operations after those.
    operations: Vec<Operation>,
    bytes: usize,
    key_bytes_longest: usize,
    /// The positions in `operations` of the puts that get an expiry time when the batch is written, ascending.
    ttls: Vec<(usize, Duration)>,
}

impl WriteBatch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends a put. The key and the value may be empty.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let (key, change) = (tight(key.into()), Change::Put(tight(value.into())));
        self.push(Operation::Point { key, change });
    }

    /// Appends a put that is hidden from `expires_at` on and then removed by compaction. A logged
    /// keyspace uses [`Database::now`](crate::Database::now). In an unlogged one, readers use
    /// [`ReadView::at_time`](crate::ReadView::at_time) and compaction uses
    /// [`Keyspace::remove_expired`](crate::Keyspace::remove_expired).
    pub fn put_until(&mut self, key: impl Into<Bytes>, value: &[u8], expires_at: WallMillis) {
        let change = Change::PutUntil(Expiring::new(expires_at, value));
        let key = tight(key.into());
        self.push(Operation::Point { key, change });
    }

    /// Appends a delete. The key need not exist.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        let (key, change) = (tight(key.into()), Change::Delete);
        self.push(Operation::Point { key, change });
    }

    /// Appends a delete of the keys in `start..end`, including earlier puts of this batch. It costs
    /// as much as one delete. The range may be empty.
    pub fn delete_range(&mut self, start: impl Into<Bytes>, end: impl Into<Bytes>) {
        let (start, end) = (tight(start.into()), tight(end.into()));
        self.push(Operation::DeleteRange { start, end });
    }

    /// The count of operations.
    pub fn len(&self) -> usize {
        self.encoded_count + self.operations.len()
    }

    /// Whether there is no operation.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bytes of all keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The length of the longest key, 0 for an empty batch.
    pub(crate) fn key_bytes_longest(&self) -> usize {
        self.key_bytes_longest
    }

    fn truncate(&mut self, length: usize) {
        assert_eq!(self.encoded_count, 0, "an indexed batch encodes nothing");
        self.operations.truncate(length);
        self.ttls.retain(|(position, _)| *position < length);
        let operations = &self.operations;
        self.bytes = operations.iter().map(Operation::bytes).sum();
        let keys = operations.lend().map(Lent::key_bytes_longest);
        self.key_bytes_longest = keys.max().unwrap_or(0);
    }

    /// The operations in the order of the calls.
    #[cfg(test)]
    pub(crate) fn into_operations(self) -> Vec<Operation> {
        let copy = |operation: Lent<'_>| operation.to_operation(Bytes::copy_from_slice);
        self.lend().map(copy).collect()
    }

    pub(crate) fn push(&mut self, operation: Operation) {
        self.note(Lent::from(&operation));
        self.operations.push(operation);
    }

    /// Appends a copy of a put or a delete. A long value gets a buffer that the memtable can keep.
    pub(crate) fn push_copy(&mut self, operation: Lent<'_>) {
        if !self.operations.is_empty() || operation.content_bytes() > COPIED_BYTES_MAX {
            return self.push(operation.to_operation(Bytes::copy_from_slice));
        }
        self.note(operation);
        self.encoded.reserve(operation.encoded_bytes());
        operation.encode_head(&mut self.encoded);
        self.encoded.extend_from_slice(operation.value);
        self.encoded_count += 1;
    }

    #[inline]
    fn note(&mut self, operation: Lent<'_>) {
        self.bytes += operation.content_bytes();
        self.key_bytes_longest = self.key_bytes_longest.max(operation.key_bytes_longest());
    }
}

impl Operations for WriteBatch {
    fn count(&self) -> usize {
        self.len()
    }

    fn content_bytes(&self) -> usize {
        self.bytes
    }

    #[inline]
    fn split(&self) -> (&[u8], impl Iterator<Item = Lent<'_>> + Clone) {
        (&self.encoded, self.operations.iter().map(Lent::from))
    }
}
