//! The writes of a batch that copy their arguments and are named like those of a keyspace.

use std::time::Duration;

use bytes::Bytes;
use kelp_seams::WallMillis;

use super::{Change, Lent, Operation, WriteBatch};
use crate::entries::expiring::{Expiring, expiry_after};
use crate::entries::key_range::{KeyRange, Removal, copied, prefix_bounds};

impl WriteBatch {
    /// Sets `key` to `value`. Both are copied; [`put`](Self::put) takes owned ones without a copy.
    pub fn insert(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.push_copy(Lent::put(key.as_ref(), value.as_ref()));
    }

    /// Sets `key` to a value that expires `ttl` after the batch is written. An unlogged keyspace
    /// has no clock and refuses such a batch.
    pub fn insert_with_ttl(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) {
        self.put_with_ttl(copied(key), copied(value), ttl);
    }

    /// Removes `key`, which need not exist.
    pub fn remove(&mut self, key: impl AsRef<[u8]>) {
        self.push_copy(Lent::delete(key.as_ref()));
    }

    /// Removes the keys in `range`; see [`Keyspace::remove_range`](crate::Keyspace::remove_range).
    pub fn remove_range(&mut self, range: impl KeyRange) {
        let Removal { range, last_key } = Removal::of(&range);
        if let Some(range) = range {
            self.delete_range(range.start, range.end);
        }
        if let Some(key) = last_key {
            self.delete(key);
        }
    }

    /// Removes the keys that begin with `prefix`.
    pub fn remove_prefix(&mut self, prefix: impl AsRef<[u8]>) {
        self.remove_range(prefix_bounds(prefix.as_ref()));
    }

    /// An empty batch with space for exactly one operation.
    pub(crate) fn for_one() -> Self {
        Self {
            operations: Vec::with_capacity(1),
            ..Self::default()
        }
    }

    pub(crate) fn put_with_ttl(&mut self, key: Bytes, value: Bytes, ttl: Duration) {
        self.ttls.push((self.operations.len(), ttl));
        self.put(key, value);
    }

    /// Whether [`start_ttls`](Self::start_ttls) must be called before the write.
    pub(crate) fn has_ttls(&self) -> bool {
        !self.ttls.is_empty()
    }

    /// Gives each put with a TTL its expiry time.
    pub(crate) fn start_ttls(&mut self, now: WallMillis) {
        for (position, ttl) in std::mem::take(&mut self.ttls) {
            let operation = &mut self.operations[position];
            self.bytes -= operation.bytes();
            if let Operation::Point { change, .. } = operation
                && let Change::Put(value) = change
            {
                *change = Change::PutUntil(Expiring::new(expiry_after(now, ttl), value));
            }
            self.bytes += operation.bytes();
        }
    }
}
