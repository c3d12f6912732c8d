//! A double-ended iterator, made of one scan for each direction.
//!
//! A scan is opened when its end is first read, so an iterator that is read from one end costs one
//! scan. Both scans read the same state, so the ends have met when one finds the last key that the
//! other has returned.

use std::fmt;
use std::iter::FusedIterator;
use std::sync::Arc;

use bytes::Bytes;

use super::read_view::{RangeIterator, ReadView};
use super::transaction::{PendingWrites, TransactionRange};
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::entries::key_range::Bounds;

type Entry = Result<(Bytes, Bytes), StorageError>;

/// Entries in the byte order of their keys, readable from both ends. Yields key and value.
///
/// It owns the state that it reads: it borrows nothing, does not see later writes, and keeps that
/// state's memory and files alive until it ends or is dropped. It ends after an error.
#[must_use = "an iterator reads nothing until it is consumed"]
pub struct Iter {
    /// `None` once it has ended.
    open: Option<Open>,
}

struct Open {
    view: ReadView,
    /// The writes of a transaction, which take precedence over `view`.
    writes: Option<Arc<PendingWrites>>,
    bounds: Bounds,
    front: Option<End>,
    back: Option<End>,
}

/// An end that has been read.
struct End {
    scan: Scan,
    /// The key that it returned last. A reused copy is cheaper than a reference count.
    key: Vec<u8>,
}

#[expect(
    clippy::large_enum_variant,
    reason = "the common scan is not allocated"
)]
enum Scan {
    Stored(RangeIterator),
    Transaction(Box<TransactionRange>),
}

impl Iter {
    pub(crate) fn new(view: ReadView, writes: Option<Arc<PendingWrites>>, bounds: Bounds) -> Self {
        let open = Open {
            view,
            writes,
            bounds,
            front: None,
            back: None,
        };
        Self { open: Some(open) }
    }

    /// Only the keys.
    pub fn keys(self) -> impl DoubleEndedIterator<Item = Result<Bytes, StorageError>> {
        self.map(|entry| entry.map(|(key, _)| key))
    }

    /// Only the values.
    pub fn values(self) -> impl DoubleEndedIterator<Item = Result<Bytes, StorageError>> {
        self.map(|entry| entry.map(|(_, value)| value))
    }

    fn step(&mut self, direction: Direction) -> Option<Entry> {
        let entry = self.open.as_mut()?.step(direction);
        if !matches!(entry, Some(Ok(_))) {
            self.open = None;
        }
        entry
    }
}

/// The number of `entries`, or their first error.
pub(super) fn count(mut entries: impl Iterator<Item = Entry>) -> Result<usize, StorageError> {
    entries.try_fold(0, |count, entry| entry.map(|_| count + 1))
}

impl Open {
    fn step(&mut self, direction: Direction) -> Option<Entry> {
        let (end, other) = match direction {
            Direction::Forward => (&mut self.front, &self.back),
            Direction::Reverse => (&mut self.back, &self.front),
        };
        let end = end.get_or_insert_with(|| End {
            scan: Scan::new(&self.view, self.writes.as_ref(), &self.bounds, direction),
            key: Vec::new(),
        });
        let entry = match &mut end.scan {
            Scan::Stored(scan) => scan.next(),
            Scan::Transaction(scan) => scan.next(),
        };
        if let Some(Ok((key, _))) = &entry {
            if other.as_ref().is_some_and(|other| other.key == *key) {
                return None;
            }
            end.key.clear();
            end.key.extend_from_slice(key);
        }
        entry
    }
}

impl Scan {
    fn new(
        view: &ReadView,
        writes: Option<&Arc<PendingWrites>>,
        bounds: &Bounds,
        direction: Direction,
    ) -> Self {
        let bounds = bounds.clone();
        match writes {
            None => Self::Stored(view.range(bounds, direction)),
            Some(writes) => {
                let scan = TransactionRange::new(view, writes, bounds, direction);
                Self::Transaction(Box::new(scan))
            }
        }
    }
}

impl Iterator for Iter {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        self.step(Direction::Forward)
    }

    /// Reads only the last entry.
    fn last(mut self) -> Option<Entry> {
        self.next_back()
    }
}

impl DoubleEndedIterator for Iter {
    fn next_back(&mut self) -> Option<Entry> {
        self.step(Direction::Reverse)
    }
}

impl FusedIterator for Iter {}

impl fmt::Debug for Iter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Iter")
            .field("has_ended", &self.open.is_none())
            .finish_non_exhaustive()
    }
}
