//! Ingest: bulk-loads sorted data into tables or a store, bypassing the log and memtables.

mod store_load;

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

use kelp_seams::JobHandle;

use self::store_load::StoreLoad;
use crate::base::error::StorageError;
use crate::base::event::Event;
use crate::base::limits::{BATCH_BYTES_MAX, KEY_BYTES_MAX};
use crate::disk::file_number::FileNumber;
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::range_tombstone::RangeSet;
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::flush_control::FlushControl;
use crate::keyspace::subject::Subject;
use crate::keyspace::{Keyspace, Turn};
use crate::log::wal::group_commit::GroupCommit;
use crate::tables::catalog::{Catalog, Committed, TableChange};
use crate::tables::sstable::{BlockCache, EntryCursor, SstableReader};
use crate::tables::stores::StoreKind;
use crate::tables::version::Version;
use crate::upkeep::flush::TableOutput;

/// The limit on flush attempts while concurrent writes keep refilling the memtable.
const ROUNDS_MAX: usize = 100;

/// Writes that began before a turn may cost its first rounds.
const ROUNDS_PER_TURN: usize = 4;

/// A bulk load of sorted entries, from [`Database::ingest`](crate::Database::ingest). Each byte is
/// written once. [`finish`](Self::finish) makes all entries visible atomically; dropping the load
/// removes its files.
///
/// If a tree or hash keyspace has entries already, `finish` writes the load a second time, into them.
pub struct Ingest {
    keyspace: Keyspace,
    parts: IngestParts,
    /// For a tree or hash keyspace it has only the deleted keys.
    output: TableOutput,
    store: Option<StoreLoad>,
    last: Option<Vec<u8>>,
    /// The error that lost entries and so aborted the load.
    aborted: Option<StorageError>,
}

/// The dependencies of an ingest.
pub(crate) struct IngestParts {
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) commits: Arc<GroupCommit>,
    pub(crate) control: Arc<FlushControl>,
    /// Notified of new tables.
    pub(crate) compaction: JobHandle,
}

impl Ingest {
    pub(crate) fn new(keyspace: &Keyspace, parts: IngestParts, table_bytes: u64) -> Self {
        let version = Arc::clone(keyspace.sources().version());
        Self {
            keyspace: keyspace.clone(),
            output: TableOutput::new(&parts.catalog, &version, table_bytes, RangeSet::default()),
            store: StoreKind::of(keyspace.kind()).map(|kind| StoreLoad::new(&parts.catalog, kind)),
            parts,
            last: None,
            aborted: None,
        }
    }

    /// Adds an entry. Keys must be strictly ascending.
    ///
    /// # Errors
    /// [`StorageError::NotAscending`], [`StorageError::KeyTooLong`],
    /// [`StorageError::BatchTooLarge`], [`StorageError::DiskFull`]: the entry was not added.
    /// [`StorageError::Io`]: the load is aborted, and every later call returns the same error.
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), StorageError> {
        self.add_as(key, Kind::Put, value)
    }

    /// Adds the values and deletes of a `NUMBER.sst` file from another, closed database, a
    /// checkpoint or a backup. Its keys must follow all earlier ones. Every block is verified and
    /// rewritten with this keyspace's options.
    ///
    /// # Errors
    /// As for [`add`](Self::add). [`StorageError::Corruption`], [`StorageError::Io`]: the file is
    /// unreadable or not a table. The load is aborted if part of the file was added.
    /// [`StorageError::Unsupported`]: it deletes a range, which a hash keyspace cannot.
    pub fn add_table(&mut self, path: &Path) -> Result<(), StorageError> {
        self.check()?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let number = FileNumber::from_sstable_name(&name)
            .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "invalid table name"))?;
        let directory = path.parent().unwrap_or(Path::new(""));
        let cache = Arc::new(BlockCache::new(0));
        let vfs = &**self.parts.catalog.vfs();
        let table = Arc::new(SstableReader::open_any(vfs, directory, number, cache)?);
        let properties = table.properties();
        if self
            .last
            .as_ref()
            .is_some_and(|last| properties.smallest <= *last)
        {
            return Err(StorageError::NotAscending);
        }
        match &mut self.store {
            Some(store) => store.delete(&properties.deleted)?,
            None => self.output.delete(&properties.deleted),
        }
        let copied = self.copy(&table);
        self.last = Some(properties.largest.to_vec());
        copied.inspect_err(|error| self.aborted = Some(error.clone()))
    }

    fn copy(&mut self, table: &Arc<SstableReader>) -> Result<(), StorageError> {
        let mut cursor = EntryCursor::once(Arc::clone(table));
        cursor.seek_first()?;
        while let (Some((key, trailer)), Some(value)) = (cursor.entry(), cursor.value()) {
            self.add_as(key, trailer.kind(), &value)?;
            cursor.next()?;
        }
        Ok(())
    }

    fn check(&self) -> Result<(), StorageError> {
        self.aborted.clone().map_or(Ok(()), Err)
    }

    fn add_as(&mut self, key: &[u8], kind: Kind, value: &[u8]) -> Result<(), StorageError> {
        self.check()?;
        if self.last.as_ref().is_some_and(|last| *key <= **last) {
            return Err(StorageError::NotAscending);
        }
        if key.len() > KEY_BYTES_MAX {
            return Err(StorageError::KeyTooLong {
                bytes: key.len(),
                bytes_max: KEY_BYTES_MAX,
            });
        }
        if value.len() > BATCH_BYTES_MAX {
            return Err(StorageError::BatchTooLarge {
                bytes: value.len(),
                bytes_max: BATCH_BYTES_MAX,
            });
        }
        if !self
            .parts
            .commits
            .claim_space(key.len() + value.len(), || 0)
        {
            return Err(StorageError::DiskFull { is_visible: false });
        }
        // Table order, not the number, decides precedence. Tombstones and expiring values, which
        // become tombstones, need a nonzero number; the keyspace continues after it.
        let number = u64::from(kind != Kind::Put);
        let trailer = Trailer::new(SequenceNumber::new(number), kind);
        let added = match &mut self.store {
            Some(store) if kind != Kind::Delete => store.add(key, kind, value),
            _ => self.output.add(key, trailer, value),
        };
        if let Err(error) = added {
            self.aborted = Some(error.clone());
            return Err(error);
        }
        key.clone_into(self.last.get_or_insert_default());
        Ok(())
    }

    /// Makes all entries visible and durable atomically, after all earlier writes. Waits for the
    /// memtables to be flushed, so that the load is newer, and blocks writers for one manifest
    /// edit. If one wrote during that flush, they wait for a second one, as in a write stall.
    /// Writers of a tree or hash keyspace that has entries also wait until the load is merged.
    ///
    /// # Errors
    /// As for [`Keyspace::write_with`]. Nothing is visible then.
    pub fn finish(mut self) -> Result<(), StorageError> {
        if let Some(error) = self.aborted.take() {
            return Err(error);
        }
        if self.last.is_none() {
            return Ok(());
        }
        let (tables, parts) = (self.output.finish()?, &self.parts);
        let mut bytes = tables.iter().map(|table| table.bytes).sum();
        if let Some(mut load) = self.store.take() {
            let store = load.finish()?;
            bytes += store.meta().root.file_bytes;
            self.after_all_writes(|version, publish| {
                parts
                    .control
                    .while_open(|| load.commit(store, &tables, version, parts, publish))
            })?;
        } else {
            self.after_all_writes(|version, publish| {
                let change = TableChange {
                    added: tables.iter().map(|table| (0, table.clone())).collect(),
                    to_deepest: true,
                    ..TableChange::default()
                };
                let committed =
                    parts.edit(|| parts.catalog.commit(version.id(), change, publish))?;
                Ok(matches!(committed, Committed::Published(_)))
            })?;
            self.output.keep();
        }
        parts.compaction.notify();
        let notification = parts.catalog.events().notifier(|| Event::Ingested {
            keyspace: self.keyspace.name().to_owned(),
            bytes,
        });
        if let Some(callback) = notification {
            callback();
        }
        Ok(())
    }

    /// Calls `commit` with a version that has all writes, while writers are blocked. It returns
    /// whether the keyspace still existed.
    fn after_all_writes(
        &self,
        commit: impl FnOnce(&Version, Publish<'_>) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let keyspace = &self.keyspace;
        let (claimed, begun) = ([keyspace], self.parts.commits.now());
        let mut turn = None;
        for round in 0..ROUNDS_MAX {
            if round % ROUNDS_PER_TURN == 1 {
                let taken = self.parts.commits.now().saturating_duration_since(begun);
                turn.replace(Turn::of_load(&claimed, taken));
            }
            keyspace.flush_and_wait()?;
            // Before the writer lock, which a flush takes while it has this one.
            let has_store = StoreKind::of(keyspace.kind()).is_some();
            let update_lock = has_store.then(|| keyspace.lock_updates()).transpose()?;
            let replacement = keyspace.replace();
            let version = keyspace.version();
            if version.last_sequence() < replacement.newest()
                || keyspace
                    .sources()
                    .memtables()
                    .any(|memtable| !memtable.is_empty())
            {
                // A write arrived after the flush.
                continue;
            }
            if let Some(lock) = &update_lock {
                lock.end_tracking();
            }
            let _merging = has_store.then(|| Turn::of_merge(&claimed));
            let exists = commit(&version, &|version| replacement.publish(version))?;
            return exists.then_some(()).ok_or(StorageError::KeyspaceDropped);
        }
        Err(StorageError::Conflict)
    }
}

/// Makes the version with the load visible.
type Publish<'a> = &'a dyn Fn(&Arc<Version>);

impl IngestParts {
    /// Makes the manifest `edit` that commits a load.
    fn edit<T>(&self, edit: impl FnOnce() -> Result<T, StorageError>) -> Result<T, StorageError> {
        // Earlier writes to any keyspace must be durable before the load is.
        self.commits.sync_queued()?;
        edit().inspect_err(|_| {
            // A load that is reported as failed should not appear after a crash.
            if let Err(doubt) = self.catalog.settle() {
                tracing::warn!(%doubt, "a load that failed may appear after a crash");
            }
        })
    }
}

impl fmt::Debug for Ingest {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Ingest")
            .field("keyspace", &self.keyspace.name())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
