//! Transactions as closures, which run again after a conflict.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use bytes::Bytes;

use super::{Isolation, Transaction};
use crate::base::direction::Direction;
use crate::base::durability::{Durability, WriteOptions};
use crate::base::error::StorageError;
use crate::entries::key_range::KeyRange;
use crate::keyspace::Keyspace;
use crate::keyspace::iter::Iter;
use crate::log::wal::group_commit::GroupCommit;

/// The default limit on attempts. Each conflict means that another write succeeded.
pub(super) const ATTEMPTS_MAX: usize = 1_000;

/// One run of the closure of [`Database::transaction`](crate::Database::transaction).
///
/// It is a [`Transaction`] whose `get` and `range` take the same arguments as those of a
/// [`Keyspace`]. The other calls come from the transaction.
#[derive(Debug)]
pub struct Attempt(Transaction);

impl Attempt {
    /// The value of `key`; see [`Transaction::get`].
    pub fn get(
        &mut self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<Bytes>, StorageError> {
        self.0.get(keyspace, key.as_ref())
    }

    /// The entries whose keys are in `range`; see [`Transaction::scan`].
    pub fn range(
        &mut self,
        keyspace: &Keyspace,
        range: impl KeyRange,
    ) -> Result<Iter, StorageError> {
        self.0.scan(keyspace, range)
    }
}

impl Deref for Attempt {
    type Target = Transaction;

    fn deref(&self) -> &Transaction {
        &self.0
    }
}

impl DerefMut for Attempt {
    fn deref_mut(&mut self) -> &mut Transaction {
        &mut self.0
    }
}

/// Options of [`Database::transaction_with`](crate::Database::transaction_with).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub struct TransactionOptions {
    isolation: Isolation,
    attempts_max: usize,
    write: Option<WriteOptions>,
}

impl Default for TransactionOptions {
    fn default() -> Self {
        Self {
            isolation: Isolation::Serializable,
            attempts_max: ATTEMPTS_MAX,
            write: None,
        }
    }
}

impl TransactionOptions {
    /// Sets the isolation level. Default [`Isolation::Serializable`].
    pub fn isolation(self, isolation: Isolation) -> Self {
        Self { isolation, ..self }
    }

    /// Sets how often the closure runs at most; 0 counts as 1. Default 1,000.
    pub fn attempts_max(self, attempts_max: usize) -> Self {
        Self {
            attempts_max,
            ..self
        }
    }

    /// Sets the options of the commit. Default: the strongest
    /// [`durability`](Keyspace::durability) of the keyspaces.
    pub fn write_options(self, options: WriteOptions) -> Self {
        let write = Some(options);
        Self { write, ..self }
    }

    /// Runs `work` and commits its writes, until there is no conflict.
    pub(crate) fn run<T, E: From<StorageError>>(
        self,
        log: &Arc<GroupCommit>,
        keyspaces: &[&Keyspace],
        mut work: impl FnMut(&mut Attempt) -> Result<T, E>,
    ) -> Result<T, E> {
        let durabilities = keyspaces.iter().map(|keyspace| keyspace.durability());
        let strongest = durabilities.fold(Durability::Buffered, Durability::strongest);
        let write = self.write.unwrap_or(WriteOptions::new(strongest));
        for _ in 0..self.attempts_max.max(1) {
            let mut attempt = Attempt(Transaction::new(
                Arc::clone(log),
                self.isolation,
                keyspaces,
            )?);
            let result = work(&mut attempt)?;
            match attempt.0.commit(write) {
                Ok(_) => return Ok(result),
                Err(StorageError::Conflict) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(StorageError::Conflict.into())
    }
}

/// Each of these is a transaction, so concurrent callers never get the same entry. They fail as
/// [`compare_and_set`](Self::compare_and_set) does.
impl Keyspace {
    /// Removes and returns the entry with the smallest key.
    #[doc(alias = "pop_min")]
    pub fn pop_first(&self) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.pop(Direction::Forward)
    }

    /// Removes and returns the entry with the largest key.
    #[doc(alias = "pop_max")]
    pub fn pop_last(&self) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        self.pop(Direction::Reverse)
    }

    fn pop(&self, direction: Direction) -> Result<Option<(Bytes, Bytes)>, StorageError> {
        TransactionOptions::default().run(self.required_log()?, &[self], |attempt| {
            let entry = attempt.part(self)?.first(direction)?;
            if let Some((key, _)) = &entry {
                attempt.delete(self, key.clone())?;
            }
            Ok(entry)
        })
    }
}
