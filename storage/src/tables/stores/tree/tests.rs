//! What the tests of the tree store share.

mod costs;
mod faults;
mod format;
mod model;

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use super::subtree::Subtree;
use super::*;
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::disk::vfs::{FaultFs, MemFs, Vfs};
use crate::tables::stores::testing::store_file;
use crate::tables::stores::{Salvaged, StoreKind};

type Model = BTreeMap<Bytes, Change>;
type Entries = Vec<(Bytes, Change)>;

const ALL: (Bound<Bytes>, Bound<Bytes>) = (Bound::Unbounded, Bound::Unbounded);
const LARGE_CACHE: u64 = 16 << 20;

/// A store, and the entries that it must have.
struct Store {
    disk: MemFs,
    faults: FaultFs,
    cache_bytes: u64,
    file: Arc<StoreFile>,
    state: Arc<dyn State>,
    model: Model,
}

impl Store {
    fn new(cache_bytes: u64) -> Self {
        let store = Self::open(MemFs::new(), Root::EMPTY, Model::new(), cache_bytes);
        store.file.create().unwrap().sync_all().unwrap();
        for directory in store.file.path().ancestors().skip(1) {
            store.disk.sync_dir(directory).unwrap();
        }
        store
    }

    fn open(disk: MemFs, root: Root, model: Model, cache_bytes: u64) -> Self {
        let faults = FaultFs::over(disk.clone());
        let vfs: Arc<dyn Vfs> = Arc::new(faults.clone());
        let file = store_file(&vfs, StoreKind::Tree, cache_bytes);
        Self {
            state: open(Arc::clone(&file), root).unwrap(),
            disk,
            faults,
            cache_bytes,
            file,
            model,
        }
    }

    /// The same store with an empty cache, and without the pins of earlier states.
    fn reopened(&self) -> Self {
        let (disk, model) = (self.disk.clone(), self.model.clone());
        Self::open(disk, self.root(), model, self.cache_bytes)
    }

    fn root(&self) -> Root {
        self.state.root().clone()
    }

    /// An update that has got all `changes`.
    fn begin(&self, deleted: &RangeSet, changes: &Model) -> Result<Box<dyn Update>, StorageError> {
        let output = self.file.open_to_write()?;
        let mut update = Arc::clone(&self.state).update(output, deleted.clone());
        for (key, change) in changes {
            let (kind, value) = change.clone().into_stored();
            update.apply(key, kind, &value)?;
        }
        Ok(update)
    }

    fn commit(&mut self, deleted: &RangeSet, changes: Model) {
        self.state = self.begin(deleted, &changes).unwrap().finish().unwrap();
        self.file.open_to_write().unwrap().sync_data().unwrap();
        if !deleted.is_empty() {
            self.model.retain(|key, _| deleted.covering(key).is_none());
        }
        for (key, change) in changes {
            match change {
                Change::Delete => self.model.remove(&key),
                change => self.model.insert(key, change),
            };
        }
    }

    fn write(&mut self, changes: impl IntoIterator<Item = (Bytes, Change)>) {
        self.commit(&RangeSet::default(), changes.into_iter().collect());
    }

    fn verify(&self) {
        verify(&self.state, &self.model);
        self.file.check_header(self.root().file_bytes).unwrap();
    }

    fn detail(&self) -> Detail {
        Detail::decode(&self.file, &self.root()).unwrap()
    }

    /// All nodes, each before its children.
    fn nodes(&self) -> Vec<(Subtree, Node)> {
        let detail = self.detail();
        let (mut rest, mut nodes) = (Subtree::stack(&detail), Vec::new());
        while let Some(subtree) = rest.pop() {
            let node = subtree.child.read(&self.file, detail.page_count).unwrap();
            subtree.enter(&node, &mut rest).unwrap();
            nodes.push((subtree, node));
        }
        nodes
    }

    /// The count of calls to the disk that `action` makes.
    fn operations_of(&self, action: impl FnOnce()) -> u64 {
        let before = self.faults.operation_count();
        action();
        self.faults.operation_count() - before
    }
}

fn verify(state: &Arc<dyn State>, model: &Model) {
    check(state).unwrap();
    assert_eq!(state.root().entries, long(model.len()));
    let found = scan(state, ALL, Direction::Forward).unwrap();
    assert!(found.iter().map(|(key, value)| (key, value)).eq(model));
}

fn check(state: &Arc<dyn State>) -> Result<(), ReadError> {
    let mut check = Arc::clone(state).check();
    while !check.step(20_000)?.is_done {}
    Ok(())
}

fn scan(
    state: &Arc<dyn State>,
    bounds: (Bound<Bytes>, Bound<Bytes>),
    direction: Direction,
) -> Result<Entries, ReadError> {
    let mut cursor = Arc::clone(state).cursor(bounds, direction);
    std::iter::from_fn(|| cursor.next().transpose()).collect()
}

/// The intact entries, and the count of losses.
fn salvaged(file: &Arc<StoreFile>, root: &Root) -> (Entries, usize) {
    let (mut entries, mut losses) = (Vec::new(), 0);
    salvage(file, root, &mut |found| {
        match found {
            Salvaged::Entry(key, change) => entries.push((key, change)),
            Salvaged::Lost(_) => losses += 1,
        }
        ControlFlow::Continue(())
    });
    (entries, losses)
}

/// A key of 16 bytes.
fn key(number: usize) -> Bytes {
    format!("{number:016}").into()
}

/// A value of `bytes` bytes that differs with `seed`.
fn value(seed: usize, bytes: usize) -> Bytes {
    let pattern = format!("{seed}.");
    let mut value = pattern.repeat(bytes / pattern.len() + 1).into_bytes();
    value.truncate(bytes);
    value.into()
}

fn puts(numbers: impl IntoIterator<Item = usize>, round: usize, bytes: usize) -> Model {
    let put = |number| (key(number), Change::Put(value(number + round, bytes)));
    numbers.into_iter().map(put).collect()
}
