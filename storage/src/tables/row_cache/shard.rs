//! One shard of the row cache: rows packed into segments, a hash table, and CLOCK eviction.
//!
//! New rows are appended to the open segment. When that is full, the shard opens another:
//! 1. one with many removed rows, after moving the others together; or else
//! 2. a new one; or else, at the size limit,
//! 3. the next in turn, after evicting the rows that were not read since its last turn.
//!
//! None of this depends on the hashes of the keys.

use std::sync::Arc;

use bytes::BytesMut;
use kelp_mapped::prefetch;

use super::row::{ALIGNMENT, Row, RowKey, RowState};
use super::slabs::Slabs;
use super::table::{POSITION_BITS, Table};
use crate::base::codec::short;

/// Longer rows stay in the block cache, which serves them without a copy.
const ROW_BYTES_MAX: usize = 2 << 10;

/// A full shard admits one of this many offers. A hot key is offered again soon, while uniform
/// reads of much data do not pay for an eviction each.
const OFFERS_PER_ADMISSION: u32 = 8;

/// The table may take 1/N of the shard, which is an entry for each 93 bytes.
const TABLE_DIVISOR: usize = 16;

/// A segment is evicted at once, so it is about 1/N of the shard, within the limits below.
const SEGMENT_DIVISOR: usize = 32;

/// Holds the longest row.
const SEGMENT_BYTES_MIN: usize = 4 << 10;

/// An eviction in such a segment takes a few microseconds.
const SEGMENT_BYTES_MAX: usize = 32 << 10;

/// As many as positions can name.
const SEGMENT_COUNT_MAX: usize = (ALIGNMENT << POSITION_BITS) / SEGMENT_BYTES_MAX;

/// A segment is reused when removed rows take 1/N of it.
const REMOVED_DIVISOR: usize = 8;

/// Invariants:
/// - The table has one entry for each row that is not removed, and no two of these have one key.
/// - No segment is longer than `segment_bytes`, so none is allocated again.
pub(super) struct Shard {
    table: Table,
    segments: Vec<BytesMut>,
    /// The length of the removed rows in each segment.
    removed_bytes: Vec<usize>,
    /// The segment that takes new rows.
    open: usize,
    next_evicted: usize,
    slabs: Arc<Slabs>,
    bytes_max: usize,
    table_bytes_max: usize,
    segment_bytes: usize,
    segment_count_max: usize,
    peak_bytes: usize,
    /// Whether the open segment has its space from an eviction.
    is_full: bool,
    offer_count: u32,
    pub(super) hit_count: u64,
}

impl Shard {
    pub(super) fn new(bytes_max: usize, slabs: Arc<Slabs>) -> Self {
        let table_bytes_max = (bytes_max / TABLE_DIVISOR + 1).next_multiple_of(Table::BUCKET_BYTES);
        let row_bytes = bytes_max.saturating_sub(table_bytes_max);
        let segment_bytes = (row_bytes / SEGMENT_DIVISOR)
            .clamp(SEGMENT_BYTES_MIN, SEGMENT_BYTES_MAX)
            .min(row_bytes);
        Self {
            table: Table::default(),
            segments: Vec::new(),
            removed_bytes: Vec::new(),
            open: 0,
            next_evicted: 0,
            slabs,
            bytes_max,
            table_bytes_max,
            segment_bytes,
            segment_count_max: (row_bytes / segment_bytes.max(1)).min(SEGMENT_COUNT_MAX),
            peak_bytes: 0,
            is_full: false,
            offer_count: 0,
            hit_count: 0,
        }
    }

    /// The value of `key`, if `is_usable` accepts the row's sequence number, which it may raise.
    #[inline]
    pub(super) fn get(
        &mut self,
        key: RowKey<'_>,
        is_usable: impl FnOnce(&mut u64) -> bool,
    ) -> Option<&[u8]> {
        let position = self.find(key)?;
        let mut row = row_at(&mut self.segments, position);
        let mut since = row.since();
        let is_usable = is_usable(&mut since);
        // Writes only what changes: a clean cache line is cheaper to evict and to share.
        if since != row.since() {
            row.set_since(since);
        }
        if !is_usable {
            return None;
        }
        if !row.is(RowState::Read) {
            row.mark(RowState::Read);
        }
        self.hit_count += 1;
        Some(row.into_value())
    }

    /// Begins to load the part of the table that `prefetch_row` needs.
    #[inline]
    pub(super) fn prefetch_entry(&self, id: u64) {
        self.table.prefetch(id);
    }

    /// Begins to load the row with this id into the CPU cache. That does not count as a read.
    #[inline]
    pub(super) fn prefetch_row(&self, id: u64) {
        if let Some(position) = self.table.find(id, |_| true) {
            let (segment, offset) = split(position);
            prefetch_start(&self.segments[segment][offset..]);
        }
    }

    /// Adds a row if the admission policy allows it.
    #[inline]
    pub(super) fn offer(&mut self, key: RowKey<'_>, since: u64, value: &[u8]) {
        self.offer_count = self.offer_count.wrapping_add(1);
        let is_admitted = !self.is_full || self.offer_count.is_multiple_of(OFFERS_PER_ADMISSION);
        if is_admitted && !self.update(key, since, Some(value)) {
            self.add(key, since, value);
        }
    }

    /// Adds a row that no lookup has asked for, of a key that has none. It leaves a quarter of the
    /// shard to the others.
    pub(super) fn offer_unread(&mut self, key: RowKey<'_>, since: u64, value: &[u8]) {
        let bytes = self.bytes() + key.bytes.len() + value.len();
        let has_entry = !self.table.is_full() || self.table.bytes() < self.table_bytes_max;
        if bytes <= self.bytes_max / 4 * 3 && has_entry && !self.is_full {
            self.add(key, since, value);
        }
    }

    /// Replaces the value of an existing row; `None` removes it. Returns whether there was one.
    pub(super) fn update(&mut self, key: RowKey<'_>, since: u64, value: Option<&[u8]>) -> bool {
        let Some(position) = self.find(key) else {
            return false;
        };
        let mut row = row_at(&mut self.segments, position);
        row.set_since(since);
        match (row.into_value(), value) {
            (old, Some(new)) if old.len() == new.len() => old.copy_from_slice(new),
            (_, Some(new)) => {
                self.remove(position);
                self.add(key, since, new);
            }
            (_, None) => self.remove(position),
        }
        true
    }

    /// By how much it is larger than at any earlier call.
    #[inline]
    pub(super) fn take_growth(&mut self) -> usize {
        let growth = self.bytes().saturating_sub(self.peak_bytes);
        self.peak_bytes += growth;
        growth
    }

    /// Its memory, without the end of the newest segment.
    #[inline]
    fn bytes(&self) -> usize {
        let segments = self.segments.split_last();
        let rows = segments.map(|(newest, older)| older.len() * self.segment_bytes + newest.len());
        self.table.bytes() + rows.unwrap_or(0)
    }

    #[inline]
    fn find(&mut self, key: RowKey<'_>) -> Option<u32> {
        self.table.find(key.id, |position| {
            let row = row_at(&mut self.segments, position);
            prefetch_start(row.0);
            row.has(key)
        })
    }

    fn remove(&mut self, position: u32) {
        let mut row = row_at(&mut self.segments, position);
        row.mark(RowState::Removed);
        self.table.remove(row.id(), position);
        self.removed_bytes[split(position).0] += row.bytes();
    }

    /// Adds the row of a key that has none, unless it is too long.
    fn add(&mut self, key: RowKey<'_>, since: u64, value: &[u8]) {
        let data_bytes = key.bytes.len() + value.len();
        let bytes = Row::bytes_for(data_bytes);
        if data_bytes > ROW_BYTES_MAX || bytes > self.segment_bytes {
            return;
        }
        while self.table.is_full() {
            if self.table.bytes() < self.table_bytes_max {
                self.grow_table();
            } else {
                self.evict();
            }
        }
        while self.segments.is_empty() || self.free_bytes(self.open) < bytes {
            self.open_segment();
        }
        let segment = &mut self.segments[self.open];
        self.table.insert(key.id, join(self.open, segment.len()));
        Row::append(segment, key, since, value);
    }

    fn free_bytes(&self, segment: usize) -> usize {
        self.segment_bytes - self.segments[segment].len()
    }

    fn open_segment(&mut self) {
        let removed = self.removed_bytes.iter().copied().zip(0..).max();
        if let Some((bytes, segment)) = removed
            && bytes > self.segment_bytes / REMOVED_DIVISOR
        {
            self.is_full = false;
            self.pack(segment, |_| true);
        } else if self.segments.len() < self.segment_count_max {
            self.is_full = false;
            self.open = self.segments.len();
            self.segments.push(self.slabs.take(self.segment_bytes));
            self.removed_bytes.push(0);
        } else {
            self.evict();
        }
    }

    fn evict(&mut self) {
        let segment = self.next_evicted;
        self.next_evicted = (segment + 1) % self.segments.len();
        self.is_full = true;
        self.pack(segment, |row| {
            let was_read = row.is(RowState::Read);
            row.mark(RowState::Unread);
            was_read
        });
    }

    /// Opens a segment, after moving the rows that it `keeps` to its start.
    fn pack(&mut self, number: usize, keeps: impl Fn(&mut Row<'_>) -> bool) {
        let segment = &mut self.segments[number];
        let (mut offset, mut end) = (0, 0);
        while offset < segment.len() {
            let mut row = Row(&mut segment[offset..]);
            let (id, bytes, position) = (row.id(), row.bytes(), join(number, offset));
            offset += bytes;
            if row.is(RowState::Removed) {
                continue;
            }
            if !keeps(&mut row) {
                self.table.remove(id, position);
                continue;
            }
            if end + bytes < offset {
                self.table.replace(id, position, join(number, end));
                segment.copy_within(offset - bytes..offset, end);
            }
            end += bytes;
        }
        segment.truncate(end);
        (self.open, self.removed_bytes[number]) = (number, 0);
    }

    fn grow_table(&mut self) {
        let bytes = (self.table.bytes() * 2).clamp(Table::BUCKET_BYTES, self.table_bytes_max);
        self.table = Table::new(bytes);
        for (number, segment) in self.segments.iter_mut().enumerate() {
            let mut offset = 0;
            while offset < segment.len() {
                let row = Row(&mut segment[offset..]);
                if !row.is(RowState::Removed) {
                    self.table.insert(row.id(), join(number, offset));
                }
                offset += row.bytes();
            }
        }
    }
}

#[inline]
fn row_at(segments: &mut [BytesMut], position: u32) -> Row<'_> {
    let (segment, offset) = split(position);
    Row(&mut segments[segment][offset..])
}

/// Loads the cache lines of a usual row together, instead of the value after the header.
#[inline]
fn prefetch_start(row: &[u8]) {
    for offset in [0, 64, 128, 192] {
        if let Some(byte) = row.get(offset) {
            prefetch(byte);
        }
    }
}

/// The segment of a position, and the offset there.
#[inline]
fn split(position: u32) -> (usize, usize) {
    let bytes = position as usize * ALIGNMENT;
    (bytes / SEGMENT_BYTES_MAX, bytes % SEGMENT_BYTES_MAX)
}

fn join(segment: usize, offset: usize) -> u32 {
    short((segment * SEGMENT_BYTES_MAX + offset) / ALIGNMENT)
}
