//! Ordered reads of one database.

use std::ops::Bound;

use bytes::{Buf, Bytes};
use kelp_redis::Kind;
use kelp_storage::{Direction, RangeIterator, StorageError};

use super::StateError;
use super::key::{RECORD, record_key};
use super::record::{Form, INDEXED_HEAD_BYTES, Record};
use super::view::StateView;
use crate::model::DecodeError;

/// Which records to read, and in which order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanRange {
    /// The database; other databases are never seen.
    pub database: u8,
    /// The lower bound of user keys.
    pub start: Bound<Bytes>,
    /// The upper bound of user keys. A range whose bounds cross is empty.
    pub end: Bound<Bytes>,
    /// From the end to the start.
    pub reverse: bool,
}

impl ScanRange {
    /// All keys of `database`, in order.
    pub const fn all(database: u8) -> Self {
        Self {
            database,
            start: Bound::Unbounded,
            end: Bound::Unbounded,
            reverse: false,
        }
    }

    pub(crate) fn into_engine_bounds(self) -> (Bound<Bytes>, Bound<Bytes>) {
        let database = self.database;
        let start = match self.start {
            Bound::Unbounded => Bound::Included(record_key(database, &[])),
            bound => bound.map(|key| record_key(database, &key)),
        };
        let end = match self.end {
            Bound::Unbounded => Bound::Excluded(match database.checked_add(1) {
                Some(next) => record_key(next, &[]),
                None => Bytes::from_static(&[RECORD + 1]),
            }),
            bound => bound.map(|key| record_key(database, &key)),
        };
        (start, end)
    }

    /// Whether the bounds cross, or meet in a key that one of them excludes.
    fn is_empty(&self) -> bool {
        match (&self.start, &self.end) {
            (Bound::Included(start), Bound::Included(end)) => start > end,
            (Bound::Included(start) | Bound::Excluded(start), Bound::Excluded(end))
            | (Bound::Excluded(start), Bound::Included(end)) => start >= end,
            (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        }
    }
}

/// An iterator over the live records of a range, each with its user key.
///
/// It reads ahead a little, may touch the disk, and ends after the first error. Collections are
/// passed over like expired records, unless [`Scan::with_collections`] is called. Without that call
/// or [`Scan::keys_only`], a string over the limit of a value is [`StateError::TooLarge`].
pub struct Scan {
    view: StateView,
    /// `None` when there is nothing more to read.
    entries: Option<RangeIterator>,
    has_collections: bool,
    values: Values,
    kind: Kind,
    is_too_long: bool,
}

/// The values that a scan returns. The others are empty.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Values {
    None,
    InRecords,
    All,
}

impl Scan {
    pub(super) fn new(view: StateView, range: ScanRange) -> Self {
        let direction = if range.reverse {
            Direction::Reverse
        } else {
            Direction::Forward
        };
        let entries =
            (!range.is_empty()).then(|| view.engine().range(range.into_engine_bounds(), direction));
        Self {
            view,
            entries,
            has_collections: false,
            values: Values::All,
            kind: Kind::String,
            is_too_long: false,
        }
    }

    /// Also yields collections, whose value is their encoded body, and strings over the limit of a
    /// value, whose value is empty.
    #[must_use]
    pub fn with_collections(self) -> Self {
        Self {
            has_collections: true,
            ..self
        }
    }

    /// For a caller that ignores values. That of a string in segments is then not read, and is empty.
    #[must_use]
    pub fn keys_only(self) -> Self {
        Self {
            values: self.values.min(Values::InRecords),
            ..self
        }
    }

    /// Like [`Scan::keys_only`], but all values are empty. A large record is then not read if its
    /// table has its head in the index.
    #[must_use]
    pub fn without_values(self) -> Self {
        Self {
            entries: self
                .entries
                .map(|entries| entries.needing_only_heads(INDEXED_HEAD_BYTES)),
            values: Values::None,
            ..self
        }
    }

    /// Decodes the record of an engine entry; `None` if it has expired.
    fn read(&mut self, key: &[u8], value: Bytes) -> Result<Option<Record>, StateError> {
        let (form, mut record) = Record::decode_at(key, value)?;
        let kind = form.kind();
        if kind != Kind::String && !self.has_collections {
            return Ok(None);
        }
        (self.kind, self.is_too_long) = (kind, false);
        if key.len() < 2 {
            return Err(StateError::corrupt(
                key,
                DecodeError::malformed("record key"),
            ));
        }
        if !self.view.is_live(&record)? {
            return Ok(None);
        }
        if self.values == Values::None
            || (form == Form::Segments && self.values == Values::InRecords)
        {
            record.value = Bytes::new();
        } else if form == Form::Segments {
            record = match self.view.assemble(key, record.clone()) {
                Err(StateError::TooLarge { .. }) if self.has_collections => {
                    self.is_too_long = true;
                    Record {
                        value: Bytes::new(),
                        ..record
                    }
                }
                assembled => assembled?,
            };
        }
        Ok(Some(record))
    }
}

impl Iterator for Scan {
    type Item = Result<(Bytes, Record), StateError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let read = match self.entries.as_mut()?.next() {
                None => Ok(None),
                Some(Err(error)) => Err(error.into()),
                Some(Ok((key, value))) => match self.read(&key, value) {
                    Ok(None) => continue,
                    found => found.map(|record| Some((user_key(key), record?))),
                },
            };
            if !matches!(read, Ok(Some(_))) {
                self.entries = None;
            }
            return read.transpose();
        }
    }
}

/// One step of a scan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ScanStep {
    /// A live record with its user key.
    Record(Bytes, Record),
    /// This many deleted or expired records were skipped, up to this user key.
    Passed(usize, Bytes),
}

/// A scan that yields while skipping deleted records, of which there may be millions in a row.
pub struct ScanSteps {
    scan: Scan,
    passed_max: usize,
    /// Expired records since the last step.
    expired: usize,
}

impl Scan {
    /// Also yields a step per `passed_max` (at least 1) consecutive deleted or expired records.
    pub fn steps(mut self, passed_max: usize) -> ScanSteps {
        let entries = self.entries.take();
        self.entries = entries.map(|entries| entries.pausing_after_deleted(passed_max));
        ScanSteps {
            scan: self,
            passed_max: passed_max.max(1),
            expired: 0,
        }
    }
}

impl ScanSteps {
    /// The type of the record that was returned last.
    pub fn kind(&self) -> Kind {
        self.scan.kind
    }

    /// Whether that record lacks its value, because it is a string over the limit of a value.
    pub fn is_too_long(&self) -> bool {
        self.scan.is_too_long
    }
}

impl Iterator for ScanSteps {
    type Item = Result<ScanStep, StateError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let read = match self.scan.entries.as_mut()?.next() {
                None => Ok(None),
                Some(Err(StorageError::ManyDeleted { through })) => {
                    return Some(Ok(ScanStep::Passed(self.passed_max, user_key(through))));
                }
                Some(Err(error)) => Err(error.into()),
                Some(Ok((key, value))) => match self.scan.read(&key, value) {
                    Ok(None) => {
                        self.expired += 1;
                        if self.expired < self.passed_max {
                            continue;
                        }
                        let passed = std::mem::take(&mut self.expired);
                        return Some(Ok(ScanStep::Passed(passed, user_key(key))));
                    }
                    found => found.map(|record| Some((user_key(key), record?))),
                },
            };
            if !matches!(read, Ok(Some(_))) {
                self.scan.entries = None;
            }
            self.expired = 0;
            let record = read.transpose()?;
            return Some(record.map(|(key, record)| ScanStep::Record(key, record)));
        }
    }
}

/// Strips the prefix from an engine key. A deleted key may be shorter than the prefix.
fn user_key(mut key: Bytes) -> Bytes {
    key.advance(2.min(key.len()));
    key
}
