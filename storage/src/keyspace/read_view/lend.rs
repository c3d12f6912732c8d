//! Lookups that lend their value, and so neither copy it nor count a reference to its buffer.

use super::range_iterator::value_start;
use super::{Cached, ReadView};
use crate::base::error::StorageError;
use crate::entries::key_hash::HashedKey;

impl ReadView {
    /// Calls `read` with the result of [`get`](Self::get), if the key has a value.
    ///
    /// `read` may run under a lock of the row cache. It must be short, and must not use the database.
    #[doc(hidden)]
    pub fn with_value(&self, key: &[u8], read: &mut dyn FnMut(&[u8])) -> Result<(), StorageError> {
        if let Some(key) = self.lend_above_tables(key, read)
            && let Some(change) = self.newest_in_tables(key)?
            && let Some(value) = change.into_value(self.time)
        {
            read(&value);
        }
        Ok(())
    }

    /// Like `with_value`, for [`get_cached`](Self::get_cached). Returns false if it needs the disk.
    #[doc(hidden)]
    #[must_use]
    pub fn with_cached_value(&self, key: &[u8], read: &mut dyn FnMut(&[u8])) -> bool {
        let Some(key) = self.lend_above_tables(key, read) else {
            return true;
        };
        match self.cached_in_tables(key) {
            Cached::Hit(Some(value)) => read(&value),
            Cached::Hit(None) => {}
            Cached::NeedsDisk => return false,
        }
        true
    }

    /// Returns the key if it must be looked up in the tables.
    fn lend_above_tables<'k>(
        &self,
        key: &'k [u8],
        read: &mut dyn FnMut(&[u8]),
    ) -> Option<HashedKey<'k>> {
        let key = HashedKey::new(key);
        for memtable in self.sources.memtables() {
            if let Some((kind, stored)) = memtable.get_borrowed(key, self.sequence) {
                if let Some(start) = value_start(kind, || stored, self.time) {
                    read(&stored[start..]);
                }
                return None;
            }
        }
        let rows = self.sources.rows();
        let found = rows.and_then(|rows| rows.with_value(key, self.sequence, read));
        found.is_none().then_some(key)
    }
}
