//! Merges the sources of a view into one ordered scan.
//!
//! Each source yields its newest visible version of each key, and the newest source wins. A range
//! tombstone hides keys in all older sources, which seek past the range after a few such keys. All
//! sources seek past a run of deleted keys that an earlier scan has recorded.

use std::fmt;
use std::iter::FusedIterator;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::WallMillis;

use super::ReadView;
use super::outdated::{ViewOrigin, explain};
use super::passed_keys::PassedKeys;
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::base::kind::KeyspaceKind;
use crate::entries::batch::Change;
use crate::entries::key_merge::{KeyMerge, KeySource};
use crate::entries::memtable::{Memtable, MemtableCursor};
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::stores::{StoreCursor, StoreKind};
use crate::tables::version::VersionCursor;

/// Keys of a deleted range to step over before seeking past it, which costs a search per source.
const STEPS_BEFORE_SEEK: usize = 8;

/// An owned scan over a [`ReadView`](super::ReadView), which it keeps alive. Yields key and value.
/// It is fused, and ends after any error except [`StorageError::ManyDeleted`].
pub struct RangeIterator {
    input: Input,
    sequence: SequenceNumber,
    time: WallMillis,
    direction: Direction,
    /// Whether a source has deleted a range.
    has_ranges: bool,
    /// Keys of a deleted range that were passed over one after the other.
    steps: usize,
    /// The limit on consecutive deleted keys per call, and the current count.
    deleted_max: usize,
    deleted: usize,
    passed: PassedKeys,
    /// Whether the scan has yet to report that its keyspace was dropped.
    is_dropped: bool,
    origin: Option<Arc<ViewOrigin>>,
}

/// Where the changes come from.
enum Input {
    Merge(KeyMerge<Cursor>),
    /// A tree without unflushed writes, which needs no merge.
    Tree(Box<dyn StoreCursor>),
    /// A keyspace without order.
    Refused(KeyspaceKind),
    /// A scan that may not read the disk, of a store, whose cursors cannot promise that.
    NeedsDisk,
    Ended,
}

/// A scan of one source. Memory cannot fail, so errors are those of a table.
enum Cursor {
    Memtable(MemtableCursor),
    Tables(VersionCursor),
    Tree(Box<dyn StoreCursor>),
}

impl Cursor {
    /// This source's range tombstone that covers `key` at `sequence`.
    fn covering_tombstone(&self, key: &[u8], sequence: SequenceNumber) -> Option<(Bytes, Bytes)> {
        match self {
            Self::Memtable(cursor) => cursor.covering_tombstone(key, sequence),
            Self::Tables(cursor) => cursor.covering_tombstone(key).cloned(),
            Self::Tree(_) => None,
        }
    }
}

impl KeySource for Cursor {
    type Item = Change;
    type Error = StorageError;

    fn next(&mut self) -> Result<Option<(Bytes, Change)>, StorageError> {
        match self {
            Self::Memtable(cursor) => Ok(cursor.next().map(|stop| (stop.key, stop.change))),
            Self::Tables(cursor) => Ok(cursor.next()?),
            Self::Tree(cursor) => Ok(cursor.next()?),
        }
    }

    fn skip_to(&mut self, bound: Bound<Bytes>) {
        match self {
            Self::Memtable(cursor) => cursor.skip_to(bound),
            Self::Tables(cursor) => cursor.skip_to(bound),
            Self::Tree(cursor) => cursor.skip_to(bound),
        }
    }
}

impl RangeIterator {
    pub(super) fn new(
        view: &ReadView,
        bounds: &(Bound<Bytes>, Bound<Bytes>),
        direction: Direction,
        is_cached_only: bool,
    ) -> Self {
        let mut iterator = Self::of_ordered_sources(view, bounds, direction, is_cached_only);
        if is_cached_only && view.sources.version().store().is_some() {
            iterator.input = Input::NeedsDisk;
        }
        if let kind @ KeyspaceKind::Hash = view.sources.version().options().kind() {
            iterator.input = Input::Refused(kind);
        }
        iterator
    }

    /// Scans all sources except a hash store.
    pub(super) fn of_ordered_sources(
        view: &ReadView,
        bounds: &(Bound<Bytes>, Bound<Bytes>),
        direction: Direction,
        is_cached_only: bool,
    ) -> Self {
        let (sources, sequence) = (&view.sources, view.sequence);
        let memtable = |memtable: &Arc<Memtable>| {
            let memtable = Arc::clone(memtable);
            MemtableCursor::new(memtable, sequence, bounds.clone(), direction)
        };
        let written = sources.memtables().filter(|memtable| !memtable.is_empty());
        let memtables = written.map(memtable).map(Cursor::Memtable);
        let tables = sources.version().cursors(sequence, bounds, direction);
        let tables = tables
            .into_iter()
            .map(|table| Cursor::Tables(table.cached_only(is_cached_only)));
        let mut cursors: Vec<_> = memtables.chain(tables).collect();
        let store = sources.version().store();
        let tree = store.filter(|store| store.meta().kind == StoreKind::Tree);
        let input = match tree.map(|tree| tree.cursor(bounds.clone(), direction)) {
            Some(tree) if cursors.is_empty() => Input::Tree(tree),
            tree => {
                cursors.extend(tree.map(Cursor::Tree));
                Input::Merge(KeyMerge::new(cursors, direction))
            }
        };
        // Without its store, a scan of a hash keyspace cannot tell that a run has no live key.
        let own_runs =
            (sources.version().options().kind() == KeyspaceKind::Hash).then(Arc::default);
        let runs = own_runs.as_ref().unwrap_or(sources.deleted_runs());
        let mut ranged = sources.memtables();
        Self {
            input,
            sequence,
            time: view.time,
            direction,
            has_ranges: sources.version().has_ranges()
                || ranged.any(|memtable| !memtable.ranges().is_empty()),
            steps: 0,
            deleted_max: usize::MAX,
            deleted: 0,
            passed: PassedKeys::new(runs, sequence, view.time, direction),
            is_dropped: sources.is_dropped(),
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

    /// The next key with its newest change, including tombstones.
    fn next_change(&mut self) -> Result<Option<(Bytes, Change)>, StorageError> {
        let merge = match &mut self.input {
            Input::Merge(merge) => merge,
            Input::Tree(cursor) => return Ok(cursor.next()?),
            Input::Refused(kind) => {
                let (kind, operation) = (*kind, "ordered scans");
                return Err(StorageError::Unsupported { kind, operation });
            }
            Input::NeedsDisk => {
                return Err(StorageError::Io(Arc::new(
                    std::io::ErrorKind::WouldBlock.into(),
                )));
            }
            Input::Ended => return Ok(None),
        };
        let Some(newest) = merge.next()? else {
            return Ok(None);
        };
        let (key, change) = (newest.key, newest.item);
        if !self.has_ranges {
            return Ok(Some((key, change)));
        }
        let mut newer = merge.sources()[..newest.place].iter().enumerate();
        let deleting = newer.find_map(|(newer, source)| {
            let range = source.covering_tombstone(&key, self.sequence)?;
            Some((newer, range))
        });
        let Some((by, range)) = deleting else {
            self.steps = 0;
            return Ok(Some((key, change)));
        };
        self.steps += 1;
        if self.steps > STEPS_BEFORE_SEEK {
            merge.skip(by + 1, &range)?;
        }
        Ok(Some((key, Change::Delete)))
    }

    /// Ends the scan after a failed read.
    fn fail(&mut self, error: StorageError) -> StorageError {
        self.input = Input::Ended;
        explain(self.origin.as_deref(), error)
    }

    /// Skips a deleted key, and the rest of its run if that is cached.
    fn pass(&mut self, key: Bytes) -> Result<(), StorageError> {
        match (self.passed.pass(key), &mut self.input) {
            (Some(run), Input::Merge(merge)) => merge.skip(0, &run),
            _ => Ok(()),
        }
    }
}

impl Iterator for RangeIterator {
    type Item = Result<(Bytes, Bytes), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        if let Input::Ended = self.input {
            return None;
        }
        loop {
            match self.next_change() {
                Ok(Some((key, change))) => {
                    if let Some(value) = change.into_value(self.time) {
                        self.deleted = 0;
                        self.passed.end();
                        return Some(Ok((key, value)));
                    }
                    self.deleted += 1;
                    if let Err(error) = self.pass(key.clone()) {
                        return Some(Err(self.fail(error)));
                    }
                    if self.deleted >= self.deleted_max {
                        self.deleted = 0;
                        return Some(Err(StorageError::ManyDeleted { through: key }));
                    }
                }
                Ok(None) => {
                    self.passed.end();
                    self.input = Input::Ended;
                    let is_dropped = std::mem::take(&mut self.is_dropped);
                    return is_dropped.then_some(Err(StorageError::KeyspaceDropped));
                }
                Err(error) => return Some(Err(self.fail(error))),
            }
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
