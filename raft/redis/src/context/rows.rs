//! Reads and writes of single rows and ranges, each charged to the budget.

use bytes::Bytes;

use super::Context;
use crate::{Direction, RELEASE_0_3_FEATURES, Result, Row, Rows, Span};

/// The work of one scanned row or one element of a reply, besides its bytes.
pub(crate) const ROW_WORK: u64 = 64;
/// The work of a point read, besides its bytes.
const POINT_WORK: u64 = 256;
/// The work of writing or deleting a row, besides its bytes: about two microseconds with the memtable.
pub(crate) const WRITE_WORK: u64 = 1_024;
/// The work of starting a scan or deleting a range.
pub(crate) const SEEK_WORK: u64 = 1_024;
/// A byte that enlarges the pending writes is also flushed and compacted.
const NEW_BYTE_WORK: u64 = 3;
/// Up to this many rows are deleted one by one, so that range tombstones stay few.
pub(crate) const POINT_DELETES_MAX: u64 = 64;
/// The most bytes that are read to find those rows, so that large elements can always be deleted.
const POINT_DELETES_BYTES_MAX: usize = 1 << 20;
/// A point read copies a shorter value. It would otherwise keep the engine's whole block of 4 KiB in
/// memory, which is not charged: gigabytes for a million reads.
const SHARED_VALUE_BYTES_MIN: usize = 2 << 10;

impl Context<'_> {
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.overlay.get(self.store, key)?;
        let bytes = value.as_ref().map_or(0, Bytes::len);
        self.charge(POINT_WORK + (key.len() + bytes) as u64)?;
        self.held.add_read(bytes)?;
        Ok(value.map(|value| match value.len() {
            ..SHARED_VALUE_BYTES_MIN => Bytes::copy_from_slice(&value),
            _ => value,
        }))
    }

    /// A read that only a cache miss causes. Replicas differ in those, so it is not charged.
    pub(crate) fn get_for_cache(&self, key: &[u8]) -> Result<Option<Bytes>> {
        self.overlay.get(self.store, key)
    }

    /// The rows of `span`, which may be empty or crossed. The caller must stop at the first error,
    /// so it must not use `skip`, `nth` or `count`.
    pub(crate) fn scan(&self, span: Span, direction: Direction) -> Rows<'_> {
        let charged = |row: Result<Row>| {
            let (key, value) = row?;
            self.charge(ROW_WORK + (key.len() + value.len()) as u64)?;
            self.held.add_read(key.len() + value.len())?;
            Ok((key, value))
        };
        if !self.has_features(RELEASE_0_3_FEATURES) {
            let step = |is_seek| self.charge(if is_seek { SEEK_WORK } else { ROW_WORK / 8 });
            let rows = self.overlay.scan(self.store, span, direction, step);
            return Box::new(rows.map(charged));
        }
        let start = move |span| match self.charge(SEEK_WORK) {
            Ok(()) => self.overlay.scan_uncharged(self.store, span, direction),
            Err(error) => Box::new(std::iter::once(Err(error))),
        };
        let span = Some(span).filter(|span| !span.is_empty());
        Box::new(span.into_iter().flat_map(start).map(charged))
    }

    /// The first row of a scan.
    pub(crate) fn first(&self, span: Span, direction: Direction) -> Result<Option<Row>> {
        self.scan(span, direction).next().transpose()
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

    pub(crate) fn put(&mut self, key: Bytes, value: Bytes) -> Result<()> {
        self.set(key, Some(value))
    }

    pub(crate) fn delete(&mut self, key: Bytes) -> Result<()> {
        self.set(key, None)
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

    fn set(&mut self, key: Bytes, value: Option<Bytes>) -> Result<()> {
        /// The engine fails on a longer key, which would stop every replica.
        const ROW_KEY_BYTES_MAX: usize = 128 << 10;
        /// Above the largest argument, and below what a snapshot chunk or table block should hold.
        const ROW_BYTES_MAX: usize = 16 << 20;
        let bytes = key.len() + value.as_ref().map_or(0, Bytes::len);
        if key.len() >= ROW_KEY_BYTES_MAX || bytes > ROW_BYTES_MAX {
            return Err(crate::Error::Abort(
                "ERR a key, name or element is too long; nothing was changed".into(),
            ));
        }
        self.effects.has_written = true;
        let replaced = self.overlay.set(key, value);
        self.charge(
            WRITE_WORK + bytes as u64 + NEW_BYTE_WORK * bytes.saturating_sub(replaced) as u64,
        )?;
        self.check_held()
    }
}
