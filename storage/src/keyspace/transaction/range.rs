//! Merges the writes of a transaction into a scan of its view.

use std::cmp::Ordering;
use std::fmt;
use std::iter::Peekable;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::PendingWrites;
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::entries::key_range::Bounds;
use crate::keyspace::read_view::{RangeIterator, ReadView};

/// A scan over what a transaction sees. It does not see what is written after it was made.
pub struct TransactionRange {
    view: ReadView,
    writes: Arc<PendingWrites>,
    bounds: Bounds,
    direction: Direction,
    stored: Peekable<RangeIterator>,
    /// The next key that the transaction has written, and its value unless it is deleted.
    written: Option<(Bytes, Option<Bytes>)>,
}

impl TransactionRange {
    pub(crate) fn new(
        view: &ReadView,
        writes: &Arc<PendingWrites>,
        bounds: Bounds,
        direction: Direction,
    ) -> Self {
        Self {
            view: view.clone(),
            writes: Arc::clone(writes),
            stored: view.range(bounds.clone(), direction).peekable(),
            written: writes.first(&bounds, direction),
            bounds,
            direction,
        }
    }

    /// The bounds of the rest of the scan, which continues at `from`.
    fn rest(&self, from: Bound<Bytes>) -> Bounds {
        match self.direction {
            Direction::Forward => (from, self.bounds.1.clone()),
            Direction::Reverse => (self.bounds.0.clone(), from),
        }
    }

    /// Seeks past the stored keys that the transaction has removed by range.
    fn skip_removed(&mut self) {
        while let Some(Ok((key, _))) = self.stored.peek()
            && let Some((start, end)) = self.writes.removed_range_of(key)
        {
            let rest = self.rest(match self.direction {
                Direction::Forward => Bound::Included(end.clone()),
                Direction::Reverse => Bound::Excluded(start.clone()),
            });
            self.stored = self.view.range(rest, self.direction).peekable();
        }
    }
}

impl Iterator for TransactionRange {
    type Item = Result<(Bytes, Bytes), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            self.skip_removed();
            let order = match (self.stored.peek(), &self.written, self.direction) {
                (Some(Err(_)), _, _) => {
                    self.written = None;
                    Ordering::Less
                }
                (_, None, _) => Ordering::Less,
                (None, Some(_), _) => Ordering::Greater,
                (Some(Ok((stored, _))), Some((own, _)), Direction::Forward) => stored.cmp(own),
                (Some(Ok((stored, _))), Some((own, _)), Direction::Reverse) => own.cmp(stored),
            };
            match order {
                Ordering::Less => return self.stored.next(),
                // The transaction's own write wins.
                Ordering::Equal => drop(self.stored.next()),
                Ordering::Greater => {}
            }
            let (key, value) = self.written.take()?;
            let rest = self.rest(Bound::Excluded(key.clone()));
            self.written = self.writes.first(&rest, self.direction);
            if let Some(value) = value {
                return Some(Ok((key, value)));
            }
        }
    }
}

impl fmt::Debug for TransactionRange {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("TransactionRange")
            .field("direction", &self.direction)
            .finish_non_exhaustive()
    }
}
