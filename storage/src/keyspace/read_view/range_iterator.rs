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
use crate::tables::stores::StoreKind;

/// Keys of a deleted range to step over before seeking past it, which costs a search per source.
const STEPS_BEFORE_SEEK: usize = 8;

/// A key and its value, until the next step of the scan.
type Lent<'a> = (&'a [u8], &'a [u8]);

/// An owned scan over a [`ReadView`](super::ReadView), which it keeps alive. Yields key and value.
/// It is fused, and ends after any error except [`StorageError::ManyDeleted`].
///
/// Keys and values share their memory with a few KiB of others, so copy those that you keep for long.
pub struct RangeIterator {
    /// Has no sources once the scan has ended.
    merge: KeyMerge<Cursor>,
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
#[derive(Clone, Copy)]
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
        if let Some(tree) = store.filter(|store| store.meta().kind == StoreKind::Tree) {
            cursors.push(Cursor::tree(
                tree.cursor(bounds.clone(), direction),
                direction,
            ));
        }
        // Without its store, a scan of a hash keyspace cannot tell that a run has no live key.
        let own_runs =
            (sources.version().options().kind() == KeyspaceKind::Hash).then(Arc::default);
        let runs = own_runs.as_ref().unwrap_or(sources.deleted_runs());
        Self {
            has_ranges: cursors.iter().any(Cursor::has_ranges),
            merge: KeyMerge::new(cursors, bounds, direction),
            time: view.time,
            direction,
            steps: 0,
            deleted_max: usize::MAX,
            deleted: 0,
            passed: PassedKeys::new(runs, sequence, view.time, direction),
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

    /// Like [`next`](Iterator::next), but lends key and value until the next call, which costs
    /// less. The two calls can be mixed.
    pub fn next_borrowed(&mut self) -> Option<Result<Lent<'_>, StorageError>> {
        let found = match self.advance() {
            Ok(found) => found?,
            Err(error) => return Some(Err(*error)),
        };
        let source = &self.merge.sources()[found.place];
        Some(Ok((
            source.key(),
            &source.value_slice()[found.value_start..],
        )))
    }

    /// Moves to the next key that has a value. The error is boxed, so that the result is small.
    fn advance(&mut self) -> Result<Option<Found>, Box<StorageError>> {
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
            let value_start = match source.kind() {
                _ if deleted_by.is_some() => None,
                Kind::Put => Some(0),
                Kind::PutUntil if !has_expired(source.value_slice(), self.time) => Some(TIME_BYTES),
                Kind::PutUntil | Kind::Delete => None,
            };
            if let Some(value_start) = value_start {
                (self.deleted, self.steps) = (0, 0);
                self.passed.end();
                return Ok(Some(Found { place, value_start }));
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
    fn end(&mut self) -> Result<Option<Found>, Box<StorageError>> {
        self.passed.end();
        self.merge.close();
        self.refusal.take().map_or(Ok(None), Err)
    }

    /// Ends the scan after a failed read.
    #[cold]
    fn fail(&mut self, error: StorageError) -> StorageError {
        self.merge.close();
        explain(self.origin.as_deref(), error)
    }
}

impl Iterator for RangeIterator {
    type Item = Result<(Bytes, Bytes), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        let found = match self.advance() {
            Ok(found) => found?,
            Err(error) => return Some(Err(*error)),
        };
        let (key, mut value) = self.merge.sources()[found.place].owned_entry(&mut self.keys);
        if found.value_start > 0 {
            value.advance(found.value_start);
        }
        Some(Ok((key, value)))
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
