//! What the tests of all kinds of store share.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;

use bytes::Bytes;

use super::store::{open_state, salvage_state};
use super::{FileParts, Root, Salvaged, State, StoreFile, StoreKind, Update};
use crate::base::damage::ReadError;
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::disk::file_number::FileNumber;
use crate::disk::testing::{DATABASE, directory, disk};
use crate::disk::vfs::{FaultFs, MemFs, Vfs, VfsFile};
use crate::entries::batch::Change;
use crate::entries::key_range::Bounds;
use crate::entries::range_tombstone::RangeSet;
use crate::tables::sstable::{Birth, BlockCache, OpenFiles};

pub(super) type Model = BTreeMap<Bytes, Change>;
pub(super) type Entries = Vec<(Bytes, Change)>;

pub(super) const ALL: Bounds = (Bound::Unbounded, Bound::Unbounded);

/// A store on a disk in memory, with its newest committed state and what that must hold.
pub(super) struct Fixture {
    pub(super) disk: MemFs,
    pub(super) faults: FaultFs,
    pub(super) file: Arc<StoreFile>,
    pub(super) output: Arc<dyn VfsFile>,
    pub(super) state: Arc<dyn State>,
    pub(super) model: Model,
    cache_bytes: u64,
}

impl Fixture {
    pub(super) fn new(kind: StoreKind, cache_bytes: u64) -> Self {
        let disk = disk();
        let file = store_file(Arc::new(disk.clone()), kind, 0);
        file.create().unwrap().sync_all().unwrap();
        disk.sync_dir(directory()).unwrap();
        Self::open(disk, kind, Root::EMPTY, cache_bytes).unwrap()
    }

    /// The store as another process sees it: with an empty cache, and without earlier pins.
    pub(super) fn reopened(&self) -> Self {
        self.reopened_on(self.disk.clone(), self.cache_bytes)
    }

    pub(super) fn reopened_on(&self, disk: MemFs, cache_bytes: u64) -> Self {
        let mut store = Self::open(disk, self.file.kind(), self.root(), cache_bytes).unwrap();
        store.model.clone_from(&self.model);
        store
    }

    /// Opens any root of the file on `disk`. The model is empty.
    pub(super) fn open(
        disk: MemFs,
        kind: StoreKind,
        root: Root,
        cache_bytes: u64,
    ) -> Result<Self, ReadError> {
        let faults = FaultFs::over(disk.clone());
        let file = store_file(Arc::new(faults.clone()), kind, cache_bytes);
        Ok(Self {
            state: open_state(&file, root)?,
            output: file.open_to_write().unwrap(),
            model: Model::new(),
            disk,
            faults,
            file,
            cache_bytes,
        })
    }

    pub(super) fn root(&self) -> Root {
        self.state.root().clone()
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        self.disk.durable_bytes(self.file.path()).unwrap()
    }

    /// An update that has got all `changes`.
    pub(super) fn begin(
        &self,
        deleted: &RangeSet,
        changes: &Model,
    ) -> Result<Box<dyn Update>, StorageError> {
        let mut update = Arc::clone(&self.state).update(Arc::clone(&self.output), deleted.clone());
        apply(&mut *update, changes)?;
        Ok(update)
    }

    /// The next state, neither synced nor committed.
    pub(super) fn prepare(&self, changes: &Model) -> Result<Arc<dyn State>, StorageError> {
        self.begin(&RangeSet::default(), changes)?.finish()
    }

    pub(super) fn commit(&mut self, deleted: &RangeSet, changes: Model) {
        let next = self.begin(deleted, &changes).unwrap().finish().unwrap();
        if !deleted.is_empty() {
            self.model.retain(|key, _| deleted.covering(key).is_none());
        }
        self.install(next, changes);
    }

    pub(super) fn write(&mut self, changes: impl IntoIterator<Item = (Bytes, Change)>) {
        self.commit(&RangeSet::default(), changes.into_iter().collect());
    }

    /// Commits `next`, which `changes` have led to.
    pub(super) fn install(&mut self, next: Arc<dyn State>, changes: Model) {
        self.output.sync_data().unwrap();
        let (old, new) = (self.state.root(), next.root());
        assert_eq!(new.edition, old.edition + 1);
        assert!(new.file_bytes >= old.file_bytes);
        assert!(new.file_bytes <= self.output.len().unwrap());
        self.state = next;
        for (key, change) in changes {
            match change {
                Change::Delete => self.model.remove(&key),
                change => self.model.insert(key, change),
            };
        }
    }

    /// The count of calls to the disk that `work` makes.
    pub(super) fn operations_of(&self, work: impl FnOnce()) -> u64 {
        let before = self.faults.operation_count();
        work();
        self.faults.operation_count() - before
    }

    /// The intact entries, and the count of losses. Checks that each entry is that of the model.
    pub(super) fn salvaged(&self) -> (Model, usize) {
        let (mut entries, mut losses) = (Model::new(), 0);
        salvage_state(&self.file, &self.root(), &mut |found| {
            if let Salvaged::Entry(key, change) = found {
                let is_last = entries.keys().next_back() < Some(&key);
                assert!(is_last || self.file.kind() == StoreKind::Hash);
                assert!(self.model.get(&key) == Some(&change), "{key:?}");
                assert!(entries.insert(key, change).is_none());
            } else {
                losses += 1;
            }
            ControlFlow::Continue(())
        });
        (entries, losses)
    }

    pub(super) fn assert_salvage_can_be_stopped(&self) {
        let mut calls = 0;
        salvage_state(&self.file, &self.root(), &mut |_| {
            calls += 1;
            ControlFlow::Break(())
        });
        assert_eq!(calls, 1);
    }
}

pub(super) fn apply(update: &mut dyn Update, changes: &Model) -> Result<(), StorageError> {
    changes.iter().try_for_each(|(key, change)| {
        let (kind, value) = change.clone().into_stored();
        update.apply(key, kind, &value)
    })
}

pub(super) fn check(state: &Arc<dyn State>) -> Result<(), ReadError> {
    let mut check = Arc::clone(state).check();
    while !check.step(10_000)?.is_done {}
    Ok(())
}

/// All entries.
pub(super) fn scan(state: &Arc<dyn State>, direction: Direction) -> Result<Entries, ReadError> {
    let mut cursor = Arc::clone(state).cursor(ALL, direction);
    std::iter::from_fn(|| cursor.next().transpose()).collect()
}

/// Names the same file on each call.
fn store_file(vfs: Arc<dyn Vfs>, kind: StoreKind, cache_bytes: u64) -> Arc<StoreFile> {
    let files = OpenFiles::new(Arc::clone(&vfs), 4);
    let parts = FileParts {
        vfs,
        directory: directory().to_owned(),
        cache: Arc::new(BlockCache::with_files(cache_bytes, files)),
        damage: Some(Arc::default()),
        dead_files: Arc::default(),
    };
    let birth = Birth {
        origin: DATABASE,
        number: FileNumber::new(5),
    };
    Arc::new(StoreFile::new(parts, kind, birth))
}
