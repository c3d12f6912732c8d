//! A scan of all entries that works with every kind of keyspace.

use std::fmt;
use std::iter::FusedIterator;
use std::ops::Bound;

use bytes::{Buf, Bytes};

use super::outdated::explain;
use super::range_iterator::value_start;
use super::{Lent, RangeIterator, ReadView};
use crate::base::damage::ReadError;
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::entries::key_hash::HashedKey;
use crate::keyspace::Keyspace;
use crate::tables::stores::StoreCursor;
use crate::tables::stores::hash::HashCursor;

/// All entries of a [`ReadView`], each once and in no particular order. It keeps the view alive,
/// and ends after an error.
pub struct Walk {
    /// The sources that have an order: all of them, or the memtables of a hash keyspace.
    /// `None` once they have ended.
    ordered: Option<RangeIterator>,
    unordered: Option<Unordered>,
}

/// The scan of the store of a hash keyspace.
struct Unordered {
    cursor: HashCursor,
    /// Its memtables hide some entries of the store.
    view: ReadView,
    /// Where the current value starts in its stored form.
    value_start: usize,
    /// Whether any memtable has an entry.
    has_writes: bool,
    /// Whether the first visible entry is still ahead.
    is_at_start: bool,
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
        let all = (Bound::Unbounded, Bound::Unbounded);
        let ordered = RangeIterator::of_ordered_sources(self, all, Direction::Forward, false);
        Walk {
            ordered: Some(ordered),
            unordered: Unordered::new(self),
        }
    }
}

impl Walk {
    /// Like [`next`](Iterator::next), but lends key and value until the next call, which costs
    /// less. The two calls can be mixed.
    #[inline]
    pub fn next_borrowed(&mut self) -> Option<Result<Lent<'_>, StorageError>> {
        if let Err(error) = self.advance() {
            return Some(Err(*error));
        }
        if let Some(ordered) = &self.ordered {
            return Some(Ok(ordered.entry()));
        }
        let store = self.unordered.as_ref()?;
        let (key, _, stored) = store.cursor.entry();
        Some(Ok((key, &stored[store.value_start..])))
    }

    /// Lends each remaining key and value to `visit`. This is the fastest way to read them all.
    ///
    /// # Errors
    /// The first error of the scan, which ends it.
    pub fn for_each_borrowed(
        mut self,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), StorageError> {
        if let Some(ordered) = &mut self.ordered {
            ordered.visit_rest(&mut visit)?;
        }
        while let Some((key, value)) = self.next_borrowed().transpose()? {
            visit(key, value);
        }
        Ok(())
    }

    /// Only the keys. Large values are not read.
    pub fn keys(self) -> impl Iterator<Item = Result<Bytes, StorageError>> {
        self.omitting_values()
            .map(|entry| entry.map(|(key, _)| key))
    }

    /// Allows it to yield an empty value where that saves reading the real one.
    pub(super) fn omitting_values(mut self) -> Self {
        if let Some(ordered) = &mut self.ordered {
            ordered.omit_values();
        }
        if let Some(store) = &mut self.unordered {
            store.cursor.omit_values();
        }
        self
    }

    /// Moves to the next entry, which is in the first part that is left.
    #[inline]
    fn advance(&mut self) -> Result<(), Box<StorageError>> {
        if let Some(ordered) = &mut self.ordered {
            if ordered.advance()? {
                return Ok(());
            }
            self.ordered = None;
        }
        let moved = self
            .unordered
            .as_mut()
            .map_or(Ok(false), Unordered::advance);
        if !matches!(moved, Ok(true)) {
            self.unordered = None;
        }
        moved.map(drop)
    }
}

impl Unordered {
    /// `None` unless the view has a hash store.
    fn new(view: &ReadView) -> Option<Self> {
        let store = view.sources.version().store()?;
        let position = view.sources.deleted_runs().walk_start.position(view);
        Some(Self {
            cursor: HashCursor::of(store, position)?,
            view: view.clone(),
            value_start: 0,
            has_writes: view.sources.memtables().any(|table| !table.is_empty()),
            is_at_start: true,
        })
    }

    #[inline]
    fn advance(&mut self) -> Result<bool, Box<StorageError>> {
        let has_entry = self.find_visible()?;
        if std::mem::take(&mut self.is_at_start) {
            let start = &self.view.sources.deleted_runs().walk_start;
            start.record(&self.view, self.cursor.position());
        }
        Ok(has_entry)
    }

    /// Moves to the next entry that no memtable hides and that has not expired.
    #[inline]
    fn find_visible(&mut self) -> Result<bool, Box<StorageError>> {
        let view = &self.view;
        let explained = |error: ReadError| explain(view.origin.as_deref(), error.into());
        let is_written = |key: HashedKey<'_>| {
            let mut memtables = view.sources.memtables();
            memtables.any(|table| table.get(key, view.sequence).is_some())
        };
        while self.cursor.advance().map_err(explained)? {
            let (key, kind, stored) = self.cursor.entry();
            if !(self.has_writes && is_written(HashedKey::new(key)))
                && let Some(start) = value_start(kind, || stored, view.time)
            {
                self.value_start = start;
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Iterator for Walk {
    type Item = Result<(Bytes, Bytes), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Err(error) = self.advance() {
            return Some(Err(*error));
        }
        if let Some(ordered) = &mut self.ordered {
            return Some(Ok(ordered.owned_entry()));
        }
        let store = self.unordered.as_ref()?;
        let (key, mut value) = store.cursor.owned_entry();
        value.advance(store.value_start);
        Some(Ok((key, value)))
    }
}

impl FusedIterator for Walk {}

impl fmt::Debug for Walk {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Walk").finish_non_exhaustive()
    }
}
