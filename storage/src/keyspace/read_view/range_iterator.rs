//! Merges the sources of a view into one ordered scan.
//!
//! Each source lends its newest visible version of each key, and the newest source wins. A range
//! tombstone hides keys in all older sources, which seek past the range after a few such keys. All
//! sources seek past a run of deleted keys that an earlier scan has recorded.

use std::fmt;
use std::io::ErrorKind;
use std::iter::FusedIterator;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use kelp_seams::WallMillis;

use super::ReadView;
use super::cursor::Cursor;
use super::key_buffer::KeyBuffer;
use super::outdated::{ViewOrigin, explain};
use super::passed_keys::PassedKeys;
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::base::kind::KeyspaceKind;
use crate::entries::expiring::{TIME_BYTES, has_expired};
use crate::entries::internal_key::Kind;
use crate::entries::key_merge::{KeyMerge, KeySource};
use crate::entries::key_range::Bounds;
use crate::entries::memtable::MemtableCursor;

/// Keys of a deleted range to step over before seeking past it, which costs a search per source.
const STEPS_BEFORE_SEEK: usize = 8;

/// A key and its value, until the next step of the scan.
pub(crate) type Lent<'a> = (&'a [u8], &'a [u8]);

/// An owned scan over a [`ReadView`](super::ReadView), which it keeps alive. Yields key and value.
/// It is fused, and ends after any error except [`StorageError::ManyDeleted`].
///
/// Keys and values share their memory with a few KiB of others, so copy those that you keep for long.
pub struct RangeIterator {
    /// Has no sources once the scan has ended.
    merge: KeyMerge<Cursor>,
    found: Found,
    /// Whether the scan is at a plain value of the only source that is left, and no range is deleted.
    is_direct: bool,
    time: WallMillis,
    direction: Direction,
    /// Whether a source may have deleted a range within the bounds.
    has_ranges: bool,
    /// Keys of a deleted range that were passed over one after the other.
    steps: usize,
    /// The limit on consecutive deleted keys per call, and the current count.
    deleted_max: usize,
    deleted: usize,
    passed: PassedKeys,
    keys: KeyBuffer,
    /// Reported after the last entry: why the keyspace cannot be scanned.
    refusal: Option<Box<StorageError>>,
    origin: Option<Arc<ViewOrigin>>,
}

/// Where the current entry is.
#[derive(Clone, Copy, Default)]
struct Found {
    /// The place of its source in the merge.
    place: usize,
    /// Where the value starts in its stored form.
    value_start: usize,
}

impl RangeIterator {
    pub(super) fn new(
        view: &ReadView,
        bounds: Bounds,
        direction: Direction,
        is_cached_only: bool,
    ) -> Self {
        let mut iterator = Self::of_ordered_sources(view, bounds, direction, is_cached_only);
        let version = view.sources.version();
        if let kind @ KeyspaceKind::Hash = version.options().kind() {
            let operation = "ordered scans";
            iterator.refuse(StorageError::Unsupported { kind, operation });
        } else if is_cached_only && version.store().is_some() {
            // The cursor of a store cannot promise to stay in memory.
            iterator.refuse(StorageError::Io(Arc::new(ErrorKind::WouldBlock.into())));
        }
        iterator
    }

    /// Scans all sources except a hash store.
    pub(super) fn of_ordered_sources(
        view: &ReadView,
        bounds: Bounds,
        direction: Direction,
        is_cached_only: bool,
    ) -> Self {
        let (sources, sequence) = (&view.sources, view.sequence);
        let mut cursors = Vec::new();
        for memtable in sources.memtables().filter(|memtable| !memtable.is_empty()) {
            if let Some(cursor) = MemtableCursor::new(memtable, sequence, &bounds, direction) {
                cursors.push(Cursor::Memtable(cursor));
            }
        }
        let tables = sources.version().cursors(sequence, &bounds, direction);
        cursors.extend(tables.map(|table| Cursor::Tables(table.cached_only(is_cached_only))));
        let store = sources.version().store();
        let tree = store.and_then(|store| store.tree_cursor(&bounds, direction));
        cursors.extend(tree.map(Cursor::Tree));
        Self {
            has_ranges: cursors.iter().any(Cursor::has_ranges),
            merge: KeyMerge::new(cursors, bounds, direction),
            found: Found::default(),
            is_direct: false,
            time: view.time,
            direction,
            steps: 0,
            deleted_max: usize::MAX,
            deleted: 0,
            passed: PassedKeys::new(view, direction),
            keys: KeyBuffer::default(),
            refusal: sources.check_exists().err().map(Box::new),
            origin: view.origin.clone(),
        }
    }

    /// Makes the iterator yield [`StorageError::ManyDeleted`] after `count` (at least 1)
    /// consecutive deleted keys; the next call resumes. Otherwise one call may have to read them
    /// all.
    #[must_use]
    pub fn pausing_after_deleted(mut self, count: usize) -> Self {
        self.deleted_max = count.max(1);
        self
    }

    /// For a caller that needs only the first `head_bytes` of each value. A value is cut to that
    /// length where this saves reading it; see
    /// [`Database::index_value_heads`](crate::Database::index_value_heads). Others stay complete.
    #[must_use]
    pub fn needing_only_heads(mut self, head_bytes: u8) -> Self {
        self.cut_values(head_bytes);
        self
    }

    /// Like [`next`](Iterator::next), but lends key and value until the next call, which costs
    /// less. The two calls can be mixed.
    #[inline]
    pub fn next_borrowed(&mut self) -> Option<Result<Lent<'_>, StorageError>> {
        match self.advance() {
            Ok(has_entry) => has_entry.then(|| Ok(self.entry())),
            Err(error) => Some(Err(*error)),
        }
    }

    /// Gives `visit` all entries that are left, up to the first error.
    #[inline]
    pub(crate) fn visit_rest(
        &mut self,
        visit: &mut impl FnMut(&[u8], &[u8]),
    ) -> Result<(), StorageError> {
        while self.advance_merged().map_err(|error| *error)? {
            let (key, value) = self.entry();
            visit(key, value);
            if !self.has_ranges
                && matches!(self.merge.sources()[self.found.place], Cursor::Tree(_))
                && let Some((Cursor::Tree(tree), limit)) = self.merge.run()
            {
                tree.visit_plain(limit, visit);
            }
        }
        Ok(())
    }

    /// Allows the scan to yield an empty value where that saves reading the real one.
    pub(crate) fn omit_values(&mut self) {
        self.cut_values(0);
    }

    fn cut_values(&mut self, head_bytes: u8) {
        for source in self.merge.sources_mut() {
            source.cut_values(head_bytes);
        }
    }

    /// The entry that `advance` has found.
    #[inline]
    pub(crate) fn entry(&self) -> Lent<'_> {
        let (key, stored) = self.merge.sources()[self.found.place].entry();
        (key, &stored[self.found.value_start..])
    }

    /// The entry that `advance` has found, to keep.
    #[inline]
    pub(crate) fn owned_entry(&mut self) -> (Bytes, Bytes) {
        let (key, mut value) = self.merge.sources()[self.found.place].owned_entry(&mut self.keys);
        if self.found.value_start > 0 {
            value.advance(self.found.value_start);
        }
        (key, value)
    }

    /// Moves to the next key that has a value; false if there is none. The error is boxed, so that
    /// the result is small.
    #[inline]
    pub(crate) fn advance(&mut self) -> Result<bool, Box<StorageError>> {
        if self.is_direct
            && let (source, bounds) = self.merge.source_with_bounds(self.found.place)
            && source.advance_to_plain(bounds)
        {
            return Ok(true);
        }
        self.advance_merged()
    }

    fn advance_merged(&mut self) -> Result<bool, Box<StorageError>> {
        self.is_direct = false;
        loop {
            let place = match self.merge.advance() {
                Ok(Some(place)) => place,
                Ok(None) => return self.end(),
                Err(error) => return Err(Box::new(self.fail(error))),
            };
            let deleted_by = if self.has_ranges {
                self.covering_tombstone(place)
            } else {
                None
            };
            let source = &self.merge.sources()[place];
            let value_start = match deleted_by {
                None => value_start(source.kind(), || source.value_slice(), self.time),
                Some(_) => None,
            };
            if let Some(value_start) = value_start {
                (self.deleted, self.steps) = (0, 0);
                self.passed.end();
                self.found = Found { place, value_start };
                self.is_direct =
                    self.merge.has_one_source() && value_start == 0 && !self.has_ranges;
                return Ok(true);
            }
            self.pass(place, deleted_by)?;
        }
    }

    /// The place of a source that is newer than the one at `place`, and deletes a range with its key.
    fn covering_tombstone(&mut self, place: usize) -> Option<usize> {
        let (newer, source) = self.merge.split_at(place);
        let mut newer = newer.iter_mut();
        newer.position(|newer| newer.covering_tombstone(source.key()).is_some())
    }

    /// Skips the deleted key at `place`, which a range of the source at `deleted_by` may cover. Also
    /// skips the rest of a long range, and of a run that is cached.
    #[inline(never)]
    fn pass(&mut self, place: usize, deleted_by: Option<usize>) -> Result<(), Box<StorageError>> {
        let (newer, source) = self.merge.split_at(place);
        let run = self.passed.pass(source.key());
        self.steps = deleted_by.map_or(0, |_| self.steps + 1);
        let range = deleted_by
            .filter(|_| self.steps > STEPS_BEFORE_SEEK)
            .and_then(|by| {
                let range = newer[by].covering_tombstone(source.key())?;
                Some((by + 1, range.clone()))
            });
        for (first, range) in range.into_iter().chain(run.map(|run| (0, run))) {
            if let Err(error) = self.merge.skip(first, &range) {
                return Err(Box::new(self.fail(error)));
            }
        }
        self.deleted += 1;
        if self.deleted >= self.deleted_max {
            self.deleted = 0;
            let through = self.passed.last();
            return Err(Box::new(StorageError::ManyDeleted { through }));
        }
        Ok(())
    }

    /// Makes `error` the only item.
    fn refuse(&mut self, error: StorageError) {
        self.merge.close();
        self.refusal = Some(Box::new(error));
    }

    /// Ends the scan after its last key.
    #[inline(never)]
    fn end(&mut self) -> Result<bool, Box<StorageError>> {
        self.passed.end();
        self.merge.close();
        self.refusal.take().map_or(Ok(false), Err)
    }

    /// Ends the scan after a failed read.
    #[cold]
    fn fail(&mut self, error: StorageError) -> StorageError {
        self.merge.close();
        explain(self.origin.as_deref(), error)
    }
}

/// Where the value starts in its `stored` form, unless it is deleted or has expired by `time`.
#[inline]
pub(super) fn value_start<'a>(
    kind: Kind,
    stored: impl FnOnce() -> &'a [u8],
    time: WallMillis,
) -> Option<usize> {
    match kind {
        Kind::Put => Some(0),
        Kind::PutUntil if !has_expired(stored(), time) => Some(TIME_BYTES),
        Kind::PutUntil | Kind::Delete => None,
    }
}

impl Iterator for RangeIterator {
    type Item = Result<(Bytes, Bytes), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.advance() {
            Ok(has_entry) => has_entry.then(|| Ok(self.owned_entry())),
            Err(error) => Some(Err(*error)),
        }
    }
}

impl FusedIterator for RangeIterator {}

impl fmt::Debug for RangeIterator {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("RangeIterator")
            .field("direction", &self.direction)
            .finish_non_exhaustive()
    }
}
