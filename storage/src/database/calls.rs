//! The calls of a database that take their options from the keyspace handles.

use std::sync::Arc;

use super::{Database, ReadOnlyDatabase};
use crate::base::error::StorageError;
use crate::keyspace::transaction::{TransactionOptions, WriteTransaction};
use crate::keyspace::{AtomicBatch, Handle, Keyspace, Snapshot, write};

impl Database {
    /// Blocks until all writes so far are on disk, except those to unlogged keyspaces.
    ///
    /// # Errors
    /// As for [`Logged::persist`](crate::Logged::persist).
    #[doc(alias = "persist")]
    pub fn sync(&self) -> Result<(), StorageError> {
        self.shared.commits.sync_queued()
    }

    /// An empty batch for several keyspaces; [`AtomicBatch::commit`] writes it.
    pub fn batch(&self) -> AtomicBatch {
        AtomicBatch::new()
    }

    /// Runs `work` as a serializable transaction on `keyspaces`, commits it and returns its
    /// result. After a conflict `work` runs again, so it should have no other effects. If it
    /// returns an error, nothing is written. After three conflicts, other threads wait for it before
    /// they write to `keyspaces`.
    ///
    /// ```
    /// # let path = tempfile::tempdir()?;
    /// # let database = kelp_storage::Database::builder(&path).open()?;
    /// let (open, done) = (database.keyspace("open")?, database.keyspace("done")?);
    /// open.insert("task 1", "water the plants")?;
    /// database.transaction(&[&open, &done], |transaction| {
    ///     if let Some(task) = transaction.get(&open, "task 1")? {
    ///         transaction.remove(&open, "task 1")?;
    ///         transaction.insert(&done, "task 1", task)?;
    ///     }
    ///     Ok(())
    /// })?;
    /// assert!(open.is_empty()? && done.contains_key("task 1")?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// [`StorageError::Conflict`]: 1,000 attempts in a row had a conflict. Otherwise as for
    /// [`begin`](Self::begin) and [`Keyspace::write_with`].
    pub fn transaction<T>(
        &self,
        keyspaces: &[&Keyspace],
        work: impl FnMut(&mut WriteTransaction) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.transaction_with(keyspaces, TransactionOptions::default(), work)
    }

    /// Like [`transaction`](Self::transaction), with `options` and with the caller's error type.
    pub fn transaction_with<T, E: From<StorageError>>(
        &self,
        keyspaces: &[&Keyspace],
        options: TransactionOptions,
        work: impl FnMut(&mut WriteTransaction) -> Result<T, E>,
    ) -> Result<T, E> {
        self.shared.damage.check_process()?;
        options.run(&self.shared.commits, keyspaces, work)
    }

    /// Begins a serializable transaction on `keyspaces`, for a caller that commits it and handles
    /// conflicts itself. The commit has the strongest [`durability`](Keyspace::durability) of them.
    ///
    /// # Errors
    /// As for [`begin`](Self::begin).
    #[doc(alias = "write_tx", alias = "begin_write")]
    pub fn write_transaction(
        &self,
        keyspaces: &[&Keyspace],
    ) -> Result<WriteTransaction, StorageError> {
        self.shared.damage.check_process()?;
        TransactionOptions::default().begin(&self.shared.commits, keyspaces)
    }

    /// Whether keyspace `name` exists. Unlike [`keyspace`](Self::keyspace), it creates none.
    pub fn keyspace_exists(&self, name: &str) -> bool {
        self.shared.catalog.options_of(name).is_some()
    }

    /// Returns snapshots of `keyspaces` at one point in time, in order. Waits for writes in flight.
    pub fn snapshots<const N: usize>(&self, keyspaces: [&Keyspace; N]) -> [Snapshot; N] {
        let views = write::views(&keyspaces);
        std::array::from_fn(|index| views[index].clone().into())
    }

    /// Prepares a keyspace's handle for the caller.
    pub(super) fn for_caller(&self, keyspace: Keyspace) -> Keyspace {
        let database = || Arc::clone(&self.shared) as Arc<dyn Send + Sync>;
        keyspace.with_handle(Handle {
            durability: self.durability,
            _database: self.is_held_by_keyspaces.then(database),
        })
    }
}

impl ReadOnlyDatabase {
    /// The [`view`](Self::view) of keyspace `name`, with the reads of a [`Keyspace`].
    pub fn snapshot(&self, name: &str) -> Option<Snapshot> {
        self.view(name).map(Snapshot::from)
    }
}
