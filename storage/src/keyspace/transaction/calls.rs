//! The calls of a transaction that are named like those of a keyspace.

use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::{Transaction, TransactionRange};
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::entries::key_range::{
    KeyRange, Removal, copied, key_bounds, owned_bounds, prefix_bounds,
};
use crate::keyspace::Keyspace;
use crate::keyspace::iter::Iter;
use crate::keyspace::read_view::ReadView;

/// Each of these works like the [`Keyspace`] method of the same name, on the transaction's state.
/// Each fails with [`StorageError::NotInTransaction`] if it was begun without `keyspace`.
impl Transaction {
    /// Sets `key` to `value` on commit.
    pub fn insert(
        &mut self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<(), StorageError> {
        let pending = Some((copied(value), None));
        self.writes(keyspace)?.set(copied(key), pending);
        Ok(())
    }

    /// Sets `key` to a value that expires `ttl` after the commit.
    pub fn insert_with_ttl(
        &mut self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<(), StorageError> {
        let pending = Some((copied(value), Some(ttl)));
        self.writes(keyspace)?.set(copied(key), pending);
        Ok(())
    }

    /// Removes `key` on commit.
    pub fn remove(
        &mut self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
    ) -> Result<(), StorageError> {
        self.writes(keyspace)?.set(copied(key), None);
        Ok(())
    }

    /// Removes the keys in `range` on commit. It conflicts with any other write in the range.
    pub fn remove_range(
        &mut self,
        keyspace: &Keyspace,
        range: impl KeyRange,
    ) -> Result<(), StorageError> {
        let writes = self.writes(keyspace)?;
        let removal = Removal::of(&range);
        if let Some(range) = removal.range {
            writes.remove_range(range);
        }
        if let Some(key) = removal.last_key {
            writes.set(key, None);
        }
        Ok(())
    }

    /// Removes the keys that begin with `prefix` on commit.
    pub fn remove_prefix(
        &mut self,
        keyspace: &Keyspace,
        prefix: impl AsRef<[u8]>,
    ) -> Result<(), StorageError> {
        self.remove_range(keyspace, prefix_bounds(prefix.as_ref()))
    }

    /// Whether `key` has a value.
    pub fn contains_key(
        &mut self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
    ) -> Result<bool, StorageError> {
        let (part, key) = (self.part(keyspace)?, key.as_ref());
        if let Some(pending) = part.writes.get(key) {
            return Ok(pending.is_some());
        }
        part.view_to_read(key).contains_key(key)
    }

    /// The time until `key` expires; `None` if it is absent or has no TTL.
    pub fn ttl(
        &mut self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<Duration>, StorageError> {
        let (part, key) = (self.part(keyspace)?, key.as_ref());
        if let Some(pending) = part.writes.get(key) {
            return Ok(pending.and_then(|(_, ttl)| ttl));
        }
        part.view_to_read(key).ttl(key)
    }

    /// The value of `key` and its [`ttl`](Self::ttl).
    pub fn get_with_ttl(
        &mut self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<(Bytes, Option<Duration>)>, StorageError> {
        let (part, key) = (self.part(keyspace)?, key.as_ref());
        if let Some(pending) = part.writes.get(key) {
            return Ok(pending);
        }
        part.view_to_read(key).get_with_ttl(key)
    }

    /// All entries; see [`scan`](Self::scan).
    #[expect(
        clippy::iter_not_returning_iterator,
        reason = "the keyspace is checked"
    )]
    pub fn iter(&mut self, keyspace: &Keyspace) -> Result<Iter, StorageError> {
        self.scan(keyspace, ..)
    }

    /// The entries whose keys are in `range`. The iterator does not see later writes of the
    /// transaction. For a serializable one the whole range counts as read.
    pub fn scan(
        &mut self,
        keyspace: &Keyspace,
        range: impl KeyRange,
    ) -> Result<Iter, StorageError> {
        let (part, bounds) = (self.part(keyspace)?, owned_bounds(&range));
        part.note_read(|| bounds.clone());
        let writes = Some(Arc::clone(&part.writes));
        Ok(Iter::new(part.view.clone(), writes, bounds))
    }

    /// The entries whose keys begin with `prefix`; see [`scan`](Self::scan).
    pub fn prefix(
        &mut self,
        keyspace: &Keyspace,
        prefix: impl AsRef<[u8]>,
    ) -> Result<Iter, StorageError> {
        self.scan(keyspace, prefix_bounds(prefix.as_ref()))
    }

    /// The entry with the smallest key. Only the keys up to it count as read.
    pub fn first_key_value(
        &mut self,
        keyspace: &Keyspace,
    ) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.part(keyspace)?.first(Direction::Forward)
    }

    /// The entry with the largest key. Only the keys from it on count as read.
    pub fn last_key_value(
        &mut self,
        keyspace: &Keyspace,
    ) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.part(keyspace)?.first(Direction::Reverse)
    }

    /// Counts the entries by reading all keys.
    pub fn len(&mut self, keyspace: &Keyspace) -> Result<usize, StorageError> {
        let mut keys = self.iter(keyspace)?.keys();
        keys.try_fold(0, |count, key| key.map(|_| count + 1))
    }

    /// Whether there is no entry.
    pub fn is_empty(&mut self, keyspace: &Keyspace) -> Result<bool, StorageError> {
        let part = self.part(keyspace)?;
        let mut scan = part.scan_all(Direction::Forward);
        scan.omit_values();
        Ok(part.first_of(scan, Direction::Forward)?.is_none())
    }
}

impl super::Part {
    /// The first entry in `direction`.
    pub(super) fn first(
        &mut self,
        direction: Direction,
    ) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.first_of(self.scan_all(direction), direction)
    }

    /// Counts `key` as read.
    fn view_to_read(&mut self, key: &[u8]) -> &ReadView {
        self.note_read(|| key_bounds(copied(key)));
        &self.view
    }

    fn scan_all(&self, direction: Direction) -> TransactionRange {
        let all = (Bound::Unbounded, Bound::Unbounded);
        TransactionRange::new(&self.view, &self.writes, all, direction)
    }

    /// The first entry of a scan of all keys. The keys up to it count as read.
    fn first_of(
        &mut self,
        mut scan: TransactionRange,
        direction: Direction,
    ) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        let entry = scan.next().transpose()?;
        let key = entry.as_ref().map(|(key, _)| key.clone());
        let reached = key.map_or(Bound::Unbounded, Bound::Included);
        self.note_read(|| match direction {
            Direction::Forward => (Bound::Unbounded, reached),
            Direction::Reverse => (reached, Bound::Unbounded),
        });
        Ok(entry)
    }
}
