//! The nodes of trees in the block cache, and a table that finds them by page number.
//!
//! A lookup in the cache misses the CPU cache three times, one in the table once. The cache still
//! owns each node: its item clears the node's slot when it is dropped. A slot answers only until the
//! next node leaves the cache, so a cache that evicts sees the hits that it needs to choose.

// Not those of `base::sync`: items are dropped under the locks of `quick_cache`.
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use bytes::Bytes;
use kelp_mapped::{Frame, HUGE_PAGE_BYTES, prefetch};

use super::frame_pool::FramePool;
use super::{BlockCache, BlockKey, Item, ORDINARY_BLOCK_BYTES_MAX, TableId};
use crate::base::codec::{index, long};

const PAGE: u64 = Frame::BYTES as u64;

/// The table has a slot for each page of the cache, and allocates this many together.
const CHUNK_SLOTS: usize = 256;

/// Enough for a cache of 64 GiB. In a larger one, more nodes share a slot.
const CHUNK_COUNT_MAX: u64 = 1 << 16;

/// Free frames may take 1/N of the cache. A cache has frames if that is at least two slabs.
const FREE_FRAMES_DIVISOR: u64 = 32;

/// A shorter node would waste too much of a frame.
const FRAMED_BYTES_MIN: usize = Frame::BYTES / 4 * 3;

/// The start of a file gets no frames, so that a small tree does not take a slab.
const FRAMED_OFFSET_MIN: u64 = 1 << 20;

/// The memory of a [`CachedNode`] and of the reference count of its bytes.
const NODE_OVERHEAD_BYTES: usize = 160;

/// The header and the slots of a usual leaf, which each search reads.
const SEARCHED_BYTES: usize = 256;

/// What a cache has once it holds a node.
pub(super) struct Nodes {
    chunks: Box<[OnceLock<Box<[Slot]>>]>,
    chunk_bytes: AtomicU64,
    /// The count of nodes that have left the cache. It may wrap: a match only skips one recorded hit.
    epoch: AtomicU32,
    frames: Option<Arc<FramePool>>,
    /// The most that the table and the free frames take.
    pub(super) reserved_bytes: u64,
}

/// An item of the cache.
pub(super) struct CachedNode {
    key: BlockKey,
    bytes: Bytes,
    /// Its memory use.
    pub(super) weight: usize,
    nodes: Arc<Nodes>,
}

#[derive(Default)]
#[repr(align(64))]
struct Slot(Mutex<Option<Listing>>);

/// Invariant: a [`CachedNode`] with these bytes is alive.
struct Listing {
    table: TableId,
    page: u32,
    /// [`Nodes::epoch`] when the cache last saw a hit of this node.
    epoch: u32,
    bytes: Bytes,
}

impl BlockCache {
    /// The node at `offset`, a multiple of 4 KiB.
    #[inline]
    pub(crate) fn node(&self, table: TableId, offset: u64) -> Option<Bytes> {
        let found = self.node_ahead(table, offset);
        if found.is_none() {
            self.counters.missed();
        }
        found
    }

    /// Like `node`, for one that is not read if it is absent. That does not count as a miss.
    pub(crate) fn node_ahead(&self, table: TableId, offset: u64) -> Option<Bytes> {
        let (nodes, key) = (self.nodes.get()?, BlockKey { table, offset });
        let bytes = nodes.listed(key).or_else(|| {
            let Item::Node(node) = self.blocks.get(&key)? else {
                return None;
            };
            let bytes = shared(&node.bytes);
            nodes.list(&node);
            Some(bytes)
        })?;
        self.counters.hit();
        Some(bytes)
    }

    /// Caches a node, until it is evicted or given to [`remove_page`](Self::remove_page).
    pub(crate) fn insert_node(&self, table: TableId, offset: u64, bytes: Bytes) {
        if bytes.len() > ORDINARY_BLOCK_BYTES_MAX {
            return;
        }
        let is_first = self.nodes.get().is_none();
        let nodes = Arc::clone(self.nodes.get_or_init(|| Nodes::new(self.bytes_max)));
        if is_first {
            self.divide();
        }
        let suits_frame =
            offset >= FRAMED_OFFSET_MIN && (FRAMED_BYTES_MIN..=Frame::BYTES).contains(&bytes.len());
        let frames = nodes.frames.as_ref().filter(|_| suits_frame);
        let (length, bytes) = match frames.and_then(|frames| frames.copy(&bytes)) {
            Some(copy) => (Frame::BYTES, copy),
            None => (bytes.len(), bytes),
        };
        let (key, weight) = (BlockKey { table, offset }, length + NODE_OVERHEAD_BYTES);
        let node = CachedNode {
            key,
            bytes,
            weight,
            nodes,
        };
        self.blocks.insert(key, Item::Node(Arc::new(node)));
    }
}

impl Nodes {
    fn new(cache_bytes: u64) -> Arc<Self> {
        let chunk_count = (cache_bytes / PAGE / long(CHUNK_SLOTS)).min(CHUNK_COUNT_MAX);
        let free_bytes = Some(cache_bytes / FREE_FRAMES_DIVISOR)
            .filter(|bytes| *bytes >= long(2 * HUGE_PAGE_BYTES) && Frame::is_supported());
        let table_bytes = chunk_count * long(size_of::<[Slot; CHUNK_SLOTS]>());
        Arc::new(Self {
            chunks: (0..chunk_count).map(|_| OnceLock::new()).collect(),
            chunk_bytes: AtomicU64::new(0),
            epoch: AtomicU32::new(0),
            frames: free_bytes.map(|bytes| FramePool::new(index(bytes))),
            reserved_bytes: table_bytes + free_bytes.unwrap_or(0),
        })
    }

    /// The memory of the table and of the free frames.
    pub(super) fn bytes(&self) -> u64 {
        let free_bytes = self.frames.as_ref().map_or(0, |pool| pool.free_bytes());
        self.chunk_bytes.load(Ordering::Relaxed) + long(free_bytes)
    }

    /// Does not wait for another reader of the slot: the cache has the node too.
    #[inline]
    fn listed(&self, key: BlockKey) -> Option<Bytes> {
        let slot = self.slot(key)?.0.try_lock().ok()?;
        let listing = slot.as_ref().filter(|listing| listing.is_of(key))?;
        (listing.epoch == self.epoch.load(Ordering::Relaxed)).then(|| shared(&listing.bytes))
    }

    /// Gives `node` its slot, unless that is locked or its page has none.
    fn list(&self, node: &CachedNode) -> Option<()> {
        let page = u32::try_from(node.key.offset / PAGE).ok()?;
        self.chunk(node.key)?.get_or_init(|| {
            let bytes = long(size_of::<[Slot; CHUNK_SLOTS]>());
            self.chunk_bytes.fetch_add(bytes, Ordering::Relaxed);
            (0..CHUNK_SLOTS).map(|_| Slot::default()).collect()
        });
        *self.slot(node.key)?.0.try_lock().ok()? = Some(Listing {
            table: node.key.table,
            page,
            epoch: self.epoch.load(Ordering::Relaxed),
            bytes: node.bytes.clone(),
        });
        Some(())
    }

    #[inline]
    fn slot(&self, key: BlockKey) -> Option<&Slot> {
        let chunk = self.chunk(key)?.get()?;
        Some(&chunk[index(key.offset / PAGE % long(CHUNK_SLOTS))])
    }

    /// The pages of a file have consecutive slots, from a chunk that its number chooses.
    #[inline]
    fn chunk(&self, key: BlockKey) -> Option<&OnceLock<Box<[Slot]>>> {
        let first = key.table.number.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 40;
        let number = first + key.offset / PAGE / long(CHUNK_SLOTS);
        Some(&self.chunks[index(number.checked_rem(long(self.chunks.len()))?)])
    }
}

impl Listing {
    fn is_of(&self, key: BlockKey) -> bool {
        self.table == key.table && u64::from(self.page) * PAGE == key.offset
    }
}

impl Drop for CachedNode {
    fn drop(&mut self) {
        self.nodes.epoch.fetch_add(1, Ordering::Relaxed);
        if let Some(slot) = self.nodes.slot(self.key) {
            let mut slot = slot.0.lock().unwrap_or_else(PoisonError::into_inner);
            slot.take_if(|listing| listing.is_of(self.key));
        }
    }
}

/// A reference to `node`, whose start is loaded at the same time as its reference count.
#[inline]
fn shared(node: &Bytes) -> Bytes {
    node[..node.len().min(SEARCHED_BYTES)]
        .iter()
        .step_by(64)
        .for_each(prefetch);
    node.clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: TableId = TableId {
        database: 1,
        number: 2,
    };
    const CACHE_BYTES: u64 = 1 << 20;

    /// Inserts a node and reads it twice, so that it has a slot.
    fn insert(cache: &BlockCache, table: TableId, page: u64) -> Bytes {
        let node = Bytes::from((table.database + page).to_le_bytes().repeat(500));
        let offset = page * PAGE;
        cache.insert_node(table, offset, node.clone());
        assert_eq!(cache.node(table, offset).as_ref(), Some(&node));
        let listed = cache
            .nodes
            .get()
            .unwrap()
            .listed(BlockKey { table, offset });
        assert_eq!(listed.as_ref(), Some(&node));
        node
    }

    #[test]
    fn nodes_that_share_a_slot_are_kept_apart() {
        let cache = BlockCache::new(CACHE_BYTES);
        let names = [(TABLE, 5), (TABLE, 5 + 256), (TABLE.stamped(8), 5)];
        let nodes = names.map(|(table, page)| insert(&cache, table, page));
        for ((table, page), node) in names.into_iter().zip(nodes) {
            assert_eq!(cache.node(table, page * PAGE), Some(node));
        }
    }

    #[test]
    fn the_table_keeps_no_node_that_has_left_the_cache() {
        let cache = BlockCache::new(CACHE_BYTES);
        let nodes: Vec<_> = (0..100).map(|page| insert(&cache, TABLE, page)).collect();
        cache.remove_page(TABLE, 0);
        assert!(nodes[0].is_unique() && !nodes[1].is_unique());
        cache.blocks.set_capacity(0);
        assert!(nodes.iter().all(Bytes::is_unique));
    }

    #[test]
    fn a_node_that_is_read_often_stays_while_others_pass_through() {
        let cache = BlockCache::new(CACHE_BYTES);
        insert(&cache, TABLE, 0);
        for page in (1..6_000).step_by(2) {
            cache.insert_node(TABLE, page * PAGE, vec![0; 4000].into());
            cache.node(TABLE, page * PAGE);
            assert!(cache.node(TABLE, 0).is_some(), "{page}");
            assert!(cache.bytes() <= CACHE_BYTES);
        }
    }

    #[test]
    fn only_a_large_file_in_a_large_cache_takes_a_slab() {
        for (mebibytes, page, has_slab) in [(64, 999, false), (128, 9, false), (128, 999, true)] {
            let cache = BlockCache::new(mebibytes << 20);
            insert(&cache, TABLE, page);
            let is_charged = cache.bytes() >= long(HUGE_PAGE_BYTES);
            assert_eq!(is_charged, has_slab && Frame::is_supported());
        }
    }
}
