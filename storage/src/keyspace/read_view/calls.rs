//! The reads of a view that work like those of a map.

use std::time::Duration;

use bytes::Bytes;

use super::ReadView;
use crate::base::error::StorageError;
use crate::entries::key_range::{KeyRange, owned_bounds, prefix_bounds};
use crate::keyspace::iter::{Iter, count};

/// Each of these may read the disk, and fails as [`get`](Self::get) does.
impl ReadView {
    /// Whether `key` has a value.
    pub fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool, StorageError> {
        Ok(self.get(key.as_ref())?.is_some())
    }

    /// The time from the view's time until `key` expires; `None` if it is absent or has no TTL.
    pub fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Duration>, StorageError> {
        Ok(self.get_with_ttl(key)?.and_then(|(_, ttl)| ttl))
    }

    /// The value of `key` and its [`ttl`](Self::ttl).
    pub fn get_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<(Bytes, Option<Duration>)>, StorageError> {
        let Some(change) = self.newest(key.as_ref())? else {
            return Ok(None);
        };
        let ttl = change.ttl(self.time);
        Ok(change.into_value(self.time).map(|value| (value, ttl)))
    }

    /// All entries in key order.
    pub fn iter(&self) -> Iter {
        self.scan(..)
    }

    /// The entries whose keys are in `range`. A [`Snapshot`](crate::Snapshot) calls this `range`.
    pub fn scan(&self, range: impl KeyRange) -> Iter {
        self.clone().into_scan(&range)
    }

    /// The entries whose keys begin with `prefix`. A [`Snapshot`](crate::Snapshot) calls this
    /// `prefix`.
    pub fn scan_prefix(&self, prefix: impl AsRef<[u8]>) -> Iter {
        Iter::new(self.clone(), None, prefix_bounds(prefix.as_ref()))
    }

    /// The entry with the smallest key.
    pub fn first_key_value(&self) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.iter().next().transpose()
    }

    /// The entry with the largest key.
    pub fn last_key_value(&self) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.iter().next_back().transpose()
    }

    /// Counts the entries by reading them all.
    pub fn len(&self) -> Result<usize, StorageError> {
        count(self.walk())
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> Result<bool, StorageError> {
        Ok(self.walk().next().transpose()?.is_none())
    }

    pub(crate) fn into_scan(self, range: &impl KeyRange) -> Iter {
        Iter::new(self, None, owned_bounds(range))
    }
}

impl IntoIterator for &ReadView {
    type Item = Result<(Bytes, Bytes), StorageError>;
    type IntoIter = Iter;

    fn into_iter(self) -> Iter {
        self.iter()
    }
}
