//! The store that a flush, a rewrite, a bulk load or a restore writes.

use std::sync::Arc;

use crate::base::error::StorageError;
use crate::base::ids::KeyspaceId;
use crate::disk::file_number::FileNumber;
use crate::entries::internal_key::Kind;
use crate::entries::range_tombstone::RangeSet;
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::Keyspace;
use crate::tables::catalog::{Catalog, Committed};
use crate::tables::stores::{ChangedKeys, Store, StoreKind, StoreWriter};
use crate::tables::version::Version;

/// The disk space allowed for one entry of a tree when space is scarce: a path of four pages, and
/// as much again for other writers.
const ENTRY_SPACE_BYTES: u64 = 32 << 10;

/// Writes the next state of a store. Dropping it gives back the disk space of what is not committed.
pub(super) struct StoreOutput {
    catalog: Arc<Catalog>,
    kind: StoreKind,
    /// The state to update; `None` for a new file.
    base: Option<Arc<Store>>,
    /// The ranges to delete from `base`.
    deleted: RangeSet,
    /// `None` before the first entry and after the last.
    writer: Option<StoreWriter>,
    created: Option<FileNumber>,
    /// How many more entries of this update the disk surely has space for.
    entries_left: u64,
    /// Whether an update of `base` has begun, and no manifest may name its result.
    may_have_grown: bool,
    /// The keys since the last commit, if a rewrite of this keyspace needs them.
    changed: Option<(Keyspace, ChangedKeys)>,
}

impl StoreOutput {
    pub(super) fn new(
        catalog: &Arc<Catalog>,
        kind: StoreKind,
        base: Option<Arc<Store>>,
        deleted: RangeSet,
    ) -> Self {
        Self {
            catalog: Arc::clone(catalog),
            kind,
            base,
            deleted,
            writer: None,
            created: None,
            entries_left: u64::MAX,
            may_have_grown: false,
            changed: None,
        }
    }

    /// Has each commit report its keys to the rewrite of `keyspace`, if one is running.
    pub(super) fn track_for(&mut self, keyspace: &Keyspace) {
        let begin = || (keyspace.detached(), ChangedKeys::new(self.deleted.clone()));
        self.changed = keyspace.tracks_changes().then(begin);
    }

    /// Begins an update of `store`, the finished state of the new file, which is not committed yet.
    pub(super) fn amend(&mut self, store: &Store, deleted: RangeSet) -> Result<(), StorageError> {
        self.writer = Some(StoreWriter::update(store, deleted)?);
        Ok(())
    }

    /// Sets or deletes a key. Keys must be strictly ascending for a tree.
    pub(super) fn add(&mut self, key: &[u8], kind: Kind, value: &[u8]) -> Result<(), StorageError> {
        if let Some((_, changed)) = &mut self.changed {
            changed.add(key);
        }
        if let Some(writer) = &mut self.writer {
            self.entries_left = self.entries_left.saturating_sub(1);
            return writer.apply(key, kind, value);
        }
        let writer = self.begin()?;
        self.writer.insert(writer).apply(key, kind, value)
    }

    /// Syncs what is written so far.
    pub(super) fn sync(&self) -> Result<(), StorageError> {
        self.writer.as_ref().map_or(Ok(()), StoreWriter::sync)
    }

    /// Instead of entries and `finish`: see [`Store::shrink`].
    pub(super) fn shrink(&mut self) -> Result<(Store, bool), StorageError> {
        let base = Arc::clone(self.base.as_ref().expect("only an existing store shrinks"));
        self.prepare_update(&base)?;
        self.may_have_grown = true;
        base.shrink(self.catalog.space().merge_bytes_max(0) / 2)
    }

    /// Makes the new state, and the name of a new file, durable.
    pub(super) fn finish(&mut self) -> Result<Store, StorageError> {
        let writer = self.writer.take().map_or_else(|| self.begin(), Ok)?;
        let store = writer.finish()?;
        if self.created.is_some() {
            let directory = self.catalog.directory();
            let synced = self.catalog.vfs().sync_dir(directory);
            synced.map_err(|error| StorageError::from(error).at("sync", directory))?;
        }
        Ok(store)
    }

    /// Commits the finished `store`; see [`Catalog::commit_store`]. Returns the new version, which
    /// later entries update, or `None` if keyspace `id` is gone.
    pub(super) fn commit(
        &mut self,
        id: KeyspaceId,
        store: Store,
        last: SequenceNumber,
        publish: impl FnOnce(&Arc<Version>),
    ) -> Result<Option<Arc<Version>>, StorageError> {
        self.may_have_grown = false;
        let committed = self.catalog.commit_store(id, store, last, publish)?;
        let Committed::Published(version) = committed else {
            return Ok(None);
        };
        if let Some((keyspace, changed)) = &mut self.changed {
            keyspace.note_changed(&std::mem::take(changed));
        }
        (self.created, self.base) = (None, version.store().cloned());
        Ok(Some(version))
    }

    /// Keeps the new file, which the caller now owns.
    pub(super) fn keep(mut self) {
        self.created = None;
    }

    /// Whether the entries so far should be committed, so that the next ones can use the pages that
    /// they have freed. An update of a tree may need as much space as the tree has; without this,
    /// a nearly full disk could not take the deletes that are to free it.
    pub(super) fn is_part_full(&self) -> bool {
        self.writer.is_some() && self.entries_left == 0
    }

    fn begin(&mut self) -> Result<StoreWriter, StorageError> {
        if let Some(base) = &self.base {
            self.prepare_update(base)?;
            self.entries_left = self.entries_max(base)?;
            self.may_have_grown = true;
            return StoreWriter::update(base, std::mem::take(&mut self.deleted));
        }
        let file = self.catalog.next_store(self.kind);
        // Record the number first: a failed create may still leave a file.
        self.created = Some(file.number());
        StoreWriter::create(file)
    }

    fn prepare_update(&self, base: &Store) -> Result<(), StorageError> {
        // The update overwrites the state of a failed edit, which a crash could bring back.
        self.catalog.settle()?;
        // Another process must not be able to fill the disk.
        let are_kept = !self.catalog.space().is_scarce();
        Ok(base.file().look_for_readers(are_kept)?)
    }

    /// How many entries an update of `base` may have.
    fn entries_max(&self, base: &Store) -> Result<u64, StorageError> {
        let disk = self.catalog.space();
        let mut space = disk.merge_bytes_max(0);
        if !base.has_older_reader() {
            space = space.saturating_add(base.free_bytes());
        } else if disk.has_only_log_space() {
            // An update would free nothing until that reader is gone.
            return Err(StorageError::DiskFull { is_visible: false });
        }
        let is_scarce = self.kind == StoreKind::Tree && space / 2 < base.meta().root.used_bytes;
        Ok(if is_scarce {
            space / ENTRY_SPACE_BYTES
        } else {
            u64::MAX
        })
    }
}

impl Drop for StoreOutput {
    fn drop(&mut self) {
        self.writer = None;
        if let Some(base) = self.base.as_ref().filter(|_| self.may_have_grown)
            && !self.catalog.is_closed()
        {
            base.trim();
        }
        if let Some(number) = self.created {
            self.catalog.discard_store(number);
        }
    }
}
