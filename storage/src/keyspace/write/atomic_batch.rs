//! Writes to several keyspaces that take effect together.

use bytes::Bytes;

use crate::entries::batch::WriteBatch;
use crate::keyspace::Keyspace;

/// Ordered puts and deletes across logged keyspaces of one database. A crash keeps all or none.
#[derive(Clone, Debug, Default)]
pub struct AtomicBatch {
    /// Sorted by keyspace name, which is the lock order.
    parts: Vec<(Keyspace, WriteBatch)>,
}

impl AtomicBatch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends a put of `key` in `keyspace`.
    pub fn put(&mut self, keyspace: &Keyspace, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.part(keyspace).put(key, value);
    }

    /// Appends a delete of `key` in `keyspace`.
    pub fn delete(&mut self, keyspace: &Keyspace, key: impl Into<Bytes>) {
        self.part(keyspace).delete(key);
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
        let before = |(known, _): &(Keyspace, _)| known.name() < keyspace.name();
        let place = self.parts.partition_point(before);
        // A keyspace of another database may have the same name; the write refuses it.
        let is_known = self
            .parts
            .get(place)
            .is_some_and(|(known, _)| known.is(keyspace));
        if !is_known {
            self.parts
                .insert(place, (keyspace.clone(), WriteBatch::new()));
        }
        &mut self.parts[place].1
    }
}
