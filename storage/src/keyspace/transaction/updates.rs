//! Calls of a keyspace that read and write in one small transaction.

use bytes::Bytes;

use super::{TransactionOptions, WriteTransaction};
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::entries::key_range::copied;
use crate::keyspace::Keyspace;

/// Atomic updates. Each is a transaction that is retried after a conflict, and fails as
/// [`compare_and_set`](Self::compare_and_set) does.
impl Keyspace {
    /// Removes and returns the entry with the smallest key.
    #[doc(alias = "pop_min")]
    pub fn pop_first(&self) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.pop(Direction::Forward)
    }

    /// Removes and returns the entry with the largest key.
    #[doc(alias = "pop_max")]
    pub fn pop_last(&self) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.pop(Direction::Reverse)
    }

    /// Removes `key` and returns its value.
    pub fn take(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, StorageError> {
        self.fetch_update(key, |_| None::<Bytes>)
    }

    /// Replaces the value of `key` with the result of `update`, and returns the old value. `None`
    /// means absent. The new value expires when the old one would. `update` may run more than once.
    #[doc(alias = "fetch_and_update")]
    pub fn fetch_update<V: AsRef<[u8]>>(
        &self,
        key: impl AsRef<[u8]>,
        update: impl FnMut(Option<&Bytes>) -> Option<V>,
    ) -> Result<Option<Bytes>, StorageError> {
        self.update(key.as_ref(), update).map(|[old, _]| old)
    }

    /// Like [`fetch_update`](Self::fetch_update), but returns the new value.
    #[doc(alias = "update_and_fetch", alias = "merge")]
    pub fn update_fetch<V: AsRef<[u8]>>(
        &self,
        key: impl AsRef<[u8]>,
        update: impl FnMut(Option<&Bytes>) -> Option<V>,
    ) -> Result<Option<Bytes>, StorageError> {
        self.update(key.as_ref(), update).map(|[_, new]| new)
    }

    /// Returns the old and the new value.
    fn update<V: AsRef<[u8]>>(
        &self,
        key: &[u8],
        mut update: impl FnMut(Option<&Bytes>) -> Option<V>,
    ) -> Result<[Option<Bytes>; 2], StorageError> {
        self.transaction(|transaction| {
            let (old, ttl) = transaction.get_with_ttl(self, key)?.unzip();
            let new = update(old.as_ref()).map(copied);
            match (&old, &new) {
                (_, Some(new)) => {
                    // The remaining TTL is as of the read. From the commit, each update would add time.
                    let read_at = transaction.part(self)?.view.time();
                    let writes = transaction.writes(self)?;
                    writes.set(copied(key), Some((new.clone(), ttl.flatten())));
                    writes.ttls_start = Some(read_at);
                }
                (Some(_), None) => transaction.remove(self, key)?,
                (None, None) => {}
            }
            Ok([old, new])
        })
    }

    fn pop(&self, direction: Direction) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.transaction(|transaction| {
            let entry = transaction.part(self)?.first(direction)?;
            if let Some((key, _)) = &entry {
                transaction.remove(self, key)?;
            }
            Ok(entry)
        })
    }

    fn transaction<T>(
        &self,
        work: impl FnMut(&mut WriteTransaction) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        TransactionOptions::default().run(self.required_log()?, &[self], work)
    }
}
