//! A read view whose reads have the signatures of a keyspace's.

use std::ops::Deref;

use bytes::Bytes;

use super::iter::Iter;
use super::read_view::ReadView;
use crate::base::error::StorageError;
use crate::entries::key_range::KeyRange;

/// A keyspace at one point in time, with the reads of a [`Keyspace`](crate::Keyspace). Clones
/// share it. The memory and disk space of its data are not freed while it exists.
///
/// It is a [`ReadView`] whose `get`, `range` and `prefix` take the same arguments as those of a
/// keyspace. The other reads come from the view.
#[derive(Clone, Debug)]
pub struct Snapshot(ReadView);

impl Snapshot {
    /// The value of `key`; see [`ReadView::get`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Bytes>, StorageError> {
        self.0.get(key.as_ref())
    }

    /// The entries whose keys are in `range`.
    pub fn range(&self, range: impl KeyRange) -> Iter {
        self.0.scan(range)
    }

    /// The entries whose keys begin with `prefix`.
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Iter {
        self.0.scan_prefix(prefix)
    }
}

impl From<ReadView> for Snapshot {
    fn from(view: ReadView) -> Self {
        Self(view)
    }
}

impl Deref for Snapshot {
    type Target = ReadView;

    fn deref(&self) -> &ReadView {
        &self.0
    }
}

impl IntoIterator for &Snapshot {
    type Item = Result<(Bytes, Bytes), StorageError>;
    type IntoIter = Iter;

    fn into_iter(self) -> Iter {
        self.0.iter()
    }
}
