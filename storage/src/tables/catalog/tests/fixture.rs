//! Test fixture: a catalog on an in-memory disk with a manually stepped remover.

use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::{Clock, ManualClock, SteppedExecutor};

use crate::base::error::OpenError;
pub(crate) use crate::disk::testing::{DATABASE, directory};
use crate::disk::vfs::MemFs;
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::range_tombstone::RangeSet;
use crate::tables::catalog::*;
use crate::tables::sstable::SstableWriter;

pub(crate) struct Fixture {
    pub(crate) disk: MemFs,
    pub(crate) vfs: Arc<dyn Vfs>,
    pub(crate) executor: SteppedExecutor,
}

impl Fixture {
    pub(crate) fn new(disk: MemFs) -> Self {
        let vfs = Arc::new(disk.clone());
        Self::over(disk, vfs)
    }

    /// A new catalog on a disk of its own.
    pub(crate) fn opened() -> (Self, Arc<Catalog>) {
        let fixture = Self::new(MemFs::new());
        let catalog = fixture.open().unwrap();
        (fixture, catalog)
    }

    /// A fixture that accesses `disk` through `vfs`.
    pub(crate) fn over(disk: MemFs, vfs: Arc<dyn Vfs>) -> Self {
        disk.create_dir_all(directory()).unwrap();
        let clock = Arc::new(ManualClock::new()) as Arc<dyn Clock>;
        Self {
            disk,
            vfs,
            executor: SteppedExecutor::new(clock),
        }
    }

    pub(crate) fn setup(&self) -> CatalogSetup {
        CatalogSetup {
            clock: Arc::new(ManualClock::new()),
            vfs: Arc::clone(&self.vfs),
            directory: directory().to_owned(),
            database: DATABASE,
            origin: DATABASE,
            cache: Arc::new(BlockCache::new(0)),
            manifest_bytes_min: 2048,
            damage: Arc::default(),
        }
    }

    pub(crate) fn open(&self) -> Result<Arc<Catalog>, OpenError> {
        CatalogRecovery::read(self.setup())?.start(&self.executor)
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.disk.list(directory()).unwrap()
    }

    /// The tables and manifests that are there once the remover has run.
    pub(crate) fn files(&self) -> Vec<String> {
        self.executor.run_until_idle();
        self.names()
    }
}

impl Catalog {
    pub(super) fn metrics(&self) -> StorageMetrics {
        let mut metrics = StorageMetrics::default();
        self.fill(&mut metrics);
        metrics
    }
}

/// Writes a durable table in which each of `keys` has the value `key@sequence`.
pub(crate) fn write(catalog: &Catalog, keys: &[&str], sequence: u64) -> TableMeta {
    let put = |key: &&str| (key.as_bytes().to_vec(), Some(format!("{key}@{sequence}")));
    write_changes(catalog, &keys.iter().map(put).collect::<Vec<_>>(), sequence)
}

/// Writes a durable table in which each key has its value, or else a tombstone.
pub(crate) fn write_changes(
    catalog: &Catalog,
    changes: &[(Vec<u8>, Option<String>)],
    sequence: u64,
) -> TableMeta {
    let (vfs, birth) = (&**catalog.vfs(), catalog.birth(catalog.next_number()));
    let options = StoredOptions::unlogged().table(0);
    let mut writer = SstableWriter::create(vfs, directory(), birth, options).unwrap();
    for (key, value) in changes {
        let kind = value.as_ref().map_or(Kind::Delete, |_| Kind::Put);
        let trailer = Trailer::new(SequenceNumber::new(sequence), kind);
        let value = value.as_deref().unwrap_or_default();
        writer.add(key, trailer, value.as_bytes()).unwrap();
    }
    let summary = writer.finish(RangeSet::default()).unwrap();
    vfs.sync_dir(directory()).unwrap();
    TableMeta::new(&summary)
}

/// The state of a keyspace, in a form that can be compared.
pub(crate) type Shape = (u32, u64, Vec<(usize, TableMeta)>);

pub(crate) fn shape(version: &Version) -> Shape {
    let tables = version.tables();
    let tables = tables.map(|(level, table)| (level, table.meta().clone()));
    (
        version.id().get(),
        version.last_sequence().get(),
        tables.collect(),
    )
}

pub(crate) fn state(catalog: &Catalog) -> Arc<Version> {
    catalog
        .keyspace("state", StoredOptions::unlogged())
        .unwrap()
}

/// The change that adds `table` to `level` in place of `removed`.
pub(crate) fn change(
    level: usize,
    table: TableMeta,
    removed: Vec<(usize, FileNumber)>,
) -> TableChange {
    TableChange {
        added: vec![(level, table)],
        removed,
        ..TableChange::default()
    }
}

pub(crate) fn commit(catalog: &Catalog, change: TableChange) -> Result<Committed, StorageError> {
    catalog.commit(state(catalog).id(), change, |_| {})
}

/// Adds `table` to `level`.
pub(crate) fn add(
    catalog: &Catalog,
    level: usize,
    table: &TableMeta,
) -> Result<Committed, StorageError> {
    commit(catalog, change(level, table.clone(), Vec::new()))
}

/// A flush of `keys` at `sequence` into level 0.
pub(crate) fn flush(catalog: &Catalog, keys: &[&str], sequence: u64) -> Arc<Version> {
    published(add(catalog, 0, &write(catalog, keys, sequence)).unwrap())
}

/// Moves everything into one table of level `level`.
pub(crate) fn merge(catalog: &Catalog, keys: &[&str], sequence: u64, level: usize) -> Arc<Version> {
    let old = all_of(&state(catalog));
    let change = change(level, write(catalog, keys, sequence), old);
    published(commit(catalog, change).unwrap())
}

pub(crate) fn all_of(version: &Version) -> Vec<(usize, FileNumber)> {
    let tables = version.tables();
    tables
        .map(|(level, table)| (level, table.meta().number))
        .collect()
}

pub(crate) fn published(committed: Committed) -> Arc<Version> {
    match committed {
        Committed::Published(version) => version,
        Committed::Declined => panic!("the edit was declined"),
    }
}

pub(crate) fn value(version: &Version, key: &str) -> Option<Bytes> {
    let found = version.get(key.as_bytes(), SequenceNumber::MAX).unwrap();
    found.map(|found| found.value)
}
