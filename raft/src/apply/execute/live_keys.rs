//! Iterates over a range, including pending writes.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::{Bound, Range, RangeBounds};

use bytes::Bytes;
use kelp_redis::layout::ELEMENT;
use kelp_storage::{Direction, IndexedBatch, ReadView, StorageError};

use crate::state::StateError;

type Written = Box<dyn Iterator<Item = Result<(Bytes, Bytes), StorageError>>>;

/// Merges a range of the view with the batch, yielding existing engine keys and values in order.
pub(super) struct LiveKeys {
    written: Peekable<Written>,
    /// The batch's writes within the range; `None` is a delete.
    pending: BTreeMap<Bytes, Option<Bytes>>,
}

impl LiveKeys {
    /// Scans the entire batch. Later changes to the batch are not seen.
    pub(super) fn new(
        batch: &IndexedBatch,
        view: &ReadView,
        bounds: (Bound<Bytes>, Bound<Bytes>),
    ) -> Self {
        // Most range deletes are of the rows of collections, which are never within `bounds`.
        let ranges = batch.deleted_ranges().iter().map(|(_, range)| range);
        let deleted: Vec<_> = ranges
            .filter(|range| range.start.first() != Some(&ELEMENT))
            .cloned()
            .collect();
        let pending = batch
            .operations()
            .filter(|(key, _)| bounds.contains(*key))
            .map(|(key, value)| {
                let value = if deleted.is_empty() {
                    value.cloned()
                } else {
                    batch.get(key).flatten()
                };
                (key.clone(), value)
            })
            .collect();
        let written = written_outside(view.clone(), bounds, deleted);
        Self {
            pending,
            written: written.peekable(),
        }
    }

    pub(super) fn next(&mut self) -> Result<Option<(Bytes, Bytes)>, StateError> {
        loop {
            let written = match self.written.peek() {
                Some(Ok((key, _))) => Some(key),
                Some(Err(error)) => return Err(error.clone().into()),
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
                return Ok(self.written.next().transpose()?);
            }
            if let Some((key, Some(value))) = self.pending.pop_first() {
                return Ok(Some((key, value)));
            }
        }
    }
}

/// The rows of the view that no range delete of the batch covers. It seeks past a deleted range, which
/// may hold a whole database.
fn written_outside(
    view: ReadView,
    bounds: (Bound<Bytes>, Bound<Bytes>),
    deleted: Vec<Range<Bytes>>,
) -> Written {
    let end = bounds.1.clone();
    let mut rows = view.range(bounds, Direction::Forward);
    Box::new(std::iter::from_fn(move || {
        loop {
            let row = rows.next()?;
            let covers =
                |range: &&Range<Bytes>| row.as_ref().is_ok_and(|(key, _)| range.contains(key));
            let Some(range) = deleted.iter().find(covers) else {
                return Some(row);
            };
            rows = view.range(
                (Bound::Included(range.end.clone()), end.clone()),
                Direction::Forward,
            );
        }
    }))
}
