//! The catalog: the table sets of all keyspaces.
//!
//! Only the catalog changes the current [`Version`] of a keyspace. Each change is one atomic
//! manifest edit, which is durable before the new version is published. Flush, compaction and
//! install make their tables durable before they request the edit.

mod commit;
mod dead_files;
mod keyspaces;
mod open;
mod options;
mod replay;
mod stored_options;
mod stores;
mod tail;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use kelp_seams::{Completion, WallMillis};

use crate::base::error::{Corruption, OpenError, StorageError};
use crate::base::event::Events;
use crate::base::guarded_clock::GuardedClock;
use crate::base::ids::KeyspaceId;
use crate::base::metrics::StorageMetrics;
use crate::disk::disk_space::DiskSpace;
use crate::disk::file_number::FileNumber;
use crate::disk::vfs::Vfs;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::manifest::{
    CURRENT_NAME, Edit, ManifestCounters, ManifestPart, ManifestWriter, Record, load_current,
};
use crate::tables::sstable::{Birth, BlockCache, SstableOptions};
use crate::tables::table::{Table, TableMeta};
use crate::tables::version::Version;

use crate::base::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::base::sync::{Mutex, MutexGuard, TryLockError, lock};
pub(crate) use dead_files::DeadFiles;
pub(crate) use open::{CatalogRecovery, CatalogSetup};
pub use options::{CompactionStyle, KeyspaceOptions};
pub(crate) use stored_options::StoredOptions;
pub(crate) use tail::{CatalogTail, Continuity, NamedVersion};

/// Tables per edit when the full state is written: a few hundred kilobytes with typical keys.
const STATE_TABLES_PER_EDIT: usize = 1024;

/// A change to the tables of one keyspace.
#[derive(Debug, Default)]
pub(crate) struct TableChange {
    /// New tables with their levels, oldest first; they and their names are durable already.
    pub(crate) added: Vec<(usize, TableMeta)>,
    /// The replaced tables, with their levels.
    pub(crate) removed: Vec<(usize, FileNumber)>,
    /// The last sequence number that the tables now cover. It never decreases.
    pub(crate) last_sequence: Option<SequenceNumber>,
    /// Whether to place the new tables in the deepest level that has no overlap above it.
    pub(crate) to_deepest: bool,
}

/// The outcome of an edit.
#[derive(Debug)]
pub(crate) enum Committed {
    /// It is durable, and this is the new version.
    Published(Arc<Version>),
    /// The keyspace or a table to remove is gone. Nothing changed; the caller discards its tables.
    Declined,
}

/// The result of a non-blocking read of the catalog.
pub(crate) enum Locked<T> {
    Got(T),
    /// An edit is in progress.
    Busy,
}

/// The versions of all keyspaces of a database.
pub(crate) struct Catalog {
    setup: CatalogSetup,
    /// The number that the next file gets.
    next_number: AtomicU64,
    dead_files: Arc<DeadFiles>,
    manifest: Arc<ManifestCounters>,
    /// The clock for expiry. Edits persist its time once it has been used.
    time: Arc<GuardedClock>,
    events: Arc<Events>,
    space: Arc<DiskSpace>,
    /// The [`SstableOptions::head_bytes`] of new tables.
    head_bytes: Mutex<u8>,
    /// Held over a write and sync of the manifest, never over reading or writing tables.
    inner: Mutex<Inner>,
    /// Once set, another process may own the directory. Set with `inner` locked.
    closed: AtomicBool,
}

/// Invariants:
/// - Keyspace names are unique.
/// - All IDs are below `next_keyspace`.
struct Inner {
    writer: ManifestWriter,
    keyspaces: BTreeMap<KeyspaceId, Entry>,
    /// An index of `keyspaces` by name.
    ids: BTreeMap<Arc<str>, KeyspaceId>,
    next_keyspace: KeyspaceId,
    /// The last time that expired anything, or might have.
    time: Option<WallMillis>,
}

struct Entry {
    name: Arc<str>,
    version: Arc<Version>,
}

impl Catalog {
    /// Allocates an unused file number.
    pub(crate) fn next_number(&self) -> FileNumber {
        FileNumber::new(self.next_number.fetch_add(1, Ordering::Relaxed))
    }

    /// An exclusive upper bound on all allocated numbers.
    pub(crate) fn numbers_end(&self) -> FileNumber {
        FileNumber::new(self.next_number.load(Ordering::Relaxed))
    }

    /// The birth of a table that this database writes under `number`.
    pub(crate) fn birth(&self, number: FileNumber) -> Birth {
        let origin = self.setup.origin;
        Birth { origin, number }
    }

    pub(crate) fn index_value_heads(&self, head_bytes: u8) {
        *lock(&self.head_bytes) = head_bytes;
    }

    pub(crate) fn table_options(&self, version: &Version, level: usize) -> SstableOptions {
        let mut options = version.options().table(level);
        if self.cache().table_memory().is_scarce() {
            options = options.with_small_root();
        }
        SstableOptions {
            head_bytes: *lock(&self.head_bytes),
            ..options
        }
    }

    pub(crate) fn events(&self) -> &Arc<Events> {
        &self.events
    }

    pub(crate) fn space(&self) -> &Arc<DiskSpace> {
        &self.space
    }

    /// The clock for expiry.
    pub(crate) fn time(&self) -> &Arc<GuardedClock> {
        &self.time
    }

    pub(crate) fn vfs(&self) -> &Arc<dyn Vfs> {
        &self.setup.vfs
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.setup.directory
    }

    pub(crate) fn cache(&self) -> &Arc<BlockCache> {
        &self.setup.cache
    }

    /// Writes the current state as the first manifest of `directory`. Returns its versions, which
    /// pin their tables, and the result of `inspect`, which runs under the same lock.
    pub(crate) fn write_state<T>(
        &self,
        directory: &Path,
        inspect: impl FnOnce() -> Result<T, StorageError>,
    ) -> Result<(Vec<Arc<Version>>, T), StorageError> {
        let inner = self.lock();
        let number = self.next_number();
        let mut writer = self.setup.manifest_writer(directory);
        writer.roll(number, &inner.state(number.next()), &[])?;
        let found = inspect()?;
        let versions = inner.keyspaces.values();
        let versions = versions.map(|entry| Arc::clone(&entry.version));
        Ok((versions.collect(), found))
    }

    /// Schedules uncommitted tables for removal as soon as that is safe.
    pub(crate) fn discard(&self, numbers: &[FileNumber]) {
        let names = numbers.iter().map(|number| number.sstable_name());
        self.dead_files.remove(names);
    }

    /// Runs `callback` once no file waits for its removal. A close drops the callback.
    pub(crate) fn after_removals(&self, callback: Completion) {
        self.dead_files.when_idle(callback);
    }

    /// Adds its counters to a snapshot of the engine's; waits for nothing.
    pub(crate) fn fill(&self, metrics: &mut StorageMetrics) {
        (metrics.zombie_tables, metrics.zombie_bytes) = self.dead_files.zombies();
        metrics.manifest_bytes = self.manifest.bytes();
        metrics.manifest_rolls = self.manifest.rolls();
    }

    /// Persists the expiry time if a reader has used it, so expired values stay so after a restart.
    pub(crate) fn remember_time(&self) {
        if !self.time.was_read() || self.is_closed() {
            return;
        }
        if let Err(error) = self.append(&mut self.lock(), Edit::new()) {
            tracing::warn!(%error, "cannot persist the expiry time");
        }
    }

    /// Refuses edits from now on and stops the remover. Files that it did not reach are removed by
    /// the next open.
    pub(crate) fn stop(&self) {
        {
            let _edits = lock(&self.inner);
            self.closed.store(true, Ordering::Release);
        }
        self.dead_files.stop();
    }

    /// If true, another process may own the directory by now.
    pub(crate) fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Opens a table that was just written or shipped.
    pub(crate) fn open_table(&self, meta: TableMeta) -> Result<Table, StorageError> {
        Ok(self.setup.open_table(meta, &self.dead_files)?)
    }

    /// The manifest in use.
    pub(crate) fn manifest_part(&self) -> Locked<Option<ManifestPart>> {
        self.try_inspect(|inner| inner.writer.part())
    }

    /// The numbers of all tables and stores with their keyspaces, highest first.
    pub(crate) fn table_numbers(&self) -> Locked<Vec<(FileNumber, KeyspaceId)>> {
        self.try_inspect(|inner| {
            let mut numbers = Vec::new();
            for (id, Entry { version, .. }) in &inner.keyspaces {
                let tables = version.tables().map(|(_, table)| table.meta().number);
                let store = version.store().map(|store| store.file().number());
                numbers.extend(tables.chain(store).map(|number| (number, *id)));
            }
            numbers.sort_by(|left, right| right.cmp(left));
            numbers
        })
    }

    /// Table `number` of keyspace `id`, if it is still in use.
    pub(crate) fn table(&self, id: KeyspaceId, number: FileNumber) -> Locked<Option<Arc<Table>>> {
        self.try_inspect(|inner| {
            let mut tables = inner.keyspaces.get(&id)?.version.tables();
            let (_, table) = tables.find(|(_, table)| table.meta().number == number)?;
            Some(Arc::clone(table))
        })
    }

    /// Checks that CURRENT names the manifest in use. Passes during a concurrent change.
    pub(crate) fn check_current(&self) -> Result<(), OpenError> {
        let in_use = || match self.manifest_part() {
            Locked::Got(part) => part.map(|part| part.number),
            Locked::Busy => None,
        };
        let before = in_use();
        let found = load_current(&*self.setup.vfs, &self.setup.directory)?;
        let (Some(before), Some(after)) = (before, in_use()) else {
            return Ok(());
        };
        if before != after || found == Some(before) {
            return Ok(());
        }
        let path = self.setup.directory.join(CURRENT_NAME);
        let fault = format!("it does not name {}", before.manifest_name());
        Err(Corruption::new(path, 0, fault).into())
    }

    /// Reads the state, unless an edit holds the lock, since that may be waiting for the disk.
    fn try_inspect<T>(&self, inspect: impl FnOnce(&Inner) -> T) -> Locked<T> {
        match self.inner.try_lock() {
            Ok(inner) => Locked::Got(inspect(&inner)),
            Err(TryLockError::WouldBlock) => Locked::Busy,
            Err(TryLockError::Poisoned(_)) => panic!("no edit panics"),
        }
    }

    /// Makes an edit durable, first rolling to a new manifest if necessary.
    fn append(&self, inner: &mut Inner, mut edit: Edit) -> Result<(), StorageError> {
        if self.is_closed() {
            return Err(StorageError::Closed);
        }
        edit.insert(0, Record::NextNumber(self.numbers_end()));
        inner.note_time(&self.time);
        edit.extend(inner.time.map(Record::Time));
        if !inner.writer.fits(&edit) {
            self.roll(inner, &edit)?;
        }
        let appended = inner.writer.append(&edit);
        if appended.is_err() {
            self.dead_files
                .mark_in_doubt(edit.iter().filter_map(added_file));
        }
        appended.map_err(|error| self.manifest_error(error))
    }

    fn manifest_error(&self, error: StorageError) -> StorageError {
        error.at("write the manifest in", self.directory())
    }

    /// Makes sure that no crash brings back an edit that has failed.
    pub(crate) fn settle(&self) -> Result<(), StorageError> {
        let mut inner = self.lock();
        if self.is_closed() {
            return Err(StorageError::Closed);
        }
        if inner.writer.is_doubtful() {
            self.roll(&mut inner, &Edit::new())?;
        }
        Ok(())
    }

    /// Writes the state to a new manifest. After that, no crash can bring back a failed edit.
    fn roll(&self, inner: &mut Inner, next: &Edit) -> Result<(), StorageError> {
        let number = self.next_number();
        let state = inner.state(number.next());
        let unneeded = inner.writer.roll(number, &state, next);
        let unneeded = unneeded.map_err(|error| self.manifest_error(error))?;
        self.dead_files.release(unneeded);
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic under the lock may have left manifest and memory inconsistent.
        self.inner.lock().expect("no edit panics")
    }
}

impl Inner {
    /// Records the expiry time if a reader has used it.
    fn note_time(&mut self, clock: &GuardedClock) {
        if clock.was_read() {
            self.time = Some(clock.settled());
        }
    }

    /// The whole state as edits of moderate length.
    fn state(&self, next_number: FileNumber) -> Vec<Edit> {
        let mut edits = vec![vec![
            Record::NextNumber(next_number),
            Record::NextKeyspace(self.next_keyspace),
        ]];
        edits[0].extend(self.time.map(Record::Time));
        for (&id, Entry { name, version }) in &self.keyspaces {
            let added = Record::AddKeyspace {
                id,
                name: Arc::clone(name),
                options: version.options(),
            };
            let last = Record::LastSequence(id, version.last_sequence());
            let store = version.store().map(|store| store.meta().clone());
            let store = store.map(|store| Record::SetStore(id, store));
            edits.push([added, last].into_iter().chain(store).collect());
            let tables: Vec<_> = version.tables().collect();
            for chunk in tables.chunks(STATE_TABLES_PER_EDIT) {
                let records = chunk
                    .iter()
                    .map(|(level, table)| add_table(id, *level, table));
                edits.push(records.collect());
            }
        }
        edits
    }
}

fn add_table(id: KeyspaceId, level: usize, table: &Table) -> Record {
    let table = table.meta().clone();
    Record::AddTable { id, level, table }
}

/// The file that a record needs.
fn added_file(record: &Record) -> Option<String> {
    match record {
        Record::AddTable { table, .. } => Some(table.number.sstable_name()),
        Record::SetStore(_, store) => Some(store.name()),
        _ => None,
    }
}

#[cfg(test)]
pub(crate) mod tests;
