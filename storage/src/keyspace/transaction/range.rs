//! Merges the writes of a transaction into a scan of its view.

use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::PendingWrites;
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::entries::key_range::Bounds;
use crate::keyspace::read_view::{RangeIterator, ReadView};

/// A scan over what a transaction sees. It does not see what is written after it was made.
pub(crate) struct TransactionRange {
    view: ReadView,
    writes: Arc<PendingWrites>,
    bounds: Bounds,
    direction: Direction,
    stored: RangeIterator,
    /// The next item of `stored`, if it has been read.
    peeked: Option<Result<(Bytes, Bytes), StorageError>>,
    omits_values: bool,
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
            stored: view.range(bounds.clone(), direction),
            peeked: None,
            omits_values: false,
            written: writes.first(&bounds, direction),
            bounds,
            direction,
        }
    }

    /// See [`RangeIterator::omit_values`].
    pub(crate) fn omit_values(&mut self) {
        self.omits_values = true;
        self.stored.omit_values();
    }

    /// Replaces `entry` with the next one; false if there is none.
    pub(crate) fn next_into(
        &mut self,
        entry: &mut (Bytes, Bytes),
    ) -> Result<bool, Box<StorageError>> {
        let Some(next) = self.next() else {
            return Ok(false);
        };
        *entry = next?;
        Ok(true)
    }

    /// The bounds of the rest of the scan, which continues at `from`.
    fn rest(&self, from: Bound<Bytes>) -> Bounds {
        match self.direction {
            Direction::Forward => (from, self.bounds.1.clone()),
            Direction::Reverse => (self.bounds.0.clone(), from),
        }
    }

    /// Peeks at the next stored key that the transaction has not removed by range.
    fn skip_removed(&mut self) {
        if self.peeked.is_none() {
            self.peeked = self.stored.next();
        }
        while let Some(Ok((key, _))) = &self.peeked
            && let Some((start, end)) = self.writes.removed_range_of(key)
        {
            let rest = self.rest(match self.direction {
                Direction::Forward => Bound::Included(end.clone()),
                Direction::Reverse => Bound::Excluded(start.clone()),
            });
            self.stored = self.view.range(rest, self.direction);
            if self.omits_values {
                self.stored.omit_values();
            }
            self.peeked = self.stored.next();
        }
    }
}

impl Iterator for TransactionRange {
    type Item = Result<(Bytes, Bytes), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            self.skip_removed();
            let order = match (&self.peeked, &self.written, self.direction) {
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
                Ordering::Less => return self.peeked.take(),
                // The transaction's own write wins.
                Ordering::Equal => self.peeked = None,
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
