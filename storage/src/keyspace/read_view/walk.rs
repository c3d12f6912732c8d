//! A scan of all entries that works with every kind of keyspace.

use std::fmt;
use std::iter::FusedIterator;
use std::ops::Bound;

use bytes::Bytes;

use super::outdated::explain;
use super::{RangeIterator, ReadView};
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::base::kind::KeyspaceKind;
use crate::entries::key_hash::HashedKey;
use crate::keyspace::Keyspace;
use crate::tables::stores::StoreCursor;

/// All entries of a [`ReadView`], each once and in no particular order. It keeps the view alive,
/// and ends after an error.
pub struct Walk {
    /// The sources that have an order: all of them, or the memtables of a hash keyspace.
    ordered: RangeIterator,
    /// The store of a hash keyspace, and the view whose memtables hide some of its entries.
    unordered: Option<(Box<dyn StoreCursor>, ReadView)>,
}

impl Keyspace {
    /// Scans all entries of the newest state in no particular order; see [`ReadView::walk`].
    pub fn walk(&self) -> Walk {
        self.view().walk()
    }
}

impl ReadView {
    /// Scans all entries in no particular order. Unlike ranges and prefixes, this works in a hash
    /// keyspace.
    pub fn walk(&self) -> Walk {
        let (version, all) = (self.sources.version(), (Bound::Unbounded, Bound::Unbounded));
        let is_hash = version.options().kind() == KeyspaceKind::Hash;
        let store = version.store().filter(|_| is_hash);
        Walk {
            ordered: RangeIterator::of_ordered_sources(self, all, Direction::Forward, false),
            unordered: store.map(|store| (store.walk(), self.clone())),
        }
    }

    /// The next entry of `cursor` that no memtable hides and that has not expired.
    fn next_visible(
        &self,
        cursor: &mut dyn StoreCursor,
    ) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        while let Some((key, change)) = cursor.next()? {
            let mut written = self.sources.memtables().filter(|table| !table.is_empty());
            if !written.any(|table| table.get(HashedKey::new(&key), self.sequence).is_some())
                && let Some(value) = change.into_value(self.time)
            {
                return Ok(Some((key, value)));
            }
        }
        Ok(None)
    }
}

impl Iterator for Walk {
    type Item = Result<(Bytes, Bytes), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Some(entry) = self.ordered.next() {
            return Some(entry);
        }
        let (cursor, view) = self.unordered.as_mut()?;
        let entry = view.next_visible(&mut **cursor);
        let entry = entry
            .map_err(|error| explain(view.origin.as_deref(), error))
            .transpose();
        if !matches!(entry, Some(Ok(_))) {
            self.unordered = None;
        }
        entry
    }
}

impl FusedIterator for Walk {}

impl fmt::Debug for Walk {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Walk").finish_non_exhaustive()
    }
}
