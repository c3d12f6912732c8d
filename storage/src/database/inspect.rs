//! Read-only, human-readable dumps of the files of a database.
//!
//! Each function passes lines to a callback. The lines show keys, but only the lengths of values.

mod stores;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::base::error::{OpenError, StorageError};
use crate::database::open::replay::Replayed;
use crate::disk::file_number::FileNumber;
use crate::disk::identity::{DatabaseId, Identity};
use crate::disk::vfs::{ReadOnlyFs, Vfs, absolute};
use crate::entries::batch::{Change, Operation};
use crate::log::wal::batch_record::DecodedBatch;
use crate::log::wal::record::Record;
use crate::log::wal::recover;
use crate::log::wal::recover::scan::walk;
use crate::log::{LogNumber, LogPosition};
use crate::tables::manifest::{self, Loaded};
use crate::tables::sstable::{BlockCache, EntryCursor, SstableReader};
use crate::tables::table::TableMeta;

/// Inspects a database directory, which should not be written to meanwhile.
pub struct Inspection {
    vfs: Arc<dyn Vfs>,
    directory: PathBuf,
    identity: Identity,
}

/// The result of [`Inspection::verify`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verified {
    /// The number of intact tables and stores.
    pub tables: usize,
    /// Their total size.
    pub bytes: u64,
    /// One message per damaged file.
    pub faults: Vec<String>,
}

impl Inspection {
    /// Opens `directory` for inspection.
    ///
    /// # Errors
    /// [`OpenError::NotADatabase`], [`OpenError::Io`], [`OpenError::Corruption`]: its file IDENTITY cannot be read.
    pub fn new(directory: &Path, vfs: Arc<dyn Vfs>) -> Result<Self, OpenError> {
        let vfs = Arc::new(ReadOnlyFs(vfs)) as Arc<dyn Vfs>;
        let directory = &*absolute(&*vfs, directory)?;
        let identity = Identity::load(&*vfs, directory)?;
        let Some(identity) = identity else {
            let names = vfs.list(directory);
            let names = names.map_err(OpenError::io("list", directory))?;
            return Err(OpenError::NotADatabase {
                directory: directory.to_owned(),
                file: names.into_iter().next().unwrap_or("nothing".to_owned()),
            });
        };
        Ok(Self {
            vfs,
            directory: directory.to_owned(),
            identity,
        })
    }

    /// The id of the database.
    pub fn id(&self) -> DatabaseId {
        self.identity.database
    }

    /// Lists the records of the write-ahead log, up to the first unreadable one.
    ///
    /// # Errors
    /// [`OpenError::Io`], or the first error from `emit`.
    pub fn wal<E: From<OpenError>>(
        &self,
        mut emit: impl FnMut(String) -> Result<(), E>,
    ) -> Result<(), E> {
        for name in self.files(FileNumber::from_wal_name)? {
            let path = self.directory.join(&name);
            let file = self.vfs.open(&path).map_err(OpenError::io("open", &path))?;
            let number = FileNumber::from_wal_name(&name).unwrap_or(FileNumber::new(0));
            emit(name)?;
            let end = walk(&*file, self.identity.database, number, |offset, payload| {
                emit(format!("  {offset:>10} {}", record_line(payload)))
            });
            emit(format!("  {}", end.map_err(OpenError::io("read", &path))??))?;
        }
        Ok(())
    }

    /// Lists the positions and the vote of each log.
    ///
    /// # Errors
    /// [`OpenError`]: the write-ahead log is damaged; [`wal`](Self::wal) shows where.
    pub fn logs<E: From<OpenError>>(
        &self,
        mut emit: impl FnMut(String) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut found = Replayed::default();
        let database = self.identity.database;
        recover::read(&self.vfs, &self.directory, database, None, &mut found)?;
        for (number, state) in found.logs.into_states() {
            let index = |position: Option<LogPosition>| {
                position.map_or("none".to_owned(), |position| position.index.to_string())
            };
            emit(format!(
                "log {number}: purged {}, first {}, committed {}, last {}, vote {}",
                index(state.purged),
                index(state.first()),
                index(state.committed),
                index(state.last()),
                state.vote.map_or(0, |vote| vote.sequence)
            ))?;
        }
        Ok(())
    }

    /// Lists the records of the manifest, which define the tables of each keyspace.
    ///
    /// # Errors
    /// [`OpenError`], or the first error from `emit`.
    pub fn manifest<E: From<OpenError>>(
        &self,
        mut emit: impl FnMut(String) -> Result<(), E>,
    ) -> Result<(), E> {
        let loaded = manifest::load(&*self.vfs, &self.directory, self.identity.database)?;
        let Some(loaded) = loaded else {
            return emit("there is no manifest: the database has no keyspaces".to_owned());
        };
        emit(loaded.path.display().to_string())?;
        for (offset, edit) in loaded.edits {
            for record in edit {
                emit(format!("  {offset:>10} {}", manifest_line(&record)))?;
            }
        }
        Ok(())
    }

    /// Lists every entry of the table or store `name`.
    ///
    /// # Errors
    /// [`OpenError`], or the first error from `emit`.
    pub fn table<E: From<OpenError>>(
        &self,
        name: &str,
        mut emit: impl FnMut(String) -> Result<(), E>,
    ) -> Result<(), E> {
        if FileNumber::from_store_name(name).is_some() {
            return self.store(name, emit);
        }
        let path = self.directory.join(name);
        let number = FileNumber::from_sstable_name(name).ok_or_else(|| {
            let no_name = io::Error::new(
                io::ErrorKind::InvalidInput,
                "a table has a name like 000012.sst",
            );
            OpenError::io("read", path)(no_name)
        })?;
        let cache = Arc::new(BlockCache::new(0));
        let reader = SstableReader::open_any(&*self.vfs, &self.directory, number, cache)
            .map_err(OpenError::from)?;
        let properties = reader.properties();
        emit(format!(
            "{} versions of {} keys, {} tombstones, {} bytes",
            properties.entry_count,
            properties.user_key_count,
            properties.tombstone_count,
            reader.bytes()
        ))?;
        let mut cursor = EntryCursor::once(Arc::new(reader));
        cursor.seek_first().map_err(OpenError::from)?;
        while let Some((key, trailer)) = cursor.entry() {
            let bytes = cursor.value().map_or(0, |value| value.len());
            emit(format!(
                "  {} {:?} number {} of {bytes} bytes",
                key.escape_ascii(),
                trailer.kind(),
                trailer.sequence()
            ))?;
            cursor.next().map_err(OpenError::from)?;
        }
        Ok(())
    }

    /// Checks the length and hash of every live table, and the checksums of every store.
    ///
    /// # Errors
    /// [`OpenError`]: the manifest cannot be read.
    pub fn verify(&self) -> Result<Verified, OpenError> {
        let mut verified = Verified::default();
        let loaded = self.load_manifest()?;
        let tables = loaded.iter().flat_map(Self::tables);
        let tables = tables.map(|table| (self.fault(&table), table.bytes));
        let stores = loaded.iter().flat_map(Self::stores);
        let stores = stores.map(|(_, store)| (self.store_fault(&store), store.root.file_bytes));
        for (fault, bytes) in tables.chain(stores) {
            if let Some(fault) = fault {
                verified.faults.push(fault);
            } else {
                verified.tables += 1;
                verified.bytes += bytes;
            }
        }
        Ok(verified)
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    pub(crate) fn load_manifest(&self) -> Result<Option<Loaded>, OpenError> {
        manifest::load(&*self.vfs, &self.directory, self.identity.database)
    }

    /// Loads the newest intact manifest, ignoring CURRENT. Errors of newer ones go to `skipped`.
    pub(crate) fn newest_manifest(
        &self,
        mut skipped: impl FnMut(OpenError),
    ) -> Result<Option<Loaded>, OpenError> {
        let names = self.files(FileNumber::from_manifest_name)?;
        let numbers = names.iter().rev().map(String::as_str);
        for number in numbers.filter_map(FileNumber::from_manifest_name) {
            let database = self.identity.database;
            match manifest::load_number(&*self.vfs, &self.directory, database, number) {
                Ok(loaded) => return Ok(Some(loaded)),
                Err(error @ OpenError::Corruption(_)) => skipped(error),
                Err(other) => return Err(other),
            }
        }
        Ok(None)
    }

    /// The live tables after all edits of a manifest.
    pub(crate) fn tables(loaded: &Loaded) -> Vec<TableMeta> {
        let (mut tables, mut dropped) = (BTreeMap::new(), BTreeSet::new());
        for record in loaded.edits.iter().flat_map(|(_, edit)| edit) {
            match record {
                manifest::Record::AddTable { id, table, .. } => {
                    tables.insert(table.number, (id, table));
                }
                manifest::Record::RemoveTable { number, .. } => _ = tables.remove(number),
                manifest::Record::DropKeyspace(id) => _ = dropped.insert(id),
                _ => {}
            }
        }
        let live = tables.into_values().filter(|(id, _)| !dropped.contains(id));
        live.map(|(_, table)| table.clone()).collect()
    }

    /// Verifies a table and describes the damage, if any.
    pub(crate) fn fault(&self, table: &TableMeta) -> Option<String> {
        let name = table.number.sstable_name();
        match self.hash(&name) {
            Ok(found) if found == (table.bytes, table.hash) => None,
            Ok((bytes, _)) => Some(format!(
                "{name}: its {bytes} bytes are not the {} that were written",
                table.bytes
            )),
            Err(error) => Some(format!("{name}: {error}")),
        }
    }

    /// The length of a file, and its hash.
    fn hash(&self, name: &str) -> Result<(u64, u64), StorageError> {
        let file = self.vfs.open(&self.directory.join(name))?;
        let mut hasher = xxhash_rust::xxh3::Xxh3::new();
        let (mut piece, mut offset) = (vec![0; 1 << 20], 0);
        loop {
            let count = crate::disk::vfs::read_full(&*file, &mut piece, offset)?;
            if count == 0 {
                return Ok((offset, hasher.digest()));
            }
            hasher.update(&piece[..count]);
            offset += crate::base::codec::long(count);
        }
    }

    pub(crate) fn files(
        &self,
        number: fn(&str) -> Option<FileNumber>,
    ) -> Result<Vec<String>, OpenError> {
        let names = self.vfs.list(&self.directory);
        let mut names = names.map_err(OpenError::io("list", &self.directory))?;
        names.retain(|name| number(name).is_some());
        names.sort_by_key(|name| number(name));
        Ok(names)
    }
}

impl std::fmt::Debug for Inspection {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Inspection")
            .field("directory", &self.directory)
            .finish_non_exhaustive()
    }
}

fn record_line(payload: &[u8]) -> String {
    if let Some((log, record)) = Record::decode(payload) {
        return log_line(log, &record);
    }
    if let Some(batch) = DecodedBatch::decode(payload) {
        let parts = batch.parts.iter().map(|(place, operations)| {
            let keys = operations.iter().map(operation_text).collect::<Vec<_>>();
            let (id, first) = (place.keyspace.get(), place.first);
            format!("keyspace {id} from {first}: {}", keys.join(", "))
        });
        return parts.collect::<Vec<_>>().join("; ");
    }
    match crate::log::wal::batch_record::decode_keyspaces(payload) {
        Some(marks) => format!("{} keyspaces go on", marks.len()),
        None => "a record of an unknown kind".to_owned(),
    }
}

fn operation_text(operation: &Operation) -> String {
    match operation {
        Operation::Point { key, change } => {
            let key = key.escape_ascii();
            match change {
                Change::Put(value) => format!("put {key} ({} bytes)", value.len()),
                Change::PutUntil(value) => {
                    format!("put {key} ({} bytes, expires)", value.encoded().len())
                }
                Change::Delete => format!("delete {key}"),
            }
        }
        Operation::DeleteRange { start, end } => {
            format!("delete {} to {}", start.escape_ascii(), end.escape_ascii())
        }
    }
}

fn log_line(log: LogNumber, record: &Record<'_>) -> String {
    match record {
        Record::Append { position, payload } => format!(
            "log {log}: entry {} of term {}, {} bytes",
            position.index,
            position.term.term,
            payload.len()
        ),
        Record::TruncateSuffix { from } => format!("log {log}: truncated from {from} on"),
        Record::DiscardPrefix { through } => {
            format!("log {log}: discarded up to {}", through.index)
        }
        Record::PutVote(vote) => format!("log {log}: vote {}", vote.sequence),
        Record::PutCommitted(position) => format!("log {log}: committed {}", position.index),
        Record::Head(_) => format!("log {log} goes on"),
    }
}

fn manifest_line(record: &manifest::Record) -> String {
    use manifest::Record as Edited;
    match record {
        Edited::NextNumber(next) => format!("the next file is {}", next.get()),
        Edited::NextKeyspace(next) => format!("the next keyspace is {}", next.get()),
        Edited::Time(time) => format!("values have expired up to {} ms", time.get()),
        Edited::AddKeyspace { id, name, options } => {
            let options = options.for_caller();
            format!("keyspace {} is {name:?}: {options:?}", id.get())
        }
        Edited::DropKeyspace(id) => format!("keyspace {} is gone", id.get()),
        Edited::LastSequence(id, last) => {
            format!("keyspace {} is flushed up to {last}", id.get())
        }
        Edited::RemoveTable { id, level, number } => {
            format!(
                "keyspace {}: {} leaves level {level}",
                id.get(),
                number.sstable_name()
            )
        }
        Edited::SetStore(id, store) => {
            format!("keyspace {}: {}", id.get(), stores::store_line(store))
        }
        Edited::AddTable { id, level, table } => format!(
            "keyspace {}: {} joins level {level}: {} versions from {} to {}, {} bytes",
            id.get(),
            table.number.sstable_name(),
            table.entries,
            table.smallest.escape_ascii(),
            table.largest.escape_ascii(),
            table.bytes
        ),
    }
}
