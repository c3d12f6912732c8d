//! Writes to several keyspaces that take effect together.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::write_atomically;
use crate::base::durability::{Durability, WriteOptions};
use crate::base::error::StorageError;
use crate::entries::batch::WriteBatch;
use crate::entries::key_range::KeyRange;
use crate::keyspace::Keyspace;

/// Ordered puts and deletes across logged keyspaces of one database. A crash keeps all or none.
#[derive(Clone, Debug, Default)]
pub struct AtomicBatch {
    /// Sorted by keyspace name, which is the lock order.
    parts: Vec<(Keyspace, WriteBatch)>,
    /// The strongest durability of the handles that were passed in.
    durability: Option<Durability>,
}

impl AtomicBatch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Like [`WriteBatch::insert`], in `keyspace`.
    pub fn insert(&mut self, keyspace: &Keyspace, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.part(keyspace).insert(key, value);
    }

    /// Like [`WriteBatch::insert_with_ttl`], in `keyspace`.
    pub fn insert_with_ttl(
        &mut self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) {
        self.part(keyspace).insert_with_ttl(key, value, ttl);
    }

    /// Like [`WriteBatch::remove`], in `keyspace`.
    pub fn remove(&mut self, keyspace: &Keyspace, key: impl AsRef<[u8]>) {
        self.part(keyspace).remove(key);
    }

    /// Like [`WriteBatch::remove_range`], in `keyspace`.
    pub fn remove_range(&mut self, keyspace: &Keyspace, range: impl KeyRange) {
        self.part(keyspace).remove_range(range);
    }

    /// Like [`WriteBatch::remove_prefix`], in `keyspace`.
    pub fn remove_prefix(&mut self, keyspace: &Keyspace, prefix: impl AsRef<[u8]>) {
        self.part(keyspace).remove_prefix(prefix);
    }

    /// Writes the batch, and waits for the strongest [`durability`](Keyspace::durability) of its
    /// keyspaces. [`Database::write`](crate::Database::write) takes options instead.
    ///
    /// # Errors
    /// As for [`Database::write`](crate::Database::write).
    pub fn commit(mut self) -> Result<(), StorageError> {
        let (Some((first, _)), Some(durability)) = (self.parts.first(), self.durability) else {
            return Ok(());
        };
        let log = Arc::clone(first.required_log()?);
        let options = WriteOptions::new(durability);
        write_atomically(&log, &mut self.parts, options, || Ok(())).map(drop)
    }

    /// Appends a put of `key` in `keyspace`.
    pub fn put(&mut self, keyspace: &Keyspace, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.part(keyspace).put(key, value);
    }

    /// Appends a delete of `key` in `keyspace`.
    pub fn delete(&mut self, keyspace: &Keyspace, key: impl Into<Bytes>) {
        self.part(keyspace).delete(key);
    }

    /// The count of operations.
    pub fn len(&self) -> usize {
        self.parts.iter().map(|(_, part)| part.len()).sum()
    }

    /// Whether there is no operation.
    pub fn is_empty(&self) -> bool {
        self.parts.iter().all(|(_, part)| part.is_empty())
    }

    /// The batch of each keyspace, sorted by name.
    pub(crate) fn into_parts(self) -> Vec<(Keyspace, WriteBatch)> {
        self.parts
    }

    fn part(&mut self, keyspace: &Keyspace) -> &mut WriteBatch {
        let known = self.durability.unwrap_or(Durability::Buffered);
        self.durability = Some(known.strongest(keyspace.durability()));
        let before = |(known, _): &(Keyspace, _)| known.name() < keyspace.name();
        let index = self.parts.partition_point(before);
        // A keyspace of another database may have the same name; the write refuses it.
        let is_known = self
            .parts
            .get(index)
            .is_some_and(|(known, _)| known.is(keyspace));
        if !is_known {
            self.parts
                .insert(index, (keyspace.clone(), WriteBatch::new()));
        }
        &mut self.parts[index].1
    }
}
