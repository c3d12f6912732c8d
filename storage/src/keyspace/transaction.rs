//! Optimistic transactions.
//!
//! A transaction reads a snapshot from its start, plus its own writes, and blocks no other writer.
//! Its commit fails if one of its keys was written in the meantime; the caller then retries.
//! One that is retried again and again gets [its turn](turns).

mod calls;
mod pending_writes;
mod range;
pub(super) mod recent_writes;
pub(super) mod turns;
mod updates;
mod write_transaction;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

pub(crate) use self::pending_writes::PendingWrites;
pub(crate) use self::range::TransactionRange;
use self::write_transaction::ATTEMPTS_MAX;
pub use self::write_transaction::{TransactionOptions, WriteTransaction};
use crate::base::durability::WriteOptions;
use crate::base::error::StorageError;
use crate::entries::key_range::Bounds;
use crate::keyspace::read_view::ReadView;
use crate::keyspace::unsynced::UnsyncedReads;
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

/// A transaction from [`Database::begin`](crate::Database::begin). Dropping it rolls it back.
pub struct Transaction {
    log: Arc<GroupCommit>,
    isolation: Isolation,
    /// Sorted by keyspace name.
    parts: Vec<Part>,
    unsynced: UnsyncedReads,
}

struct Part {
    keyspace: Keyspace,
    view: ReadView,
    tracking: WriteTracking,
    /// Shared with open scans, and copied by a write while there are some.
    writes: Arc<PendingWrites>,
    /// The read set, kept only for serializable transactions.
    reads: Option<Vec<Bounds>>,
}

impl Part {
    fn note_read(&mut self, bounds: impl FnOnce() -> Bounds) {
        if let Some(reads) = &mut self.reads {
            reads.push(bounds());
        }
    }
}

impl Transaction {
    pub(crate) fn new(
        log: Arc<GroupCommit>,
        isolation: Isolation,
        keyspaces: &[&Keyspace],
    ) -> Result<Self, StorageError> {
        let (begun, unsynced) = write::begin(&log, keyspaces)?;
        let part = |(keyspace, view, tracking)| Part {
            keyspace,
            view,
            tracking,
            writes: Arc::default(),
            reads: (isolation == Isolation::Serializable).then(Vec::new),
        };
        Ok(Self {
            log,
            isolation,
            parts: begun.into_iter().map(part).collect(),
            unsynced,
        })
    }

    /// The value of `key`, as the transaction has written it or as it was when it began.
    ///
    /// # Errors
    /// As for [`ReadView::get`]. [`StorageError::NotInTransaction`]: it was begun without `keyspace`.
    pub fn get(&mut self, keyspace: &Keyspace, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        Ok(self.get_with_ttl(keyspace, key)?.map(|(value, _)| value))
    }

    /// Applies all writes atomically and waits for the durability in `options`.
    ///
    /// # Errors
    /// [`StorageError::Conflict`]: a conflicting write came first; nothing was written, and the
    /// transaction may be retried. Otherwise as for [`Keyspace::write_with`].
    pub fn commit(mut self, options: WriteOptions) -> Result<Logged, StorageError> {
        let (mut parts, mut checks) = (Vec::new(), Vec::new());
        let writes = self.parts.iter().any(|part| !part.writes.is_empty());
        if writes {
            self.unsynced.disregard();
        }
        self.unsynced.wait()?;
        for part in self.parts {
            let mut reads = part.reads.unwrap_or_default();
            let batch = Arc::unwrap_or_clone(part.writes).into_batch(&mut reads);
            // A read-only transaction saw a consistent snapshot and needs no check.
            if writes && !reads.is_empty() {
                parts.push((part.keyspace, batch));
                checks.push((part.tracking, reads));
            }
        }
        write::write_atomically(&self.log, &mut parts, options, || {
            let mut all = checks.iter();
            let is_late = all
                .any(|(tracking, reads)| reads.iter().any(|bounds| tracking.was_written(bounds)));
            if is_late {
                return Err(StorageError::Conflict);
            }
            Ok(())
        })
    }

    fn writes(&mut self, keyspace: &Keyspace) -> Result<&mut PendingWrites, StorageError> {
        Ok(Arc::make_mut(&mut self.part(keyspace)?.writes))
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

/// The outcome of [`Keyspace::compare_and_set`].
#[derive(Clone, Debug)]
pub enum Swap {
    /// The key has the new value.
    Done(Logged),
    /// The key is unchanged, because it has this value instead of the expected one.
    Differs(Option<Bytes>),
}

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
        let log = self.required_log()?;
        let mut result = Err(StorageError::Conflict);
        for _ in 0..ATTEMPTS_MAX {
            let mut transaction = Transaction::new(Arc::clone(log), Isolation::Snapshot, &[self])?;
            let found = transaction.get(self, key)?;
            if found.as_deref() != expected {
                transaction.unsynced.wait()?;
                return Ok(Swap::Differs(found));
            }
            match new {
                Some(new) => transaction.insert(self, key, new)?,
                None => transaction.remove(self, key)?,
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
