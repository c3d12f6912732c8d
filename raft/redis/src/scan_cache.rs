//! Remembers what scans have found, so that a repeated scan does not pass deleted rows again.
//!
//! Passing tombstones takes time that no budget can charge, because replicas differ in which ones
//! they still have. The cache does not need to see them: it keeps each scanned span with all its
//! rows, and later scans read only the gaps between such spans from the store
//! (`docs/adr/0037-scans-pass-tombstones-once.md`). It never changes a result.

mod segments;

use std::cell::{Cell, RefCell};

use bytes::Bytes;

use crate::layout::join;
use crate::{Direction, Result, Row, Rows, Span};
use segments::{Part, RowPacker, Segments};

/// So many scans are not recorded. Most commands need no more, and repeat none of them.
const UNRECORDED_SCANS: u32 = 3;
/// A larger row is not copied. What it is charged pays for the seek that reads it again.
const ROW_BYTES_MAX: usize = 2 << 10;
/// A long scan is recorded in parts of this size, so that the limit of the cache applies to it.
const SEGMENT_BYTES: usize = 64 << 10;

/// The spans of one store that were scanned, with their rows.
#[derive(Debug, Default)]
pub struct ScanCache {
    unrecorded_count: Cell<u32>,
    segments: RefCell<Segments>,
}

impl ScanCache {
    /// The rows of `span`. `source` scans the store, which must be the same in each call.
    pub fn scan<'a>(
        &'a self,
        mut span: Span,
        direction: Direction,
        source: impl Fn(Span) -> Rows<'a> + 'a,
    ) -> Rows<'a> {
        if self.unrecorded_count.get() < UNRECORDED_SCANS {
            self.unrecorded_count.update(|count| count + 1);
            return source(span);
        }
        let parts =
            std::iter::from_fn(move || self.segments.borrow().take_part(&mut span, direction));
        Box::new(parts.flat_map(move |part| -> Rows<'a> {
            match part {
                Part::Known(rows) => direction.order(rows.into_rows().map(Ok)),
                Part::Unknown(gap) => Box::new(Recording {
                    segments: &self.segments,
                    rows: source(gap.clone()),
                    direction,
                    rest: gap,
                    packer: RowPacker::default(),
                }),
            }
        }))
    }

    /// Follows a change of the store within `span`.
    pub(crate) fn forget(&mut self, span: &Span) {
        self.segments.get_mut().remove(span);
    }

    /// Follows a change of one key.
    #[inline]
    pub(crate) fn forget_key(&mut self, key: &Bytes) {
        if !self.segments.get_mut().is_empty() {
            self.forget(&(key.clone()..successor(key)));
        }
    }
}

/// A scan of the store. What it has passed is recorded at the latest when it is dropped.
struct Recording<'a> {
    segments: &'a RefCell<Segments>,
    rows: Rows<'a>,
    direction: Direction,
    /// The part of the span that is not recorded yet.
    rest: Span,
    /// The rows that were found in `rest`.
    packer: RowPacker,
}

impl Recording<'_> {
    /// Takes the part of `rest` that the scan passes before `key`, or up to and including it.
    fn cut(&mut self, key: &[u8], includes_key: bool) -> Span {
        let at = if includes_key == (self.direction == Direction::Forward) {
            successor(key)
        } else {
            Bytes::copy_from_slice(key)
        };
        match self.direction {
            Direction::Forward => std::mem::replace(&mut self.rest.start, at.clone())..at,
            Direction::Reverse => at.clone()..std::mem::replace(&mut self.rest.end, at),
        }
    }

    fn record(&mut self, span: Span) {
        let rows = std::mem::take(&mut self.packer).finish(self.direction);
        self.segments.borrow_mut().insert(span, rows);
    }

    fn record_through_last_row(&mut self) {
        if let Some(key) = self.packer.last_key().map(<[u8]>::to_vec) {
            let span = self.cut(&key, true);
            self.record(span);
        }
    }
}

impl Iterator for Recording<'_> {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.rows.next();
        match &next {
            Some(Ok((key, value))) if key.len() + value.len() > ROW_BYTES_MAX => {
                let before = self.cut(key, false);
                self.record(before);
                self.cut(key, true);
            }
            Some(Ok((key, value))) => {
                self.packer.push(key, value);
                if self.packer.bytes() >= SEGMENT_BYTES {
                    self.record_through_last_row();
                }
            }
            Some(Err(_)) => {
                // The end of a failed scan does not show that the rest is empty.
                self.record_through_last_row();
                (self.rest, self.rows) = (Span::default(), Box::new(std::iter::empty()));
            }
            None => {
                let rest = std::mem::take(&mut self.rest);
                self.record(rest);
            }
        }
        next
    }
}

impl Drop for Recording<'_> {
    fn drop(&mut self) {
        self.record_through_last_row();
    }
}

fn successor(key: &[u8]) -> Bytes {
    join(&[key, &[0]])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Random;
    use crate::{Error, MemoryStore, Store};

    #[test]
    fn scans_agree_with_a_store_that_changes() {
        let mut random = Random::new(1);
        let (mut store, mut cache) = (MemoryStore::default(), ScanCache::default());
        for step in 0..20_000 {
            let [key, end] = [(); 2].map(|()| Bytes::from(random.below(60).to_string()));
            let direction = random.pick(&[Direction::Forward, Direction::Reverse]);
            match random.below(20) {
                0 | 1 => {
                    let padding = random.pick(&[0, 0, 0, ROW_BYTES_MAX]);
                    cache.forget_key(&key);
                    store.rows.insert(key, format!("{step:padding$}").into());
                }
                2 => {
                    cache.forget_key(&key);
                    store.rows.remove(&key);
                }
                3 if step % 8 == 0 => {
                    let span = key..end;
                    cache.forget(&span);
                    store.rows.retain(|key, _| !span.contains(key));
                }
                _ if key < end => {
                    let (span, count) = (key..end, random.below(12));
                    let source = |span| store.scan(span, direction);
                    // Two scans at once record overlapping spans.
                    let found = [1, count].map(|count| {
                        let mut rows = cache.scan(span.clone(), direction, source);
                        let expected = source(span.clone()).take(count);
                        assert!(rows.by_ref().take(count).eq(expected), "step {step}");
                        rows
                    });
                    drop(found);
                }
                _ => {}
            }
        }
    }

    #[test]
    fn a_failed_scan_is_not_taken_for_an_empty_span() {
        let cache = ScanCache::default();
        let scan = |result: Result<Row>| {
            let source = move |_| -> Rows<'_> { Box::new(std::iter::once(result.clone())) };
            let rows = cache.scan("a".into().."z".into(), Direction::Forward, source);
            rows.collect::<Vec<_>>()
        };
        for _ in 0..=UNRECORDED_SCANS {
            assert_eq!(scan(Err(Error::Store)), [Err(Error::Store)]);
        }
        let row = Ok(("k".into(), "v".into()));
        assert_eq!(scan(row.clone()), [row]);
    }
}
