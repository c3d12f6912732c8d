//! Answers lookups of consecutive keys from one scan of the tables (docs/adr/0084).
//!
//! Keys are consecutive if they differ only by one in the big-endian number of their last eight
//! bytes, as those of a queue do. A step of a scan costs a twentieth of a lookup in the tables.

use std::ops::Bound::Included;
use std::sync::Arc;

use bytes::Bytes;

use super::{RangeIterator, ReadView};
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::entries::key_hash::HashedKey;

/// A scan starts after this many lookups, because its start costs as much as two.
const LOOKUP_COUNT_MIN: usize = 4;

/// The recent lookups of [`ReadView::get_following`] that have reached the tables. It is for one view.
#[derive(Debug, Default)]
pub struct ConsecutiveKeys {
    last: Vec<u8>,
    direction: Option<Direction>,
    /// The consecutive keys up to `last` that were found.
    count: usize,
    /// It has returned `last`.
    scan: Option<Box<RangeIterator>>,
}

impl ReadView {
    /// Like [`get`](Self::get), and cheaper if the key follows the previous ones in either direction.
    #[doc(hidden)]
    pub fn get_following(
        &self,
        key: &[u8],
        previous: &mut ConsecutiveKeys,
    ) -> Result<Option<Bytes>, StorageError> {
        let hashed = HashedKey::new(key);
        if let Some(change) = self.newest_above_tables(hashed) {
            return Ok(change.into_value(self.time));
        }
        let value = match previous.scan_to(self, key) {
            None => self
                .newest_in_tables(hashed)?
                .and_then(|change| change.into_value(self.time)),
            scanned => scanned,
        };
        if value.is_some() {
            previous.add(key);
        }
        Ok(value)
    }

    /// Scans the tables from `key` to the last key that differs only in its number.
    fn scan_tables_from(&self, key: &[u8], direction: Direction) -> RangeIterator {
        let tables = Self {
            sequence: self.sequence,
            time: self.time,
            ..Self::of_version(Arc::clone(self.sources.version()))
        };
        let first = Included(Bytes::copy_from_slice(key));
        let last = |byte| Included([&key[..key.len() - 8], &[byte; 8]].concat().into());
        let bounds = match direction {
            Direction::Forward => (first, last(u8::MAX)),
            Direction::Reverse => (last(0), first),
        };
        tables.range(bounds, direction).pausing_after_deleted(1)
    }
}

impl ConsecutiveKeys {
    /// The value of `key`, if it is the next of the scan. Otherwise a lookup decides, also about errors.
    fn scan_to(&mut self, view: &ReadView, key: &[u8]) -> Option<Bytes> {
        let direction = self.direction.filter(|direction| {
            self.count >= LOOKUP_COUNT_MIN && self.direction_to(key) == Some(*direction)
        })?;
        let scan = self
            .scan
            .get_or_insert_with(|| view.scan_tables_from(key, direction).into());
        if let Some(Ok((found, value))) = scan.next()
            && found == key
        {
            return Some(value);
        }
        (self.count, self.scan) = (0, None);
        None
    }

    /// Notes a key that the tables have.
    fn add(&mut self, key: &[u8]) {
        let direction = self.direction_to(key);
        if direction.is_none() || direction != self.direction {
            (self.count, self.scan) = (direction.is_some().into(), None);
        }
        (self.direction, self.count) = (direction, self.count + 1);
        key.clone_into(&mut self.last);
    }

    fn direction_to(&self, key: &[u8]) -> Option<Direction> {
        let ((prefix, from), (other, to)) =
            (self.last.split_last_chunk()?, key.split_last_chunk()?);
        match u64::from_be_bytes(*to).checked_signed_diff(u64::from_be_bytes(*from))? {
            1 if prefix == other => Some(Direction::Forward),
            -1 if prefix == other => Some(Direction::Reverse),
            _ => None,
        }
    }
}
