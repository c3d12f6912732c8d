//! Optimistic transactions.
//!
//! A transaction reads a snapshot from its start, plus its own writes, and blocks no other writer.
//! Its commit fails if one of its keys was written in the meantime; the caller then retries.

pub(super) mod recent_writes;

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Peekable;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use crate::base::direction::Direction;
use crate::base::durability::WriteOptions;
use crate::base::error::StorageError;
use crate::entries::batch::WriteBatch;
use crate::keyspace::read_view::{RangeIterator, ReadView};
use crate::keyspace::{Keyspace, Logged, WriteTracking, write};
use crate::log::wal::group_commit::GroupCommit;

/// The isolation level of a transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Isolation {
    /// Snapshot isolation: the first committer of a key wins. Two transactions that read the same
    /// keys and write different ones may both commit (write skew).
    #[default]
    Snapshot,
    /// Reads are checked for conflicts too, so transactions appear to run one after another.
    Serializable,
}

type Bounds = (Bound<Bytes>, Bound<Bytes>);

/// A transaction from [`Database::begin`](crate::Database::begin). Dropping it rolls it back.
pub struct Transaction {
    log: Arc<GroupCommit>,
    isolation: Isolation,
    /// Sorted by keyspace name.
    parts: Vec<Part>,
}

struct Part {
    keyspace: Keyspace,
    view: ReadView,
    tracking: WriteTracking,
    writes: BTreeMap<Bytes, Option<Bytes>>,
    /// The read set, kept only for serializable transactions.
    reads: Vec<Bounds>,
}

impl Transaction {
    pub(crate) fn new(
        log: Arc<GroupCommit>,
        isolation: Isolation,
        keyspaces: &[&Keyspace],
    ) -> Result<Self, StorageError> {
        let begun = write::begin(&log, keyspaces)?;
        let part = |(keyspace, view, tracking)| Part {
            keyspace,
            view,
            tracking,
            writes: BTreeMap::new(),
            reads: Vec::new(),
        };
        Ok(Self {
            log,
            isolation,
            parts: begun.into_iter().map(part).collect(),
        })
    }

    /// The value of `key`, as the transaction has written it or as it was when it began.
    ///
    /// # Errors
    /// As for [`ReadView::get`]. [`StorageError::NotInTransaction`]: it was begun without `keyspace`.
    pub fn get(&mut self, keyspace: &Keyspace, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let isolation = self.isolation;
        let part = self.part(keyspace)?;
        if let Some(written) = part.writes.get(key) {
            return Ok(written.clone());
        }
        if isolation == Isolation::Serializable {
            let key = Bytes::copy_from_slice(key);
            part.reads
                .push((Bound::Included(key.clone()), Bound::Included(key)));
        }
        part.view.get(key)
    }

    /// The entries between two bounds, as [`get`](Self::get) sees them.
    ///
    /// # Errors
    /// [`StorageError::NotInTransaction`]: it was begun without `keyspace`.
    pub fn range(
        &mut self,
        keyspace: &Keyspace,
        bounds: Bounds,
        direction: Direction,
    ) -> Result<TransactionRange, StorageError> {
        let isolation = self.isolation;
        let part = self.part(keyspace)?;
        if isolation == Isolation::Serializable {
            part.reads.push(bounds.clone());
        }
        let inside = |key: &Bytes| std::ops::RangeBounds::<Bytes>::contains(&bounds, key);
        let written = part.writes.iter().filter(|(key, _)| inside(key));
        let mut written: Vec<_> = written
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        if direction == Direction::Reverse {
            written.reverse();
        }
        Ok(TransactionRange {
            stored: part.view.range(bounds, direction).peekable(),
            written: written.into_iter().peekable(),
            direction,
        })
    }

    /// Sets `key` to `value` on commit.
    ///
    /// # Errors
    /// [`StorageError::NotInTransaction`]: it was begun without `keyspace`.
    pub fn put(
        &mut self,
        keyspace: &Keyspace,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<(), StorageError> {
        let part = self.part(keyspace)?;
        part.writes.insert(key.into(), Some(value.into()));
        Ok(())
    }

    /// Deletes `key` on commit.
    ///
    /// # Errors
    /// [`StorageError::NotInTransaction`]: it was begun without `keyspace`.
    pub fn delete(
        &mut self,
        keyspace: &Keyspace,
        key: impl Into<Bytes>,
    ) -> Result<(), StorageError> {
        self.part(keyspace)?.writes.insert(key.into(), None);
        Ok(())
    }

    /// Applies all writes atomically and waits for the durability in `options`.
    ///
    /// # Errors
    /// [`StorageError::Conflict`]: a conflicting write came first; nothing was written, and the
    /// transaction may be retried. Otherwise as for [`Keyspace::write_with`].
    pub fn commit(self, options: WriteOptions) -> Result<Logged, StorageError> {
        let (mut parts, mut checks) = (Vec::new(), Vec::new());
        let writes = self.parts.iter().any(|part| !part.writes.is_empty());
        for part in self.parts {
            let mut batch = WriteBatch::new();
            let mut reads = part.reads;
            for (key, value) in part.writes {
                reads.push((Bound::Included(key.clone()), Bound::Included(key.clone())));
                match value {
                    Some(value) => batch.put(key, value),
                    None => batch.delete(key),
                }
            }
            // A read-only transaction saw a consistent snapshot and needs no check.
            if writes && !reads.is_empty() {
                parts.push((part.keyspace, batch));
                checks.push((part.tracking, reads));
            }
        }
        write::write_atomically(&self.log, &parts, options, || {
            let mut all = checks.iter();
            let is_late = all
                .any(|(tracking, reads)| reads.iter().any(|bounds| tracking.was_written(bounds)));
            if is_late {
                return Err(StorageError::Conflict);
            }
            Ok(())
        })
    }

    fn part(&mut self, keyspace: &Keyspace) -> Result<&mut Part, StorageError> {
        let mut parts = self.parts.iter_mut();
        let part = parts.find(|part| part.keyspace.is(keyspace));
        part.ok_or(StorageError::NotInTransaction)
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keyspaces = self.parts.iter().map(|part| part.keyspace.name());
        formatter
            .debug_struct("Transaction")
            .field("isolation", &self.isolation)
            .field("keyspaces", &keyspaces.collect::<Vec<_>>())
            .finish_non_exhaustive()
    }
}

/// A scan over what a transaction sees. It does not see what is written after it was made.
pub struct TransactionRange {
    stored: Peekable<RangeIterator>,
    written: Peekable<std::vec::IntoIter<(Bytes, Option<Bytes>)>>,
    direction: Direction,
}

impl Iterator for TransactionRange {
    type Item = Result<(Bytes, Bytes), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let (written, stored) = match (self.written.peek(), self.stored.peek()) {
                (None, _) | (_, Some(Err(_))) => return self.stored.next(),
                (Some((written, _)), None) => (written, None),
                (Some((written, _)), Some(Ok((stored, _)))) => (written, Some(stored)),
            };
            let order = stored.map(|stored| match self.direction {
                Direction::Forward => stored.cmp(written),
                Direction::Reverse => written.cmp(stored),
            });
            match order {
                Some(std::cmp::Ordering::Less) => return self.stored.next(),
                // The transaction's own write wins.
                Some(std::cmp::Ordering::Equal) => drop(self.stored.next()),
                _ => {}
            }
            if let Some((key, Some(value))) = self.written.next() {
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

/// The outcome of [`Keyspace::compare_and_set`].
#[derive(Clone, Debug)]
pub enum Swap {
    /// The key has the new value.
    Done(Logged),
    /// The key is unchanged, because it has this value instead of the expected one.
    Differs(Option<Bytes>),
}

/// The limit on attempts under contention. Each conflict means that another write succeeded.
const SWAPS_MAX: usize = 1_000;

impl Keyspace {
    /// Sets `key` to `new` if its value is `expected`. `None` means absent.
    ///
    /// # Errors
    /// As for [`write_with`](Self::write_with). [`StorageError::WrongKind`]: the keyspace is not in the write-ahead log.
    /// [`StorageError::Conflict`]: others write the key all the time.
    pub fn compare_and_set(
        &self,
        key: &[u8],
        expected: Option<&[u8]>,
        new: Option<&[u8]>,
        options: WriteOptions,
    ) -> Result<Swap, StorageError> {
        let log = self
            .log()
            .ok_or(StorageError::WrongKind { is_logged: false })?;
        let mut result = Err(StorageError::Conflict);
        for _ in 0..SWAPS_MAX {
            let mut transaction = Transaction::new(Arc::clone(log), Isolation::Snapshot, &[self])?;
            let found = transaction.get(self, key)?;
            if found.as_deref() != expected {
                return Ok(Swap::Differs(found));
            }
            let key = Bytes::copy_from_slice(key);
            match new {
                Some(new) => transaction.put(self, key, Bytes::copy_from_slice(new))?,
                None => transaction.delete(self, key)?,
            }
            result = transaction.commit(options).map(Swap::Done);
            if !matches!(result, Err(StorageError::Conflict)) {
                break;
            }
        }
        result
    }
}

#[cfg(test)]
mod tests;
