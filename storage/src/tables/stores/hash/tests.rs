//! What the tests of the hash store share.

mod cost;
mod damage;
mod fault;
mod golden;
mod model;

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::*;
use crate::base::error::StorageError;
use crate::disk::vfs::{FaultFs, MemFs, Vfs};
use crate::tables::stores::testing::store_file;
use crate::tables::stores::{Salvaged, StoreKind};

type Model = BTreeMap<Bytes, Change>;

/// A store on a disk in memory, with its newest committed state and what that must hold.
struct Store {
    disk: MemFs,
    faults: FaultFs,
    file: Arc<StoreFile>,
    output: Arc<dyn VfsFile>,
    state: Arc<dyn State>,
    model: Model,
}

impl Store {
    fn new() -> Self {
        Self::with(0, u64::MAX)
    }

    fn with(cache_bytes: u64, tag_mask: u64) -> Self {
        let disk = MemFs::new();
        let faults = FaultFs::over(disk.clone());
        let vfs: Arc<dyn Vfs> = Arc::new(faults.clone());
        let file = store_file(&vfs, StoreKind::Hash, cache_bytes);
        let output = file.create().unwrap();
        output.sync_data().unwrap();
        for directory in file.path().ancestors().skip(1) {
            vfs.sync_dir(directory).unwrap();
        }
        Self {
            state: open_with(&file, &Root::EMPTY, tag_mask),
            model: Model::new(),
            disk,
            faults,
            file,
            output,
        }
    }

    fn begin(&self) -> Box<dyn Update> {
        Arc::clone(&self.state).update(Arc::clone(&self.output), RangeSet::default())
    }

    /// The next state, neither synced nor committed.
    fn prepare(&self, changes: &Model) -> Result<Arc<dyn State>, StorageError> {
        let mut update = self.begin();
        apply(&mut *update, changes)?;
        update.finish()
    }

    fn commit(&mut self, changes: &Model) {
        let next = self.prepare(changes).unwrap();
        self.install(next, changes);
    }

    fn install(&mut self, next: Arc<dyn State>, changes: &Model) {
        self.output.sync_data().unwrap();
        let (old, new) = (self.state.root(), next.root());
        assert_eq!(new.generation, old.generation + 1);
        assert!(new.file_bytes >= old.file_bytes);
        assert!(new.file_bytes <= self.output.len().unwrap());
        self.state = next;
        for (key, change) in changes {
            match change {
                Change::Delete => self.model.remove(key),
                _ => self.model.insert(key.clone(), change.clone()),
            };
        }
    }

    fn root(&self) -> Root {
        self.state.root().clone()
    }

    /// The committed state as another process sees it.
    fn reopened(&self) -> Arc<dyn State> {
        open(file_on(&self.disk), self.root()).unwrap()
    }

    fn bytes(&self) -> Vec<u8> {
        self.disk.durable_bytes(self.file.path()).unwrap()
    }

    /// The count of file operations that `work` needs.
    fn operations(&self, work: impl FnOnce()) -> u64 {
        let before = self.faults.operation_count();
        work();
        self.faults.operation_count() - before
    }
}

fn open_with(file: &Arc<StoreFile>, root: &Root, tag_mask: u64) -> Arc<dyn State> {
    let index = Index::with_tag_mask(tag_mask);
    Arc::new(HashState::open(Arc::clone(file), root.clone(), index).unwrap())
}

/// The store's file as another process sees it.
fn file_on(disk: &MemFs) -> Arc<StoreFile> {
    let vfs: Arc<dyn Vfs> = Arc::new(disk.clone());
    store_file(&vfs, StoreKind::Hash, 0)
}

fn apply(update: &mut dyn Update, changes: &Model) -> Result<(), StorageError> {
    changes.iter().try_for_each(|(key, change)| {
        let (kind, value) = change.clone().into_stored();
        update.apply(key, kind, &value)
    })
}

fn key(number: u64) -> Bytes {
    format!("key{number:013}").into()
}

/// A value of `bytes` that differs for each version.
fn value(version: u64, bytes: usize) -> Change {
    let mut value = version.to_le_bytes().repeat(bytes.div_ceil(8));
    value.truncate(bytes);
    Change::Put(value.into())
}

fn puts(numbers: impl IntoIterator<Item = u64>, version: u64, bytes: usize) -> Model {
    let put = |number| (key(number), value(version << 32 | number, bytes));
    numbers.into_iter().map(put).collect()
}

fn deletes(numbers: impl IntoIterator<Item = u64>) -> Model {
    let delete = |number| (key(number), Change::Delete);
    numbers.into_iter().map(delete).collect()
}

fn walk(state: &Arc<dyn State>) -> Result<Vec<(Bytes, Change)>, ReadError> {
    let all = (Bound::Unbounded, Bound::Unbounded);
    let mut cursor = Arc::clone(state).cursor(all, Direction::Forward);
    std::iter::from_fn(|| cursor.next().transpose()).collect()
}

fn check(state: &Arc<dyn State>) -> Result<(), ReadError> {
    let mut check = Arc::clone(state).check();
    while !check.step(10_000)?.is_done {}
    Ok(())
}

/// The intact entries, and the count of lost parts.
fn salvaged(file: &Arc<StoreFile>, root: &Root) -> (Model, usize) {
    let (mut entries, mut lost) = (Model::new(), 0);
    salvage(file, root, &mut |found| {
        match found {
            Salvaged::Entry(key, change) => assert!(entries.insert(key, change).is_none()),
            Salvaged::Lost(_) => lost += 1,
        }
        ControlFlow::Continue(())
    });
    (entries, lost)
}

/// Every way to read `state` gives `model`.
fn assert_holds(state: &Arc<dyn State>, model: &Model) {
    assert_eq!(state.root().entries, model.len() as u64);
    let mut entries = walk(state).unwrap();
    entries.sort_by(|left, right| left.0.cmp(&right.0));
    assert!(entries.iter().map(|(key, change)| (key, change)).eq(model));
    let absent = (0..40).map(key).filter(|key| !model.contains_key(key));
    for key in model.keys().cloned().chain(absent) {
        let (hashed, expected) = (HashedKey::new(&key), model.get(&key));
        assert!(state.get(hashed).unwrap().as_ref() == expected, "{key:?}");
        if let CachedValue::Known(found) = state.get_cached(hashed) {
            assert!(found.as_ref() == expected, "{key:?}");
        }
    }
    check(state).unwrap();
}

/// Each lookup and the walk give what `model` has, or fail. Returns whether any failed.
fn assert_never_wrong(state: &Arc<dyn State>, model: &Model) -> bool {
    let mut has_failed = false;
    for (key, change) in model {
        match state.get(HashedKey::new(key)) {
            Ok(found) => assert_eq!(found.as_ref(), Some(change)),
            Err(_) => has_failed = true,
        }
    }
    match walk(state) {
        Ok(entries) => assert_eq!(&Model::from_iter(entries), model),
        Err(_) => assert!(has_failed),
    }
    has_failed
}
