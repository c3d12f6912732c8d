//! A transaction with the signatures of a keyspace, and the loop that retries it after a conflict.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::turns::Turn;
use super::{Isolation, Transaction};
use crate::base::durability::{Durability, WriteOptions};
use crate::base::error::StorageError;
use crate::base::event;
use crate::entries::key_range::KeyRange;
use crate::keyspace::Keyspace;
use crate::keyspace::iter::Iter;
use crate::log::wal::group_commit::GroupCommit;

/// The default limit on attempts. Each conflict means that another write succeeded.
pub(super) const ATTEMPTS_MAX: usize = 1_000;

/// So many attempts let other writers go on. Then the transaction takes a turn for as many.
const ATTEMPTS_PER_TURN: usize = 3;

/// A transaction from [`Database::write_transaction`](crate::Database::write_transaction), or in
/// the closure of [`Database::transaction`](crate::Database::transaction). Dropping it rolls it back.
///
/// It is a [`Transaction`] whose `get` and `range` take the same arguments as those of a
/// [`Keyspace`], and whose `commit` needs no options. The other calls come from the transaction.
#[derive(Debug)]
#[must_use = "nothing is written without `commit`"]
pub struct WriteTransaction {
    transaction: Transaction,
    write: WriteOptions,
}

impl WriteTransaction {
    /// Applies all writes atomically; see [`Transaction::commit`].
    ///
    /// # Errors
    /// [`StorageError::Conflict`]: nothing was written, and a new transaction may succeed.
    pub fn commit(self) -> Result<(), StorageError> {
        self.transaction.commit(self.write).map(drop)
    }

    /// The value of `key`; see [`Transaction::get`].
    pub fn get(
        &mut self,
        keyspace: &Keyspace,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<Bytes>, StorageError> {
        self.transaction.get(keyspace, key.as_ref())
    }

    /// The entries whose keys are in `range`; see [`Transaction::scan`].
    pub fn range(
        &mut self,
        keyspace: &Keyspace,
        range: impl KeyRange,
    ) -> Result<Iter, StorageError> {
        self.transaction.scan(keyspace, range)
    }
}

impl Deref for WriteTransaction {
    type Target = Transaction;

    fn deref(&self) -> &Transaction {
        &self.transaction
    }
}

impl DerefMut for WriteTransaction {
    fn deref_mut(&mut self) -> &mut Transaction {
        &mut self.transaction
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

    pub(crate) fn begin(
        self,
        log: &Arc<GroupCommit>,
        keyspaces: &[&Keyspace],
    ) -> Result<WriteTransaction, StorageError> {
        let durabilities = keyspaces.iter().map(|keyspace| keyspace.durability());
        let strongest = durabilities.fold(Durability::Buffered, Durability::strongest);
        Ok(WriteTransaction {
            transaction: Transaction::new(Arc::clone(log), self.isolation, keyspaces)?,
            write: self.write.unwrap_or(WriteOptions::new(strongest)),
        })
    }

    /// Runs `work` and commits its writes, until there is no conflict.
    pub(crate) fn run<T, E: From<StorageError>>(
        self,
        log: &Arc<GroupCommit>,
        keyspaces: &[&Keyspace],
        mut work: impl FnMut(&mut WriteTransaction) -> Result<T, E>,
    ) -> Result<T, E> {
        let (mut turn, mut longest) = (None, Duration::ZERO);
        for count in 0..self.attempts_max.max(1) {
            // A write that began before the claim may cost the first attempt, so a turn has several.
            if count > 0 && count % ATTEMPTS_PER_TURN == 0 && !event::is_notifying() {
                drop(turn.take());
                turn = Some(Turn::take(keyspaces, longest));
            }
            let begun = (count > 0).then(|| log.now());
            let mut attempt = self.begin(log, keyspaces)?;
            let result = work(&mut attempt)?;
            if let Some(begun) = begun {
                longest = longest.max(log.now().saturating_duration_since(begun));
            }
            match attempt.commit() {
                Ok(()) => return Ok(result),
                Err(StorageError::Conflict) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(StorageError::Conflict.into())
    }
}
