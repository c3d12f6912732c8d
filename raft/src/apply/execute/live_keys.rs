//! Iterates over a range, including pending writes.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::ops::{Bound, RangeBounds};

use bytes::Bytes;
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
        let deleted = batch.deleted_ranges().to_vec();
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
        let written: Written =
            Box::new(view.range(bounds, Direction::Forward).filter(move |row| {
                !row.as_ref()
                    .is_ok_and(|(key, _)| deleted.iter().any(|(_, range)| range.contains(key)))
            }));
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
