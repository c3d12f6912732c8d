//! Iterates over a range, including pending writes.

use std::collections::BTreeMap;
use std::iter::Peekable;

use bytes::Bytes;
use kelp_redis::layout::ELEMENT;
use kelp_redis::{Direction, Rows, Span, Store};
use kelp_storage::IndexedBatch;

use crate::state::{EntryStore, StateError};

/// Merges a range of the view with the batch, yielding existing engine keys and values in order.
pub(super) struct LiveKeys<'a> {
    engine: &'a EntryStore<'a>,
    written: Peekable<Rows<'a>>,
    /// The batch's writes within the range; `None` is a delete.
    pending: BTreeMap<Bytes, Option<Bytes>>,
}

impl<'a> LiveKeys<'a> {
    /// Scans the entire batch. Later changes to the batch are not seen.
    pub(super) fn new(batch: &IndexedBatch, engine: &'a EntryStore<'a>, span: Span) -> Self {
        // Most range deletes are of the rows of collections, which are never within `span`.
        let ranges = batch.deleted_ranges().iter().map(|(_, range)| range);
        let deleted: Vec<_> = ranges
            .filter(|range| range.start.first() != Some(&ELEMENT))
            .cloned()
            .collect();
        let pending = batch
            .operations()
            .filter(|(key, _)| span.contains(*key))
            .map(|(key, value)| {
                let value = if deleted.is_empty() {
                    value.cloned()
                } else {
                    batch.get(key).flatten()
                };
                (key.clone(), value)
            })
            .collect();
        let written = written_outside(engine, span, deleted);
        Self {
            engine,
            pending,
            written: written.peekable(),
        }
    }

    pub(super) fn next(&mut self) -> Result<Option<(Bytes, Bytes)>, StateError> {
        loop {
            let written = match self.written.peek() {
                Some(Ok((key, _))) => Some(key),
                Some(Err(error)) => return Err(self.engine.cause_of(error)),
                None => None,
            };
            let touched = self.pending.first_key_value().map(|(key, _)| key);
            let is_written = match (written, touched) {
                (None, None) => return Ok(None),
                (Some(_), None) => true,
                (None, Some(_)) => false,
                (Some(written), Some(touched)) if written == touched => {
                    // The batch overrides the view.
                    self.written.next();
                    false
                }
                (Some(written), Some(touched)) => written < touched,
            };
            if is_written {
                let row = self.written.next().transpose();
                return row.map_err(|error| self.engine.cause_of(&error));
            }
            if let Some((key, Some(value))) = self.pending.pop_first() {
                return Ok(Some((key, value)));
            }
        }
    }
}

/// The rows of the view that no range delete of the batch covers. It seeks past a deleted range, which
/// may hold a whole database.
fn written_outside(engine: &dyn Store, span: Span, deleted: Vec<Span>) -> Rows<'_> {
    let rows_from = move |start: Bytes| -> Rows<'_> {
        if start < span.end {
            engine.scan(start..span.end.clone(), Direction::Forward)
        } else {
            Box::new(std::iter::empty())
        }
    };
    let mut rows = rows_from(span.start);
    Box::new(std::iter::from_fn(move || {
        loop {
            let row = rows.next()?;
            let covers = |range: &&Span| row.as_ref().is_ok_and(|(key, _)| range.contains(key));
            let Some(range) = deleted.iter().find(covers) else {
                return Some(row);
            };
            rows = rows_from(range.end.clone());
        }
    }))
}
