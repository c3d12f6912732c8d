//! The tree store: a copy-on-write B+tree in pages of 4 KiB.
//!
//! Each reference carries the checksum of what it names, from the [`Root`] down to the values. A
//! page that was lost, misplaced or reused therefore fails its read. An update writes the nodes
//! that it changes to free pages, and shares all others with the state before it.
//!
//! A state keeps the inner nodes that lookups have used, up to a limit. A lookup then needs one
//! probe of the block cache, for its leaf. Format page: docs/formats/tree.md.

mod builder;
mod check;
mod cursor;
mod extent;
mod level;
mod node;
mod read_ahead;
mod salvage;
mod space;
mod subtree;
#[cfg(test)]
mod tests;
mod update;
mod writer;

use std::any::Any;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use self::check::TreeCheck;
pub(crate) use self::cursor::TreeCursor;
use self::extent::{CacheKey, Child, Detail, Extent};
use self::node::{Node, Value};
pub(crate) use self::salvage::salvage;
use self::space::FreeSpace;
use self::update::TreeUpdate;
use super::{CachedValue, Pin, Root, Shrunk, State, Store, StoreCursor, StoreFile, Update};
use crate::base::damage::ReadError;
use crate::base::direction::Direction;
use crate::base::error::StorageError;
use crate::base::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use crate::base::sync::{Mutex, PoisonError};
use crate::disk::check::Check;
use crate::disk::vfs::VfsFile;
use crate::entries::batch::Change;
use crate::entries::internal_key::Kind;
use crate::entries::key_hash::HashedKey;
use crate::entries::key_range::Bounds;
use crate::entries::range_tombstone::RangeSet;

/// The limit on the inner nodes that a state keeps outside the block cache. With short keys, these
/// are all inner nodes of a file of about 1 GiB.
const RESIDENT_BYTES_MAX: usize = 8 << 20;

/// Opens the state that `root` names. Reads only its root node, and reports no damage.
pub(crate) fn open(file: Arc<StoreFile>, root: Root) -> Result<Arc<dyn State>, ReadError> {
    let detail = Detail::decode(&file, &root)?;
    let top = detail
        .top
        .map(|top| top.read_once(&file, detail.page_count));
    let top = top.transpose()?;
    Ok(Arc::new(Tree::new(file, root, detail, top, None)))
}

impl Store {
    /// Like [`cursor`](Self::cursor), with calls that can be inlined; `None` for a hash store.
    pub(crate) fn tree_cursor(
        &self,
        bounds: &Bounds,
        direction: Direction,
    ) -> Option<Box<TreeCursor>> {
        let state: Arc<dyn Any + Send + Sync> = Arc::<dyn State>::clone(&self.state);
        let tree = state.downcast().ok()?;
        Some(Box::new(TreeCursor::new(tree, bounds.clone(), direction)))
    }
}

/// One state of a tree store.
struct Tree {
    file: Arc<StoreFile>,
    root: Root,
    detail: Detail,
    /// The root node; none if the tree is empty.
    top: Option<Resident>,
    resident_bytes: AtomicUsize,
    /// Whether a lookup or a scan has used this state.
    was_read: AtomicBool,
    /// None after an open; an update then reads the free list.
    space: Option<FreeSpace>,
    /// What the next state does not share. It leaves the cache when this state is dropped, because
    /// readers use this state until the next one is committed.
    replaced: Mutex<Vec<CacheKey>>,
    _pin: Pin,
}

/// A node that a state keeps in memory.
struct Resident {
    node: Node,
    /// One for each child, if these are inner nodes.
    children: Box<[OnceLock<Box<Resident>>]>,
}

impl State for Tree {
    fn root(&self) -> &Root {
        &self.root
    }

    fn get(&self, key: HashedKey<'_>) -> Result<Option<Change>, ReadError> {
        self.find(
            key.bytes,
            |child| self.node(child),
            |_, _, at| self.value(at),
        )
    }

    fn get_omitting_value(&self, key: HashedKey<'_>) -> Result<Option<Change>, ReadError> {
        let value = |leaf: &Node, index, at: &Extent| self.omitted_value(leaf, index, at);
        self.find(key.bytes, |child| self.node(child), value)
    }

    fn get_cached(&self, key: HashedKey<'_>) -> CachedValue {
        let node = |child: &Child| child.cached(&self.file).ok_or(());
        let value = |_: &Node, _, at: &Extent| at.value_key().get(&self.file).ok_or(());
        let found = self.find(key.bytes, node, value);
        found.map_or(CachedValue::NeedsDisk, CachedValue::Known)
    }

    fn cursor(self: Arc<Self>, bounds: Bounds, direction: Direction) -> Box<dyn StoreCursor> {
        Box::new(TreeCursor::new(self, bounds, direction))
    }

    fn update(self: Arc<Self>, output: Arc<dyn VfsFile>, deleted: RangeSet) -> Box<dyn Update> {
        Box::new(TreeUpdate::new(self, output, deleted))
    }

    fn shrink(self: Arc<Self>, output: Arc<dyn VfsFile>, _: u64) -> Result<Shrunk, StorageError> {
        Ok(Shrunk {
            state: Arc::new(update::shrink(&self, output)?),
            has_packed: false,
        })
    }

    fn free_ranges(&self) -> Result<Vec<Range<u64>>, ReadError> {
        let Some(list) = &self.detail.free_list else {
            return Ok(Vec::new());
        };
        let decode = |bytes: Bytes| space::decode_list(&bytes, self.detail.page_count);
        let in_bytes = |run: Range<u64>| run.start * extent::PAGE..run.end * extent::PAGE;
        let runs = list.read_once(&self.file, decode)?;
        Ok(runs.into_iter().map(in_bytes).collect())
    }

    fn check(self: Arc<Self>) -> Box<dyn Check> {
        Box::new(TreeCheck::new(self))
    }
}

impl Tree {
    fn new(
        file: Arc<StoreFile>,
        root: Root,
        detail: Detail,
        top: Option<Node>,
        space: Option<FreeSpace>,
    ) -> Self {
        Self {
            _pin: file.pin(root.edition),
            top: top.map(Resident::new),
            resident_bytes: AtomicUsize::new(0),
            was_read: AtomicBool::new(false),
            replaced: Mutex::default(),
            file,
            root,
            detail,
            space,
        }
    }

    fn find<E>(
        &self,
        key: &[u8],
        node: impl FnMut(&Child) -> Result<Node, E>,
        value: impl FnOnce(&Node, usize, &Extent) -> Result<Bytes, E>,
    ) -> Result<Option<Change>, E> {
        let Some(leaf) = self.descend(|inner| inner.child_index(key), node)? else {
            return Ok(None);
        };
        let Ok(index) = leaf.search(key) else {
            return Ok(None);
        };
        let record = leaf.record(index);
        let kind = record.kind();
        let stored = match record.value() {
            Value::Inline(range) => leaf.into_slice(range),
            Value::Overflow(extent) => value(&leaf, index, &extent)?,
        };
        Ok(Some(Change::from_stored(kind, stored)))
    }

    /// Follows the children that `choose` names from the root to a leaf; none in an empty tree.
    fn descend<E>(
        &self,
        mut choose: impl FnMut(&Node) -> usize,
        mut load: impl FnMut(&Child) -> Result<Node, E>,
    ) -> Result<Option<Node>, E> {
        let Some(mut resident) = self.top.as_ref() else {
            return Ok(None);
        };
        if !self.was_read.load(Ordering::Relaxed) {
            self.was_read.store(true, Ordering::Relaxed);
        }
        if resident.node.is_leaf() {
            return Ok(Some(resident.node.clone()));
        }
        let mut node = loop {
            let index = choose(&resident.node);
            let slot = resident.children.get(index);
            if let Some(below) = slot.and_then(OnceLock::get) {
                resident = below;
                continue;
            }
            let node = load(&resident.node.child(index))?;
            match slot {
                Some(slot) if self.reserve(&node) => {
                    resident = slot.get_or_init(|| Box::new(Resident::new(node)));
                }
                _ => break node,
            }
        };
        while !node.is_leaf() {
            node = load(&node.child(choose(&node)))?;
        }
        Ok(Some(node))
    }

    /// Counts `node` as resident, unless the limit is reached.
    fn reserve(&self, node: &Node) -> bool {
        let has_space = self.resident_bytes.load(Ordering::Relaxed) < RESIDENT_BYTES_MAX;
        if has_space {
            let slots = Resident::slot_count(node) * size_of::<OnceLock<Box<Resident>>>();
            let bytes = size_of::<Resident>() + node.bytes().len() + slots;
            self.resident_bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        has_space
    }

    fn node(&self, child: &Child) -> Result<Node, ReadError> {
        match child.cached(&self.file) {
            Some(node) => Ok(node),
            None => self.read_and_cache(child),
        }
    }

    fn read_and_cache(&self, child: &Child) -> Result<Node, ReadError> {
        let node = child.read(&self.file, self.detail.page_count)?;
        child.cache(&self.file, node.bytes().clone());
        Ok(node)
    }

    fn value(&self, extent: &Extent) -> Result<Bytes, ReadError> {
        if let Some(value) = extent.value_key().get(&self.file) {
            return Ok(value);
        }
        let value = extent.read(&self.file, Ok)?;
        extent.value_key().insert(&self.file, value.clone());
        Ok(value)
    }

    /// The stored form of the large value at `index` of `leaf`, omitted if the leaf allows it.
    fn omitted_value(&self, leaf: &Node, index: usize, at: &Extent) -> Result<Bytes, ReadError> {
        match (leaf.record(index).kind(), leaf.expiry_time(index)) {
            (Kind::PutUntil, Some(time)) => Ok(leaf.bytes().slice_ref(time)),
            (Kind::PutUntil, None) => self.value(at),
            (Kind::Put | Kind::Delete, _) => Ok(Bytes::new()),
        }
    }

    fn set_replaced(&self, keys: Vec<CacheKey>) {
        *self.replaced.lock().unwrap_or_else(PoisonError::into_inner) = keys;
    }
}

impl Drop for Tree {
    fn drop(&mut self) {
        let replaced = self.replaced.get_mut();
        CacheKey::retire(replaced.unwrap_or_else(PoisonError::into_inner), &self.file);
    }
}

impl Resident {
    fn new(node: Node) -> Self {
        let slots = (0..Self::slot_count(&node)).map(|_| OnceLock::new());
        let children = slots.collect();
        Self { node, children }
    }

    fn slot_count(node: &Node) -> usize {
        if node.level() > 1 { node.count() } else { 0 }
    }
}
