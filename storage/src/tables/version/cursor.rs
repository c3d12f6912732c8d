//! Scans over a version: one cursor per table of level 0 and one per deeper level.

use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;

use super::{LEVELS, Version};
use crate::base::direction::Direction;
use crate::entries::batch::Change;
use crate::entries::key_range::{Bounds, is_after_start, is_before_end};
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::sstable::{SstableCursor, SstableError};
use crate::tables::table::Table;

/// An owned scan over disjoint tables that yields the newest visible version of each key.
pub(crate) struct VersionCursor {
    version: Arc<Version>,
    level: usize,
    /// The tables of the level that are still to be opened; the scan takes them from one end.
    left: Range<usize>,
    /// The first of them, which is the only one in level 0.
    first: usize,
    sequence: SequenceNumber,
    bounds: Bounds,
    direction: Direction,
    open: Option<SstableCursor>,
    is_cached_only: bool,
}

impl Version {
    /// Cursors over everything within `bounds` as seen at `sequence`, newest source first. Opens
    /// and reads nothing yet.
    pub(crate) fn cursors(
        self: &Arc<Self>,
        sequence: SequenceNumber,
        bounds: &Bounds,
        direction: Direction,
    ) -> Vec<VersionCursor> {
        let cursor = |level, left: Range<usize>| VersionCursor {
            version: Arc::clone(self),
            level,
            first: left.start,
            left,
            sequence,
            bounds: bounds.clone(),
            direction,
            open: None,
            is_cached_only: false,
        };
        let newest = self.level(0).iter().enumerate();
        let newest = newest
            .filter(|(_, table)| is_after_start(&table.meta().largest, &bounds.0))
            .filter(|(_, table)| is_before_end(&table.meta().smallest, &bounds.1))
            .map(|(place, _)| cursor(0, place..place + 1));
        let deeper = (1..LEVELS)
            .map(|level| (level, within(self.level(level), bounds)))
            .filter(|(_, left)| !left.is_empty())
            .map(|(level, left)| cursor(level, left));
        newest.chain(deeper).collect()
    }
}

impl VersionCursor {
    /// Chooses whether it fails with `WouldBlock` instead of reading the disk.
    pub(crate) fn cached_only(mut self, is_cached_only: bool) -> Self {
        self.is_cached_only = is_cached_only;
        self
    }

    /// The range tombstone of these tables that covers `key`.
    pub(crate) fn covering_tombstone(&self, key: &[u8]) -> Option<&(Bytes, Bytes)> {
        let tables = self.version.level(self.level);
        let table = match self.level {
            0 => &tables[self.first],
            _ => tables.get(tables.partition_point(|table| *table.meta().largest < *key))?,
        };
        table.deleted().covering(key)
    }

    /// Skips ahead to `bound`, which the scan must not have passed yet.
    pub(crate) fn skip_to(&mut self, bound: Bound<Bytes>) {
        match self.direction {
            Direction::Forward => self.bounds.0 = bound,
            Direction::Reverse => self.bounds.1 = bound,
        }
        self.open = None;
        self.left = match self.level {
            0 => self.first..self.first + 1,
            _ => within(self.version.level(self.level), &self.bounds),
        };
    }

    /// Returns the next item. Tombstones are included, as they hide keys in older sources. May read
    /// the disk. An error ends the scan and every later call repeats it.
    pub(crate) fn next(&mut self) -> Result<Option<(Bytes, Change)>, SstableError> {
        loop {
            if let Some(cursor) = &mut self.open
                && let Some(stop) = cursor.next()?
            {
                return Ok(Some(stop));
            }
            if !self.open_next() {
                return Ok(None);
            }
        }
    }

    /// Opens the next table. Returns false if there is none.
    fn open_next(&mut self) -> bool {
        let next = match self.direction {
            Direction::Forward => self.left.next(),
            Direction::Reverse => self.left.next_back(),
        };
        let Some(place) = next else {
            return false;
        };
        let table = &self.version.level(self.level)[place];
        let cursor = SstableCursor::new(
            Arc::clone(table.reader()),
            self.sequence,
            self.bounds.clone(),
            self.direction,
        );
        self.open = Some(cursor.cached_only(self.is_cached_only));
        true
    }
}

/// The tables of a deeper level that may hold a key within `bounds`.
fn within(tables: &[Arc<Table>], bounds: &Bounds) -> Range<usize> {
    let start = tables.partition_point(|table| !is_after_start(&table.meta().largest, &bounds.0));
    let end = tables.partition_point(|table| is_before_end(&table.meta().smallest, &bounds.1));
    start..end.max(start)
}
