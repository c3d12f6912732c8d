//! Scans over a version: one cursor per table of level 0 and one per deeper level.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::{LEVELS, Version};
use crate::base::direction::Direction;
use crate::entries::key_range::{Bounds, is_after_start, is_before_end};
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::sstable::{SstableCursor, SstableError};
use crate::tables::table::Table;

/// A scan over more tables of one level does not check at its start which of them delete a range.
const CHECKED_TABLES_MAX: usize = 4;

/// An owned scan over disjoint tables that stops at the newest visible version of each key. Every
/// call gets the bounds of the scan.
pub(crate) struct VersionCursor {
    version: Arc<Version>,
    level: usize,
    /// The tables of the level that are still to be opened; the scan takes them from one end.
    left: Range<usize>,
    /// The first of them, which is the only one in level 0.
    first: usize,
    sequence: SequenceNumber,
    direction: Direction,
    /// Whether the tables may delete a range within the bounds.
    has_ranges: bool,
    open: Option<SstableCursor>,
    is_cached_only: bool,
    head_bytes: Option<u8>,
}

impl Version {
    /// Cursors over everything within `bounds` as seen at `sequence`, newest source first. Opens
    /// and reads nothing yet.
    pub(crate) fn cursors(
        self: &Arc<Self>,
        sequence: SequenceNumber,
        bounds: &Bounds,
        direction: Direction,
    ) -> impl Iterator<Item = VersionCursor> {
        let cursor = move |level, left: Range<usize>| VersionCursor {
            has_ranges: self.has_ranges() && may_cover(&self.level(level)[left.clone()], bounds),
            version: Arc::clone(self),
            level,
            first: left.start,
            left,
            sequence,
            direction,
            open: None,
            is_cached_only: false,
            head_bytes: None,
        };
        let newest = self.level(0).iter().enumerate();
        let newest = newest
            .filter(|(_, table)| is_after_start(&table.meta().largest, &bounds.0))
            .filter(|(_, table)| is_before_end(&table.meta().smallest, &bounds.1))
            .map(move |(place, _)| cursor(0, place..place + 1));
        let deeper = (1..LEVELS)
            .map(|level| (level, within(self.level(level), bounds)))
            .filter(|(_, left)| !left.is_empty())
            .map(move |(level, left)| cursor(level, left));
        newest.chain(deeper)
    }
}

impl VersionCursor {
    /// Chooses whether it fails with `WouldBlock` instead of reading the disk.
    pub(crate) fn cached_only(mut self, is_cached_only: bool) -> Self {
        self.is_cached_only = is_cached_only;
        self
    }

    /// See [`SstableCursor::cut_values`].
    pub(crate) fn cut_values(&mut self, head_bytes: u8) {
        self.head_bytes = Some(head_bytes);
        if let Some(cursor) = &mut self.open {
            cursor.cut_values(head_bytes);
        }
    }

    /// Whether it may hide keys of older sources.
    pub(crate) fn has_ranges(&self) -> bool {
        self.has_ranges
    }

    /// The range tombstone of these tables that covers `key`.
    pub(crate) fn covering_tombstone(&self, key: &[u8]) -> Option<&(Bytes, Bytes)> {
        if !self.has_ranges {
            return None;
        }
        let tables = self.version.level(self.level);
        let table = match self.level {
            0 => &tables[self.first],
            _ => tables.get(tables.partition_point(|table| *table.meta().largest < *key))?,
        };
        table.deleted().covering(key)
    }

    /// Goes before the first key within `bounds`, a part of the scan that is still ahead.
    pub(crate) fn restart(&mut self, bounds: &Bounds) {
        self.open = None;
        self.left = match self.level {
            0 => self.first..self.first + 1,
            _ => within(self.version.level(self.level), bounds),
        };
    }

    /// Moves to the next key, as [`SstableCursor::advance`] does.
    #[inline]
    pub(crate) fn advance(&mut self, bounds: &Bounds) -> Result<bool, SstableError> {
        loop {
            if let Some(cursor) = &mut self.open
                && cursor.advance(bounds)?
            {
                return Ok(true);
            }
            if !self.open_next() {
                return Ok(false);
            }
        }
    }

    /// See [`SstableCursor::advance_to_plain`].
    #[inline]
    pub(crate) fn advance_to_plain(&mut self, bounds: &Bounds) -> bool {
        (self.open.as_mut()).is_some_and(|cursor| cursor.advance_to_plain(bounds))
    }

    /// The cursor that is at the current key, after a successful `advance`.
    #[inline]
    pub(crate) fn current(&self) -> &SstableCursor {
        self.open.as_ref().expect("the cursor is at a key")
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
        let cursor = SstableCursor::new(Arc::clone(table.reader()), self.sequence, self.direction);
        self.open = Some(cursor.cached_only(self.is_cached_only));
        if let Some(head_bytes) = self.head_bytes {
            self.cut_values(head_bytes);
        }
        true
    }
}

/// Whether `tables` may delete a range within `bounds`.
fn may_cover(tables: &[Arc<Table>], bounds: &Bounds) -> bool {
    let covers = |table: &Arc<Table>| table.deleted().may_cover(bounds);
    tables.len() > CHECKED_TABLES_MAX || tables.iter().any(covers)
}

/// The tables of a deeper level that may hold a key within `bounds`.
fn within(tables: &[Arc<Table>], bounds: &Bounds) -> Range<usize> {
    let start = tables.partition_point(|table| !is_after_start(&table.meta().largest, &bounds.0));
    let end = tables.partition_point(|table| is_before_end(&table.meta().smallest, &bounds.1));
    start..end.max(start)
}
