//! The calls of a keyspace that work like those of a map.
//!
//! Each write is a batch of its own, and each read uses a view of its own.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::iter::Iter;
use super::{Keyspace, Snapshot};
use crate::base::error::StorageError;
use crate::entries::batch::{Lent, WriteBatch};
use crate::entries::expiring::expiry_after;
use crate::entries::key_range::{KeyRange, copied};
use crate::log::wal::group_commit::GroupCommit;

/// Writes. Each is atomic, waits for the handle's [`durability`](Self::durability), and fails as
/// [`write_with`](Self::write_with) does.
impl Keyspace {
    /// Sets `key` to `value` and clears its TTL. Both may be empty. The old value is not read.
    #[doc(alias = "put", alias = "set")]
    pub fn insert(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<(), StorageError> {
        self.write_lent(Lent::put(key.as_ref(), value.as_ref()))
    }

    /// Sets `key` to a value that expires after `ttl`, which is rounded up to milliseconds.
    ///
    /// # Errors
    /// [`StorageError::WrongKind`]: the keyspace is unlogged, and so has no clock.
    pub fn insert_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<(), StorageError> {
        let expires_at = expiry_after(self.required_log()?.time().now(), ttl);
        self.write_one(|batch| batch.put_until(copied(key), value.as_ref(), expires_at))
    }

    /// Removes `key`, which need not exist. The old value is not read.
    #[doc(alias = "delete")]
    pub fn remove(&self, key: impl AsRef<[u8]>) -> Result<(), StorageError> {
        self.write_lent(Lent::delete(key.as_ref()))
    }

    /// Removes the keys in `range` with one range tombstone, however many they are. An open end
    /// is stored as the last possible key, which has [`KEY_BYTES_MAX`](crate::KEY_BYTES_MAX) bytes,
    /// so give an end if you do this often.
    #[doc(alias = "delete_range")]
    pub fn remove_range(&self, range: impl KeyRange) -> Result<(), StorageError> {
        self.write_one(|batch| batch.remove_range(range))
    }

    /// Removes the keys that begin with `prefix`, as [`remove_range`](Self::remove_range) does.
    pub fn remove_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<(), StorageError> {
        self.write_one(|batch| batch.remove_prefix(prefix))
    }

    /// Like [`Database::sync`](crate::Database::sync): all keyspaces share one write-ahead log.
    ///
    /// # Errors
    /// [`StorageError::WrongKind`]: the keyspace is unlogged.
    #[doc(alias = "persist")]
    pub fn sync(&self) -> Result<(), StorageError> {
        self.required_log()?.sync_queued()
    }

    pub(super) fn write_one(&self, fill: impl FnOnce(&mut WriteBatch)) -> Result<(), StorageError> {
        let mut batch = WriteBatch::for_one();
        fill(&mut batch);
        self.write(batch).map(drop)
    }

    /// Turns the TTLs in `batch` into expiry times.
    pub(crate) fn start_ttls(&self, batch: &mut WriteBatch) -> Result<(), StorageError> {
        if batch.has_ttls() {
            batch.start_ttls(self.required_log()?.time().now());
        }
        Ok(())
    }

    /// The write-ahead log, for a call that needs one.
    pub(crate) fn required_log(&self) -> Result<&Arc<GroupCommit>, StorageError> {
        self.log()
            .ok_or(StorageError::WrongKind { is_logged: false })
    }
}

/// Reads of the newest state. Each may read the disk, and fails as
/// [`ReadView::get`](crate::ReadView::get) does. For several reads of one state, take a
/// [`snapshot`](Self::snapshot).
impl Keyspace {
    /// The value of `key`. It shares memory with the engine and may keep a few KiB of other data
    /// alive, so copy values that you keep for long.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, StorageError> {
        self.view().get(key.as_ref())
    }

    /// Whether `key` has a value.
    pub fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool, StorageError> {
        self.view().contains_key(key)
    }

    /// The time until `key` expires; `None` if it is absent or has no TTL.
    pub fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Duration>, StorageError> {
        self.view().ttl(key)
    }

    /// The value of `key`, and the time until it expires if it has a TTL.
    pub fn get_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<(Bytes, Option<Duration>)>, StorageError> {
        self.view().get_with_ttl(key)
    }

    /// All entries in key order. The iterator does not see later writes.
    pub fn iter(&self) -> Iter {
        self.range(..)
    }

    /// The keys of [`iter`](Self::iter).
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = Result<Bytes, StorageError>> + use<> {
        self.iter().keys()
    }

    /// The values of [`iter`](Self::iter).
    pub fn values(&self) -> impl DoubleEndedIterator<Item = Result<Bytes, StorageError>> + use<> {
        self.iter().values()
    }

    /// The entries whose keys are in `range`, as [`iter`](Self::iter) gives them.
    pub fn range(&self, range: impl KeyRange) -> Iter {
        self.view().into_scan(&range)
    }

    /// The entries whose keys begin with `prefix`, as [`iter`](Self::iter) gives them.
    #[doc(alias = "scan_prefix")]
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Iter {
        self.view().into_prefix_scan(prefix.as_ref())
    }

    /// The entry with the smallest key.
    #[doc(alias = "first")]
    pub fn first_key_value(&self) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.iter().next().transpose()
    }

    /// The entry with the largest key.
    #[doc(alias = "last")]
    pub fn last_key_value(&self) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.iter().next_back().transpose()
    }

    /// Counts the entries by reading all keys. [`approximate_len`](Self::approximate_len) reads
    /// nothing.
    pub fn len(&self) -> Result<usize, StorageError> {
        self.view().len()
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> Result<bool, StorageError> {
        self.view().is_empty()
    }

    /// The newest state, which later writes do not change.
    pub fn snapshot(&self) -> Snapshot {
        self.view().into()
    }
}

impl IntoIterator for &Keyspace {
    type Item = Result<(Bytes, Bytes), StorageError>;
    type IntoIter = Iter;

    fn into_iter(self) -> Iter {
        self.iter()
    }
}
