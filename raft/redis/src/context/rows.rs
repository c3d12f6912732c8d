//! Reads and writes of single rows and ranges, each charged to the budget.

use bytes::Bytes;

use super::Context;
use crate::layout::copied;
use crate::overlay::Key;
use crate::sink::Sink;
use crate::{Direction, Result, Row, Rows, Span};

/// The work of one scanned row or one element of a reply, besides its bytes.
pub(crate) const ROW_WORK: u64 = 64;
/// The work of a point read, besides its bytes.
pub(super) const POINT_WORK: u64 = 256;
/// The work of writing or deleting a row, besides its bytes: about two microseconds with the memtable.
pub(crate) const WRITE_WORK: u64 = 1_024;
/// The work of starting a scan or deleting a range.
pub(crate) const SEEK_WORK: u64 = 1_024;
/// A byte that enlarges the pending writes is also flushed and compacted.
pub(super) const NEW_BYTE_WORK: u64 = 3;
/// Up to this many rows are deleted one by one, so that range tombstones stay few.
pub(crate) const POINT_DELETES_MAX: u64 = 64;
/// The most bytes that are read to find those rows, so that large elements can always be deleted.
const POINT_DELETES_BYTES_MAX: usize = 1 << 20;
/// A shorter value is copied before it is kept for long or in large numbers. It would otherwise keep
/// the engine's whole block of 4 KiB in memory, which is not charged: gigabytes for a million reads.
const SHARED_VALUE_BYTES_MIN: usize = 2 << 10;
/// So many short values of a request are not copied. Most commands read fewer.
const SHARED_READS_MAX: u32 = 16;

impl<'a> Context<'a> {
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let value = match self.overlay.pending(key) {
            Some(value) => value.cloned(),
            None => self.store.get(key)?.map(|value| self.share_or_copy(value)),
        };
        self.charge_lookup(key.len(), value.as_ref().map_or(0, Bytes::len))?;
        Ok(value)
    }

    /// Lends a row to `read`, which must not read another. The caller charges it.
    #[inline]
    pub(crate) fn with_row<T>(
        &self,
        key: &[u8],
        mut read: impl FnMut(&[u8]) -> T,
    ) -> Result<Option<T>> {
        let mut found = None;
        self.overlay
            .with_value(self.store, key, &mut |row| found = Some(read(row)))?;
        Ok(found)
    }

    /// Charges a point read that has found a value of this length.
    #[inline]
    pub(crate) fn charge_lookup(&self, key_bytes: usize, value_bytes: usize) -> Result<()> {
        self.charge(POINT_WORK + (key_bytes + value_bytes) as u64)?;
        self.held.add_read(value_bytes)
    }

    fn share_or_copy(&self, value: Bytes) -> Bytes {
        if value.len() < SHARED_VALUE_BYTES_MIN {
            if self.shared_count.get() == SHARED_READS_MAX {
                return copied(&value);
            }
            self.shared_count.update(|count| count + 1);
        }
        value
    }

    /// A read that only a cache miss causes. Replicas differ in those, so it is not charged.
    pub(crate) fn get_for_cache(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.overlay.get(self.store, key)
    }

    /// The rows of `span`, which may be empty or crossed. The caller must stop at the first error,
    /// so it must not use `skip`, `nth` or `count`.
    pub(crate) fn scan(&self, span: Span, direction: Direction) -> Rows<'_> {
        Box::new(self.scan_unboxed(span, direction))
    }

    /// Like `scan`, for a loop over many rows.
    pub(crate) fn scan_unboxed(&self, span: Span, direction: Direction) -> Scan<'_, 'a> {
        Scan {
            context: self,
            unstarted: Some(span),
            direction,
            rows: None,
        }
    }

    /// Appends the values of a forward `scan`, with the same charges.
    pub(crate) fn scan_values(&self, span: Span, sink: &mut Sink<'_, Bytes>) -> Result<()> {
        if self.overlay.is_empty() && self.rules.passes_deletes_for_free() && !span.is_empty() {
            self.charge(SEEK_WORK)?;
            if let Sink::Items(values) = sink {
                return self
                    .store
                    .scan_values(span, values, &|bytes| self.charge_row(bytes));
            }
            return self.store.visit_values(span, &mut |key_bytes, value| {
                self.charge_row(key_bytes + value.len())?;
                sink.lend(value, || Bytes::copy_from_slice(value));
                Ok(())
            });
        }
        for row in self.scan_unboxed(span, Direction::Forward) {
            sink.push(row?.1, std::convert::identity);
        }
        Ok(())
    }

    /// Charges the seek of a scan, and returns its rows unless the span is empty.
    fn start_scan(&self, span: Span, direction: Direction) -> Result<Option<Rows<'_>>> {
        if span.is_empty() {
            return Ok(None);
        }
        if !self.rules.passes_deletes_for_free() {
            let step = |is_seek| self.charge(if is_seek { SEEK_WORK } else { ROW_WORK / 8 });
            return Ok(Some(self.overlay.scan(self.store, span, direction, step)));
        }
        self.charge(SEEK_WORK)?;
        Ok(Some(
            self.overlay.scan_uncharged(self.store, span, direction),
        ))
    }

    #[inline]
    pub(crate) fn charge_row(&self, bytes: usize) -> Result<()> {
        self.charge(ROW_WORK + bytes as u64)?;
        self.held.add_read(bytes)
    }

    /// The first row of a scan.
    pub(crate) fn first(&self, span: Span, direction: Direction) -> Result<Option<Row>> {
        self.scan_unboxed(span, direction).next().transpose()
    }

    /// The keys of `span`, unless its rows are over one of the limits.
    pub(crate) fn keys_if_few(
        &self,
        span: Span,
        count_max: u64,
        bytes_max: usize,
    ) -> Result<Option<Vec<Bytes>>> {
        let (mut keys, mut bytes) = (Vec::new(), 0);
        for row in self.scan(span, Direction::Forward) {
            let (key, value) = row?;
            bytes += key.len() + value.len();
            if keys.len() as u64 == count_max || bytes > bytes_max {
                return Ok(None);
            }
            keys.push(key);
        }
        Ok(Some(keys))
    }

    /// Writes a row. A short value that shares its buffer, with the request or the store, is copied.
    pub(crate) fn put(&mut self, key: Bytes, mut value: Bytes) -> Result<()> {
        if value.len() < SHARED_VALUE_BYTES_MIN && !value.is_unique() {
            value = copied(&value);
        }
        self.set(Key::Owned(key), Some(value))
    }

    pub(crate) fn delete(&mut self, key: Bytes) -> Result<()> {
        self.set(Key::Owned(key), None)
    }

    /// Deletes a range that holds about `count` rows.
    pub(crate) fn delete_span(&mut self, span: Span, count: u64) -> Result<()> {
        if count <= POINT_DELETES_MAX
            && let Some(keys) =
                self.keys_if_few(span.clone(), POINT_DELETES_MAX, POINT_DELETES_BYTES_MAX)?
        {
            return keys.into_iter().try_for_each(|key| self.delete(key));
        }
        self.charge(SEEK_WORK + (1 + NEW_BYTE_WORK) * (span.start.len() + span.end.len()) as u64)?;
        self.effects.has_written = true;
        self.overlay.delete_span(span);
        self.check_held()
    }

    pub(super) fn set(&mut self, key: Key<'_>, value: Option<Bytes>) -> Result<()> {
        /// The engine fails on a longer key, which would stop every replica.
        const ROW_KEY_BYTES_MAX: usize = 128 << 10;
        /// Above the largest argument, and below what a snapshot chunk or table block should hold.
        const ROW_BYTES_MAX: usize = 16 << 20;
        let key_bytes = key.bytes().len();
        let bytes = key_bytes + value.as_ref().map_or(0, Bytes::len);
        if key_bytes >= ROW_KEY_BYTES_MAX || bytes > ROW_BYTES_MAX {
            self.check_long_row(key_bytes < ROW_KEY_BYTES_MAX, bytes)?;
        }
        self.effects.has_written = true;
        let replaced = self.overlay.set_key(key, value);
        self.release_write(bytes.saturating_sub(replaced));
        self.charge(
            WRITE_WORK + bytes as u64 + NEW_BYTE_WORK * bytes.saturating_sub(replaced) as u64,
        )?;
        self.check_held()
    }

    /// Aborts the request, unless the feature version allows a row of this length.
    #[cold]
    fn check_long_row(&self, has_valid_key: bool, bytes: usize) -> Result<()> {
        /// The longest value with its key.
        const BYTES_MAX: usize = kelp_wire::LARGE_VALUE_BYTES_MAX + (1 << 20);
        let text = if !has_valid_key || !self.rules.has_large_values() {
            "ERR a key, name or element is too long; nothing was changed".to_owned()
        } else if bytes > BYTES_MAX {
            format!("ERR an element with its key is over {BYTES_MAX} bytes; nothing was changed")
        } else {
            return Ok(());
        };
        Err(crate::Error::Abort(text.into()))
    }
}

/// The rows of a span, each charged. The first call of `next` seeks, so an unused scan costs nothing.
pub(crate) struct Scan<'c, 'a> {
    context: &'c Context<'a>,
    unstarted: Option<Span>,
    direction: Direction,
    rows: Option<Rows<'c>>,
}

impl Iterator for Scan<'_, '_> {
    type Item = Result<Row>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.rows.is_none() {
            let span = self.unstarted.take()?;
            match self.context.start_scan(span, self.direction) {
                Ok(rows) => self.rows = rows,
                Err(error) => return Some(Err(error)),
            }
        }
        let row = self.rows.as_mut()?.next();
        if let Some(Ok((key, value))) = &row
            && let Err(error) = self.context.charge_row(key.len() + value.len())
        {
            return Some(Err(error));
        }
        row
    }
}
