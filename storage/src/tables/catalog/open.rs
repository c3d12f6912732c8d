//! Opens the catalog: checks everything, makes it durable, then removes orphan files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kelp_seams::{Clock, Executor, WallMillis};

use super::dead_files::Remover;
use super::replay::{KeyspaceState, State};
use super::{Catalog, DeadFiles, Entry, Inner};
use crate::base::error::{Corruption, OpenError, StorageError};
use crate::base::guarded_clock::GuardedClock;
use crate::base::ids::KeyspaceId;
use crate::base::sync::Mutex;
use crate::base::sync::atomic::{AtomicBool, AtomicU64};
use crate::disk::disk_space::DiskSpace;
use crate::disk::file_number::FileNumber;
use crate::disk::identity::DatabaseId;
use crate::disk::quarantine::DamageWatch;
use crate::disk::vfs::Vfs;
use crate::tables::manifest::{self, CURRENT_TEMPORARY_NAME, Loaded, ManifestWriter};
use crate::tables::sstable::{BlockCache, SstableError};
use crate::tables::stores::{FileParts, Store};
use crate::tables::table::{Table, TableMeta};
use crate::tables::version::{Levels, Version};

/// The parameters for opening a catalog.
#[derive(Clone)]
pub(crate) struct CatalogSetup {
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) directory: PathBuf,
    pub(crate) database: DatabaseId,
    /// A random ID per open, part of each new table's birth. A copied or renewed database reuses
    /// file numbers, but must not reuse births.
    pub(crate) origin: DatabaseId,
    pub(crate) cache: Arc<BlockCache>,
    /// A manifest has at least this length.
    pub(crate) manifest_bytes_min: u64,
    /// Receives reports of damaged tables.
    pub(crate) damage: Arc<DamageWatch>,
    pub(crate) clock: Arc<dyn Clock>,
}

impl CatalogSetup {
    pub(super) fn manifest_writer(&self, directory: &Path) -> ManifestWriter {
        let (vfs, directory) = (Arc::clone(&self.vfs), directory.to_owned());
        ManifestWriter::new(vfs, directory, self.database, self.manifest_bytes_min)
    }

    pub(super) fn open_table(
        &self,
        meta: TableMeta,
        dead_files: &Arc<DeadFiles>,
    ) -> Result<Table, SstableError> {
        let path = self.directory.join(meta.number.sstable_name());
        Table::open_at(&*self.vfs, &path, meta, &self.cache, dead_files)
    }
}

/// A catalog that was read and checked; nothing has been changed yet.
pub(crate) struct CatalogRecovery {
    setup: CatalogSetup,
    /// None in a directory that has no catalog yet.
    loaded: Option<Loaded>,
    next_number: FileNumber,
    next_keyspace: KeyspaceId,
    time: Option<WallMillis>,
    keyspaces: BTreeMap<KeyspaceId, Entry>,
    dead_files: Arc<DeadFiles>,
    /// Unreferenced files.
    orphans: Vec<String>,
}

impl CatalogRecovery {
    /// Reads CURRENT and the manifest, and opens every table.
    pub(crate) fn read(setup: CatalogSetup) -> Result<Self, OpenError> {
        let (vfs, directory) = (&*setup.vfs, setup.directory.as_path());
        let names = vfs
            .list(directory)
            .map_err(OpenError::io("list", directory))?;
        let mut loaded = manifest::load(vfs, directory, setup.database)?;
        let mut state = State::new();
        if let Some(loaded) = &mut loaded {
            state.apply_edits(&loaded.path, std::mem::take(&mut loaded.edits))?;
        }
        let dead_files = Arc::new(DeadFiles::default());
        let mut keyspaces = BTreeMap::new();
        let source = loaded.as_ref().map_or(directory, |loaded| &loaded.path);
        let mut open_table = |meta: &TableMeta| {
            let table = setup.open_table(meta.clone(), &dead_files)?;
            table.watch(&setup.damage);
            Ok(Arc::new(table))
        };
        for (id, keyspace) in &state.keyspaces {
            let parts = setup.file_parts(&dead_files);
            let version = open_keyspace(parts, source, *id, keyspace, &mut open_table)?;
            let name = Arc::clone(&keyspace.name);
            keyspaces.insert(*id, Entry { name, version });
        }
        let manifest = loaded.as_ref().map(|loaded| loaded.number);
        Ok(Self {
            next_number: next_number(&state, &names),
            next_keyspace: state.next_keyspace,
            time: state.time,
            orphans: orphans(&state, manifest, names),
            setup,
            loaded,
            keyspaces,
            dead_files,
        })
    }

    /// All keyspaces, with their names.
    pub(crate) fn keyspaces(&self) -> impl Iterator<Item = (Arc<str>, Arc<Version>)> {
        let entries = self.keyspaces.values();
        entries.map(|entry| (Arc::clone(&entry.name), Arc::clone(&entry.version)))
    }

    /// The logged keyspaces.
    pub(crate) fn logged(&self) -> impl Iterator<Item = (Arc<str>, Arc<Version>)> {
        self.keyspaces()
            .filter(|(_, version)| version.options().is_logged)
    }

    /// Makes the recovered catalog durable, or creates one, and removes orphan files.
    pub(crate) fn start(self, executor: &dyn Executor) -> Result<Arc<Catalog>, OpenError> {
        let setup = self.setup;
        let (vfs, directory) = (&setup.vfs, &setup.directory);
        let entries = self.keyspaces.iter();
        let ids = entries.map(|(id, entry)| (Arc::clone(&entry.name), *id));
        let mut inner = Inner {
            ids: ids.collect(),
            writer: setup.manifest_writer(directory),
            keyspaces: self.keyspaces,
            next_keyspace: self.next_keyspace,
            time: self.time,
        };
        let is_new = self.loaded.is_none();
        let floor = (!is_new).then(|| self.time.unwrap_or_default());
        let time = GuardedClock::new(Arc::clone(&setup.clock), floor);
        let mut next_number = self.next_number;
        if let Some(loaded) = self.loaded {
            let path = loaded.path.clone();
            let resumed = inner.writer.resume(loaded);
            resumed.map_err(OpenError::io("make durable", path))?;
            let entries = inner.keyspaces.values();
            for store in entries.filter_map(|entry| entry.version.store()) {
                store.trim();
            }
            remove(&**vfs, directory, &self.orphans);
        } else {
            // Leftovers of an interrupted creation would collide with the new files.
            remove(&**vfs, directory, &self.orphans);
            next_number = create(&mut inner, directory)?;
        }
        let remover = Remover {
            files: Arc::clone(&self.dead_files),
            vfs: Arc::clone(vfs),
            directory: directory.clone(),
        };
        let job = executor.spawn_idle("remover", Box::new(remover));
        self.dead_files.attach(job);
        let space = DiskSpace::new(Arc::clone(vfs), directory);
        Ok(Arc::new(Catalog {
            space: Arc::new(space),
            setup,
            time: Arc::new(time),
            events: Arc::default(),
            head_bytes: Mutex::new(0),
            next_number: AtomicU64::new(next_number.get()),
            dead_files: self.dead_files,
            manifest: Arc::clone(inner.writer.counters()),
            inner: Mutex::new(inner),
            closed: AtomicBool::new(false),
        }))
    }
}

/// Builds the version of a keyspace from the tables that `table` provides.
pub(super) fn open_keyspace(
    store_parts: FileParts,
    manifest: &Path,
    id: KeyspaceId,
    keyspace: &KeyspaceState,
    table: &mut dyn FnMut(&TableMeta) -> Result<Arc<Table>, OpenError>,
) -> Result<Arc<Version>, OpenError> {
    let (options, last) = (keyspace.options, keyspace.last_sequence);
    if let Some(meta) = &keyspace.store {
        let store = Store::open(store_parts, meta.clone())?;
        return Ok(Arc::new(Version::of_store(id, options, last, store)));
    }
    let mut tables = Vec::with_capacity(keyspace.tables.len());
    for (level, meta) in keyspace.tables.values() {
        tables.push((*level, table(meta)?));
    }
    let levels = Levels::new(tables);
    let levels = levels.map_err(|fault| Corruption::new(manifest, 0, fault.0))?;
    Ok(Arc::new(Version::new(id, options, last, levels)))
}

/// A number above all those in the manifest and in the directory.
fn next_number(state: &State, names: &[String]) -> FileNumber {
    let numbers = names.iter().filter_map(|name| {
        FileNumber::from_data_name(name).or_else(|| FileNumber::from_manifest_name(name))
    });
    let seen = numbers.max().map_or(state.next_number, FileNumber::next);
    seen.max(state.next_number)
}

fn orphans(state: &State, manifest: Option<FileNumber>, names: Vec<String>) -> Vec<String> {
    let unneeded = |name: &String| {
        let table = FileNumber::from_data_name(name);
        let found = FileNumber::from_manifest_name(name);
        table.is_some_and(|number| !state.holds(number))
            || found.is_some_and(|number| manifest != Some(number))
            || name == CURRENT_TEMPORARY_NAME
    };
    names.into_iter().filter(unneeded).collect()
}

fn remove(vfs: &dyn Vfs, directory: &Path, names: &[String]) {
    for name in names {
        let path = directory.join(name);
        // A file that stays is harmless: the next open tries again.
        if let Err(error) = vfs.remove(&path) {
            tracing::warn!(path = %path.display(), %error, "cannot remove an unneeded file");
        }
    }
}

/// Creates an empty catalog and returns the next file number.
fn create(inner: &mut Inner, directory: &Path) -> Result<FileNumber, OpenError> {
    let first = FileNumber::new(1);
    let state = inner.state(first.next());
    match inner.writer.roll(first, &state, &[]) {
        Ok(_) => Ok(first.next()),
        Err(StorageError::Io(source)) => Err(OpenError::Io {
            action: "make CURRENT in",
            path: directory.to_owned(),
            source,
        }),
        Err(error) => unreachable!("an empty state is small: {error}"),
    }
}
