//! An update: one pass that merges the old tree with ascending changes.
//!
//! The pass takes the subtrees of the old tree from left to right. It keeps a subtree that no
//! change touches, drops a leaf that a deleted range covers, and enters any other.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::Tree;
use super::builder::Builder;
use super::extent::{CacheKey, Child, Detail, Extent, PAGE, PAGE_BYTES};
use super::node::{EXPIRES, INLINE_BYTES_MAX, Key, Node, Record, Value, prefetch_range};
use super::space::{Allocator, FreeSpace, decode_list};
use super::subtree::Subtree;
use super::writer::Writer;
use crate::base::codec::long;
use crate::base::damage::ReadError;
use crate::base::error::StorageError;
use crate::base::limits::KEY_BYTES_MAX;
use crate::base::sync::atomic::Ordering;
use crate::disk::vfs::VfsFile;
use crate::entries::internal_key::Kind;
use crate::entries::range_tombstone::RangeSet;
use crate::tables::stores::{Root, State, Update};

/// A longer value enters the cache only when it is read: it would displace many nodes.
const CACHED_VALUE_BYTES_MAX: usize = 64 << 10;

/// An update that appends more than this to a tree that is not being read is a load. Its further
/// leaves are not cached: no update will need them, and they would displace other data.
const CACHED_APPEND_BYTES_MAX: usize = 1 << 20;

/// Further nodes of a tree that is not being read leave the cache as they are replaced, so that the
/// new ones can have their memory.
const REPLACED_UNREAD_MAX: usize = 1_024;

/// An update, whose pass begins with the first call that can return an error.
pub(super) struct TreeUpdate {
    base: Arc<Tree>,
    /// Taken when the pass begins.
    start: Option<(Arc<dyn VfsFile>, RangeSet)>,
    /// None before the pass begins, and after it has failed.
    merge: Option<Box<Merge>>,
}

struct Merge {
    base: Arc<Tree>,
    builder: Builder,
    /// The subtrees that the pass has not reached, the next one last.
    rest: Vec<Subtree>,
    /// The entered leaf, and the index of its next entry. It comes before `rest`.
    leaf: Option<(Node, usize)>,
    /// The deleted ranges that the pass has not left behind, the next one last.
    deleted: Vec<(Bytes, Bytes)>,
    entry_count: u64,
    /// The keys and values that came after all old entries.
    appended_bytes: usize,
    replaced: Vec<CacheKey>,
    last_key: Option<Vec<u8>>,
    scratch: Vec<u8>,
    /// All that lies on or after this page is moved.
    limit: Option<u64>,
}

/// How much of a subtree's key range is deleted.
enum Deleted {
    Nothing,
    Part,
    All,
}

impl TreeUpdate {
    pub(super) fn new(base: Arc<Tree>, output: Arc<dyn VfsFile>, deleted: RangeSet) -> Self {
        Self {
            base,
            start: Some((output, deleted)),
            merge: None,
        }
    }

    fn take_merge(&mut self) -> Result<Box<Merge>, ReadError> {
        match self.start.take() {
            Some((output, deleted)) => {
                Merge::new(&self.base, output, &deleted, false).map(Box::new)
            }
            None => Ok(self.merge.take().expect("a failed update is dropped")),
        }
    }
}

impl Update for TreeUpdate {
    fn apply(&mut self, key: &[u8], kind: Kind, value: &[u8]) -> Result<(), StorageError> {
        let merge = if let Some(merge) = &mut self.merge {
            merge
        } else {
            let merge = self.take_merge()?;
            self.merge.insert(merge)
        };
        merge
            .apply(key, kind, value)
            .inspect_err(|_| self.merge = None)
    }

    fn finish(mut self: Box<Self>) -> Result<Arc<dyn State>, StorageError> {
        Ok(Arc::new(self.take_merge()?.finish()?))
    }
}

/// See [`State::shrink`].
pub(super) fn shrink(base: &Arc<Tree>, output: Arc<dyn VfsFile>) -> Result<Tree, StorageError> {
    Merge::new(base, output, &RangeSet::default(), true)?.finish()
}

impl Merge {
    fn new(
        base: &Arc<Tree>,
        output: Arc<dyn VfsFile>,
        deleted: &RangeSet,
        is_shrink: bool,
    ) -> Result<Self, ReadError> {
        let (file, page_count) = (&base.file, base.detail.page_count);
        let space = match (&base.space, &base.detail.free_list) {
            (Some(space), _) => space.clone(),
            (None, Some(list)) => {
                let runs = list.read(file, |bytes| decode_list(&bytes, page_count))?;
                FreeSpace::listed(runs, base.root.edition)
            }
            (None, None) => FreeSpace::default(),
        };
        let allocator = Allocator::new(space, file, page_count, next_edition(base));
        let mut allocator = allocator.map_err(|fault| file.report(0, fault))?;
        let limit = is_shrink.then(|| allocator.clear_end());
        if let Some(list) = &base.detail.free_list {
            allocator.release(list);
        }
        let mut deleted: Vec<_> = deleted.iter().cloned().collect();
        deleted.reverse();
        Ok(Self {
            base: Arc::clone(base),
            builder: Builder::new(Writer::new(Arc::clone(file), output, allocator)),
            rest: Subtree::stack(&base.detail),
            leaf: None,
            deleted,
            entry_count: base.root.entries,
            appended_bytes: 0,
            replaced: Vec::new(),
            last_key: None,
            scratch: Vec::new(),
            limit,
        })
    }

    fn apply(&mut self, key: &[u8], kind: Kind, value: &[u8]) -> Result<(), StorageError> {
        assert!(key.len() <= KEY_BYTES_MAX, "a key of {} bytes", key.len());
        assert!(self.last_key.as_deref() < Some(key), "the keys must ascend");
        key.clone_into(self.last_key.get_or_insert_default());
        if self.leaf.is_some() || !self.rest.is_empty() {
            self.advance(Some(key))?;
        } else {
            self.note_appended(key.len() + value.len());
        }
        let flags = match kind {
            Kind::Delete => return Ok(()),
            Kind::Put => 0,
            Kind::PutUntil => EXPIRES,
        };
        self.entry_count = self.entry_count.saturating_add(1);
        if value.len() <= INLINE_BYTES_MAX {
            return self.builder.push(key, flags, value);
        }
        let extent = self.builder.writer.write(value)?;
        if value.len() <= CACHED_VALUE_BYTES_MAX {
            let copy = Bytes::copy_from_slice(value);
            extent.value_key().insert(&self.base.file, copy);
        }
        // Reading one page for its expiry time costs no more than reading the leaf.
        let time = value
            .first_chunk()
            .filter(|_| flags == EXPIRES && value.len() > PAGE_BYTES);
        self.builder.push_large(key, flags, &extent, time)
    }

    fn note_appended(&mut self, bytes: usize) {
        self.appended_bytes = self.appended_bytes.saturating_add(bytes);
        // A new file may replace one that is being read.
        self.builder.caches_leaves = self.appended_bytes <= CACHED_APPEND_BYTES_MAX
            || self.base.top.is_none()
            || self.base.was_read.load(Ordering::Relaxed);
    }

    fn finish(mut self) -> Result<Tree, StorageError> {
        self.advance(None)?;
        let top = self.builder.finish()?;
        let written = self.builder.writer.finish()?;
        let detail = Detail {
            top,
            free_list: written.free_list,
            page_count: written.page_count,
        };
        let root = Root {
            edition: next_edition(&self.base),
            file_bytes: written.page_count * PAGE,
            used_bytes: (written.page_count - written.free_page_count) * PAGE,
            entries: self.entry_count,
            detail: detail.encode(),
        };
        let node = top.map(|top| peek_node(&self.base, &top, detail.page_count));
        let (file, node) = (Arc::clone(&self.base.file), node.transpose()?);
        self.base.set_replaced(self.replaced);
        Ok(Tree::new(file, root, detail, node, Some(written.space)))
    }

    /// Passes all old entries before `target`, or all if there is none. Drops that of `target`.
    fn advance(&mut self, target: Option<&[u8]>) -> Result<(), StorageError> {
        loop {
            self.advance_in_leaf(target)?;
            if self.leaf.is_some() {
                return Ok(());
            }
            let is_reached = |next: &mut Subtree| target.is_none_or(|key| *next.lower <= *key);
            let Some(subtree) = self.rest.pop_if(is_reached) else {
                return Ok(());
            };
            let (child, upper) = (&subtree.child, subtree.upper.as_deref());
            let is_before = target.is_none_or(|key| upper.is_some_and(|upper| upper <= key));
            match self.deleted_in(&subtree) {
                Deleted::All if child.level == 0 && !child.has_overflow => {
                    self.entry_count = self.entry_count.saturating_sub(long(child.count));
                    self.release(child);
                }
                Deleted::Nothing
                    if is_before && self.stays(child)? && self.builder.keep(&subtree)? => {}
                _ => self.enter(&subtree)?,
            }
        }
    }

    /// Like `advance`, within the entered leaf. Keeps the leaf if it has entries after `target`.
    fn advance_in_leaf(&mut self, target: Option<&[u8]>) -> Result<(), StorageError> {
        let Some((leaf, start)) = self.leaf.take() else {
            return Ok(());
        };
        let found = target.map_or(Err(leaf.count()), |key| leaf.search(key));
        let (Ok(mut end) | Err(mut end)) = found;
        self.copy_entries(&leaf, start..end)?;
        if found.is_ok() {
            self.drop_entry(&leaf.record(end));
            end += 1;
        }
        self.leaf = (end < leaf.count()).then_some((leaf, end));
        Ok(())
    }

    fn copy_entries(&mut self, leaf: &Node, range: Range<usize>) -> Result<(), StorageError> {
        let (mut joined, omitted) = (std::mem::take(&mut self.scratch), leaf.omitted());
        for index in range {
            let record = leaf.record(index);
            let mut key = record.stored_key;
            if !omitted.is_empty() {
                joined.clear();
                Key {
                    omitted,
                    stored: key,
                }
                .append_to(&mut joined);
                key = &joined;
            }
            let range = self.next_deleted(key);
            if range.is_some_and(|(start, _)| **start <= *key) {
                self.drop_entry(&record);
            } else if let Value::Overflow(mut extent) = record.value() {
                if self.must_move(&record) {
                    extent = self.move_value(&extent)?;
                }
                let time = leaf.expiry_time(index);
                self.builder.push_large(key, record.flags, &extent, time)?;
            } else {
                self.builder.push(key, record.flags, record.payload)?;
            }
        }
        self.scratch = joined;
        Ok(())
    }

    fn move_value(&mut self, extent: &Extent) -> Result<Extent, StorageError> {
        let value = extent.read(&self.base.file, Ok)?;
        let moved = self.builder.writer.write(&value)?;
        self.builder.writer.release(extent);
        self.replaced.push(extent.value_key());
        Ok(moved)
    }

    /// Whether nothing in the subtree of `child` is to be moved.
    fn stays(&self, child: &Child) -> Result<bool, ReadError> {
        let Some(limit) = self.limit else {
            return Ok(true);
        };
        let is_before = child.extent.pages().end <= limit;
        if !is_before || child.level == 0 && !child.has_overflow {
            return Ok(is_before);
        }
        let node = peek_node(&self.base, child, self.base.detail.page_count)?;
        for index in 0..node.count() {
            let stays = if node.is_leaf() {
                !self.must_move(&node.record(index))
            } else {
                self.stays(&node.child(index))?
            };
            if !stays {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the record has a large value that is to be moved.
    fn must_move(&self, record: &Record<'_>) -> bool {
        match (self.limit, record.value()) {
            (Some(limit), Value::Overflow(extent)) => extent.pages().end > limit,
            _ => false,
        }
    }

    fn drop_entry(&mut self, record: &Record<'_>) {
        self.entry_count = self.entry_count.saturating_sub(1);
        if let Value::Overflow(extent) = record.value() {
            self.builder.writer.release(&extent);
            self.replaced.push(extent.value_key());
        }
    }

    fn enter(&mut self, subtree: &Subtree) -> Result<(), ReadError> {
        let child = &subtree.child;
        let node = peek_node(&self.base, child, self.base.detail.page_count)?;
        prefetch_range(node.bytes(), 0..PAGE_BYTES);
        let entered = subtree.enter(&node, &mut self.rest);
        entered.map_err(|fault| self.base.file.report(child.extent.offset(), fault))?;
        self.release(child);
        self.leaf = node.is_leaf().then_some((node, 0));
        Ok(())
    }

    fn release(&mut self, child: &Child) {
        self.builder.writer.release(&child.extent);
        if self.replaced.len() < REPLACED_UNREAD_MAX || self.base.was_read.load(Ordering::Relaxed) {
            self.replaced.push(child.cache_key());
        } else {
            child.cache_key().remove(&self.base.file);
        }
    }

    fn deleted_in(&mut self, subtree: &Subtree) -> Deleted {
        let Some((start, end)) = self.next_deleted(&subtree.lower) else {
            return Deleted::Nothing;
        };
        match &subtree.upper {
            Some(upper) if upper <= start => Deleted::Nothing,
            Some(upper) if *start <= subtree.lower && upper <= end => Deleted::All,
            _ => Deleted::Part,
        }
    }

    /// The first deleted range that ends after `key`. The keys of the calls do not descend.
    fn next_deleted(&mut self, key: &[u8]) -> Option<&(Bytes, Bytes)> {
        while self.deleted.pop_if(|(_, end)| **end <= *key).is_some() {}
        self.deleted.last()
    }
}

fn next_edition(base: &Tree) -> u64 {
    base.root.edition.saturating_add(1)
}

/// Takes a node from the cache, or reads it without adding it to the cache.
fn peek_node(tree: &Tree, child: &Child, page_count: u64) -> Result<Node, ReadError> {
    match child.cached(&tree.file) {
        Some(node) => Ok(node),
        None => child.read(&tree.file, page_count),
    }
}
