//! A double-ended iterator, made of one scan for each direction.
//!
//! A scan is opened when its end is first read, so an iterator that is read from one end costs one
//! scan. Both scans read the same state, so the ends have met when one finds the last key that the
//! other has returned.

use std::fmt;
use std::iter::FusedIterator;
use std::sync::Arc;

use bytes::Bytes;

use super::read_view::{Lent, RangeIterator, ReadView};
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
    omits_values: bool,
    /// The ends that have been read. Each is at the entry that it returned last.
    front: Option<Scan>,
    back: Option<Scan>,
}

#[expect(
    clippy::large_enum_variant,
    reason = "the common scan is not allocated"
)]
enum Scan {
    Stored(RangeIterator),
    /// With its current entry.
    Transaction(Box<TransactionRange>, (Bytes, Bytes)),
}

impl Iter {
    pub(crate) fn new(view: ReadView, writes: Option<Arc<PendingWrites>>, bounds: Bounds) -> Self {
        let open = Open {
            view,
            writes,
            bounds,
            omits_values: false,
            front: None,
            back: None,
        };
        Self { open: Some(open) }
    }

    /// Like [`next`](Iterator::next), but lends key and value until the next call, which costs
    /// less. The calls can be mixed.
    #[inline]
    pub fn next_borrowed(&mut self) -> Option<Result<Lent<'_>, StorageError>> {
        self.step(Direction::Forward, |scan| scan.entry())
    }

    /// Like [`next_borrowed`](Self::next_borrowed), from the other end.
    #[inline]
    pub fn next_back_borrowed(&mut self) -> Option<Result<Lent<'_>, StorageError>> {
        self.step(Direction::Reverse, |scan| scan.entry())
    }

    /// Lends each remaining key and value to `visit`. This is the fastest way to read them all.
    ///
    /// # Errors
    /// The first error of the scan, which ends it.
    pub fn for_each_borrowed(
        mut self,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), StorageError> {
        while let Some((key, value)) = self.next_borrowed().transpose()? {
            visit(key, value);
            if let Some(open) = &mut self.open
                && let (Some(Scan::Stored(scan)), None) = open.ends(Direction::Forward)
            {
                return scan.visit_rest(&mut visit);
            }
        }
        Ok(())
    }

    /// Only the keys. Large values are not read.
    pub fn keys(mut self) -> impl DoubleEndedIterator<Item = Result<Bytes, StorageError>> {
        if let Some(open) = &mut self.open {
            open.omits_values = true;
            open.front
                .iter_mut()
                .chain(&mut open.back)
                .for_each(Scan::omit_values);
        }
        self.map(|entry| entry.map(|(key, _)| key))
    }

    /// Only the values.
    pub fn values(self) -> impl DoubleEndedIterator<Item = Result<Bytes, StorageError>> {
        self.map(|entry| entry.map(|(_, value)| value))
    }

    /// Moves one end to its next entry, and gives it to `read`.
    #[inline]
    fn step<'a, T>(
        &'a mut self,
        direction: Direction,
        read: impl FnOnce(&'a mut Scan) -> T,
    ) -> Option<Result<T, StorageError>> {
        match self.open.as_mut()?.advance(direction) {
            Ok(true) => Some(Ok(read(self.open.as_mut()?.ends(direction).0.as_mut()?))),
            ended => {
                self.open = None;
                ended.err().map(|error| Err(*error))
            }
        }
    }
}

impl Open {
    /// The end that moves in `direction`, and the other one.
    #[inline]
    fn ends(&mut self, direction: Direction) -> (&mut Option<Scan>, Option<&Scan>) {
        match direction {
            Direction::Forward => (&mut self.front, self.back.as_ref()),
            Direction::Reverse => (&mut self.back, self.front.as_ref()),
        }
    }

    #[inline]
    fn advance(&mut self, direction: Direction) -> Result<bool, Box<StorageError>> {
        let (Some(end), other) = self.ends(direction) else {
            return self.begin(direction);
        };
        Ok(end.advance()? && other.is_none_or(|other| other.entry().0 != end.entry().0))
    }

    /// Opens an end, and moves it to its first entry.
    #[inline(never)]
    fn begin(&mut self, direction: Direction) -> Result<bool, Box<StorageError>> {
        let bounds = self.bounds.clone();
        let mut scan = match &self.writes {
            None => Scan::Stored(self.view.range(bounds, direction)),
            Some(writes) => {
                let scan = TransactionRange::new(&self.view, writes, bounds, direction);
                Scan::Transaction(Box::new(scan), Default::default())
            }
        };
        if self.omits_values {
            scan.omit_values();
        }
        *self.ends(direction).0 = Some(scan);
        self.advance(direction)
    }
}

impl Scan {
    #[inline]
    fn advance(&mut self) -> Result<bool, Box<StorageError>> {
        match self {
            Self::Stored(scan) => scan.advance(),
            Self::Transaction(scan, current) => scan.next_into(current),
        }
    }

    #[inline]
    fn entry(&self) -> Lent<'_> {
        match self {
            Self::Stored(scan) => scan.entry(),
            Self::Transaction(_, (key, value)) => (key, value),
        }
    }

    /// The current entry, to keep. Only its key can be read afterwards.
    #[inline]
    fn take_entry(&mut self) -> (Bytes, Bytes) {
        match self {
            Self::Stored(scan) => scan.owned_entry(),
            Self::Transaction(_, (key, value)) => (key.clone(), std::mem::take(value)),
        }
    }

    fn omit_values(&mut self) {
        match self {
            Self::Stored(scan) => scan.omit_values(),
            Self::Transaction(scan, _) => scan.omit_values(),
        }
    }
}

impl Iterator for Iter {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        self.step(Direction::Forward, Scan::take_entry)
    }

    /// Reads only the last entry.
    fn last(mut self) -> Option<Entry> {
        self.next_back()
    }
}

impl DoubleEndedIterator for Iter {
    fn next_back(&mut self) -> Option<Entry> {
        self.step(Direction::Reverse, Scan::take_entry)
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
