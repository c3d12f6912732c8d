//! The reads of a view that work like those of a map.

use std::time::Duration;

use bytes::Bytes;

use super::ReadView;
use crate::base::error::StorageError;
use crate::entries::key_range::{KeyRange, owned_bounds, prefix_bounds};
use crate::keyspace::iter::Iter;

/// Each of these may read the disk, and fails as [`get`](Self::get) does.
impl ReadView {
    /// Whether `key` has a value.
    pub fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool, StorageError> {
        let newest = self.newest_omitting_value(key.as_ref())?;
        Ok(newest.is_some_and(|change| change.into_value(self.time).is_some()))
    }

    /// The time from the view's time until `key` expires; `None` if it is absent or has no TTL.
    pub fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Duration>, StorageError> {
        let newest = self.newest_omitting_value(key.as_ref())?;
        let ttl = newest.and_then(|change| change.ttl(self.time));
        Ok(ttl.filter(|ttl| !ttl.is_zero()))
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
        self.clone().into_prefix_scan(prefix.as_ref())
    }

    /// The entry with the smallest key.
    pub fn first_key_value(&self) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.iter().next().transpose()
    }

    /// The entry with the largest key.
    pub fn last_key_value(&self) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.iter().next_back().transpose()
    }

    /// Counts the entries by reading all keys.
    pub fn len(&self) -> Result<usize, StorageError> {
        let (walk, mut count) = (self.walk().omitting_values(), 0);
        walk.for_each_borrowed(|_, _| count += 1)?;
        Ok(count)
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> Result<bool, StorageError> {
        let mut walk = self.walk().omitting_values();
        Ok(walk.next_borrowed().transpose()?.is_none())
    }

    pub(crate) fn into_prefix_scan(self, prefix: &[u8]) -> Iter {
        Iter::new(self, None, prefix_bounds(prefix))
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
