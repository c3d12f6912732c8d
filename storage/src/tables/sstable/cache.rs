//! The block cache, the row cache and the open files that all tables share.
//!
//! Rows, large blocks and ordinary blocks share one size. Rows take their part first, then large
//! blocks, each as much as it has ever used; ordinary blocks have the rest.

mod frame_pool;
mod loan;
mod nodes;
mod retired;

use std::hash::{BuildHasherDefault, Hasher};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};

pub(crate) use self::loan::CacheLoan;
use self::nodes::{CachedNode, Nodes};
use super::block::Block;
use super::counters::ReadCounters;
use super::properties::Birth;
use super::reader::open_files::OpenFiles;
use super::table_memory::TableMemory;
use crate::base::codec::long;
use crate::base::sync::atomic::{AtomicU64, Ordering};
use crate::base::sync::{Mutex, lock};
use crate::tables::row_cache::RowCache;

/// A larger block has one large value. It may not fit into a shard, so such blocks have a cache of
/// their own. Larger pages of stores are not cached.
const ORDINARY_BLOCK_BYTES_MAX: usize = 256 * 1024;

/// The minimum shard size, so that a shard can hold many of the largest ordinary blocks.
const SHARD_BYTES_MIN: u64 = 4 << 20;

/// More shards than threads that read do not help.
const SHARDS_MAX: u64 = 64;

/// The memory per entry for the key, the handle and the cache's list.
const ENTRY_OVERHEAD_BYTES: usize = 128;

/// The usual length of a block, from which the cache guesses how many it will hold.
const USUAL_BLOCK_BYTES: u64 = 4096;

/// The share of the memory that rows may take. Scans and index partitions need the rest.
const ROW_EIGHTHS_MAX: u64 = 5;

/// The share that large blocks may take. It falls to a quarter as the rows take theirs, and a block
/// that exceeds it is not cached.
const LARGE_EIGHTHS_MAX: u64 = 5;

/// The share that ordinary blocks always keep.
const ORDINARY_EIGHTHS_MIN: u64 = 1;

/// The blocks cede this multiple of the rows' memory in advance: about the rows in one block. If they
/// filled the cache first, the allocator could not reuse the scattered evicted blocks for rows.
const CEDING_FACTOR: u64 = 32;

/// A bounded cache of checked data: decompressed blocks of tables, and pages of stores.
pub(crate) struct BlockCache {
    blocks: Blocks,
    /// The blocks above [`ORDINARY_BLOCK_BYTES_MAX`], in one shard.
    large: Blocks,
    rows: Arc<RowCache>,
    nodes: OnceLock<Arc<Nodes>>,
    /// The limit for blocks and rows together.
    bytes_max: u64,
    /// The part of it that each [`CacheLoan`] has taken, in all.
    lent_bytes: AtomicU64,
    /// The size that the rows may reach before the memory is divided again.
    planned_row_bytes: AtomicU64,
    /// The same for the large blocks. Locked while the memory is divided.
    planned_large_bytes: Mutex<u64>,
    /// What [`BlockCache::retire_pages`] has left for later.
    retired: Mutex<Vec<Vec<BlockKey>>>,
    counters: ReadCounters,
    /// The lookups that earlier flushes have not used up; see [`BlockCache::take_demand`].
    demand_left: AtomicU64,
    /// None when each table keeps its file open.
    files: Option<OpenFiles>,
    table_memory: TableMemory,
}

type Blocks = Cache<BlockKey, Item, BlockWeighter, BuildHasherDefault<BlockHasher>>;

#[derive(Clone)]
enum Item {
    Block(Block),
    Page(Bytes),
    Node(Arc<CachedNode>),
}

/// What a flush should put into the caches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Demand {
    /// Tables are being read now.
    pub(crate) for_blocks: bool,
    /// Tables were read recently. Rows pay off for longer, because they outlast compactions.
    pub(crate) for_rows: bool,
}

/// A globally unique block ID. It does not depend on inodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct BlockKey {
    pub(super) table: TableId,
    pub(super) offset: u64,
}

/// Names a table by its birth.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TableId {
    database: u64,
    number: u64,
}

impl TableId {
    pub(crate) fn new(birth: Birth) -> Self {
        Self {
            database: xxhash_rust::xxh3::xxh3_64(birth.origin.as_bytes()),
            number: birth.number.get(),
        }
    }

    /// The ID under which a store caches the contents that `stamp` names.
    #[inline]
    pub(crate) fn stamped(self, stamp: u64) -> Self {
        let database = self.database ^ stamp;
        Self { database, ..self }
    }
}

impl BlockCache {
    /// A cache of at most `bytes` of memory for blocks and rows; 0 keeps nothing.
    pub(crate) fn new(bytes: u64) -> Self {
        let shards = (bytes / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX);
        let large_bytes = bytes / 8 * LARGE_EIGHTHS_MAX;
        Self {
            blocks: blocks(bytes, shards, USUAL_BLOCK_BYTES),
            large: blocks(large_bytes, 1, long(ORDINARY_BLOCK_BYTES_MAX)),
            rows: Arc::new(RowCache::new(bytes / 8 * ROW_EIGHTHS_MAX)),
            nodes: OnceLock::new(),
            bytes_max: bytes,
            lent_bytes: AtomicU64::new(0),
            planned_row_bytes: AtomicU64::new(0),
            planned_large_bytes: Mutex::new(0),
            retired: Mutex::default(),
            demand_left: AtomicU64::new(0),
            counters: ReadCounters::default(),
            files: None,
            table_memory: TableMemory::new(TableMemory::UNLIMITED),
        }
    }

    /// Like `new`, with a shared cache of open files.
    pub(crate) fn with_files(bytes: u64, files: OpenFiles) -> Self {
        Self {
            files: Some(files),
            ..Self::new(bytes)
        }
    }

    /// Limits the filters and indexes of its tables, which are not part of its own size.
    pub(crate) fn with_table_memory(self, bytes_max: usize) -> Self {
        Self {
            table_memory: TableMemory::new(bytes_max),
            ..self
        }
    }

    pub(crate) fn table_memory(&self) -> &TableMemory {
        &self.table_memory
    }

    pub(crate) fn rows(&self) -> &Arc<RowCache> {
        &self.rows
    }

    /// Records that a point lookup needs a block, and frees memory for the rows of such lookups.
    pub(crate) fn note_demand(&self) {
        self.follow_rows();
        self.counters.demanded();
    }

    /// What to cache of a flush of `bytes`. That takes more point lookups in tables than the flush
    /// has blocks: a few, such as those of a node's metadata, do not justify it. Lookups beyond
    /// that count for the rows of later flushes, up to the size of the cache.
    pub(crate) fn take_demand(&self, bytes: u64) -> Demand {
        let (new, needed) = (self.counters.take_demand(), bytes / USUAL_BLOCK_BYTES);
        let all = new + self.demand_left.load(Ordering::Relaxed);
        let left = all.saturating_sub(needed + 1);
        let left_max = self.bytes_max / USUAL_BLOCK_BYTES;
        self.demand_left
            .store(left.min(left_max), Ordering::Relaxed);
        Demand {
            for_blocks: new > needed,
            for_rows: all > needed,
        }
    }

    /// Frees memory for the rows, if they have outgrown their part.
    pub(crate) fn follow_rows(&self) {
        if self.rows.peak_bytes() > self.planned_row_bytes.load(Ordering::Relaxed) {
            self.divide();
        }
    }

    /// Sets the sizes of the block caches to what loans, rows and large blocks leave.
    fn divide(&self) {
        let mut large = lock(&self.planned_large_bytes);
        let eighths = |count| self.bytes_max / 8 * count;
        // Plans ahead, because a division locks all shards.
        let ahead = |bytes: u64| bytes + bytes / 4;
        let rows = ahead(self.rows.peak_bytes()).min(eighths(ROW_EIGHTHS_MAX));
        self.planned_row_bytes.store(rows, Ordering::Relaxed);
        let ordinary_min = eighths(ORDINARY_EIGHTHS_MIN);
        let unlent = self.bytes_max - self.lent_bytes.load(Ordering::Relaxed);
        let large_max = (unlent - ordinary_min - rows).min(eighths(LARGE_EIGHTHS_MAX));
        self.large.set_capacity(large_max);
        *large = ahead(self.large.weight()).max(*large).min(large_max);
        let ceded = rows.saturating_mul(CEDING_FACTOR);
        let taken = ceded.min(eighths(ROW_EIGHTHS_MAX)) + *large;
        let ordinary = unlent.saturating_sub(taken);
        let reserved = self.nodes.get().map_or(0, |nodes| nodes.reserved_bytes);
        self.blocks
            .set_capacity(ordinary.max(ordinary_min) - reserved);
    }

    pub(crate) fn files(&self) -> Option<&OpenFiles> {
        self.files.as_ref()
    }

    pub(super) fn get(&self, key: BlockKey) -> Option<Block> {
        // The index has only the compressed length, which does not say where to look.
        let found = self.blocks.get(&key).or_else(|| self.large.get(&key));
        let Item::Block(block) = found? else {
            return None;
        };
        self.counters.hit();
        Some(block)
    }

    pub(crate) fn page(&self, table: TableId, offset: u64) -> Option<Bytes> {
        let Some(Item::Page(page)) = self.blocks.get(&BlockKey { table, offset }) else {
            self.counters.missed();
            return None;
        };
        self.counters.hit();
        Some(page)
    }

    pub(crate) fn insert_page(&self, table: TableId, offset: u64, page: Bytes) {
        if page.len() <= ORDINARY_BLOCK_BYTES_MAX {
            let key = BlockKey { table, offset };
            self.blocks.insert(key, Item::Page(page));
        }
    }

    pub(crate) fn remove_page(&self, table: TableId, offset: u64) {
        self.blocks.remove(&BlockKey { table, offset });
    }

    pub(super) fn insert(&self, key: BlockKey, block: &Block) {
        if block.bytes() <= ORDINARY_BLOCK_BYTES_MAX {
            self.blocks.insert(key, Item::Block(block.clone()));
        } else {
            self.large.insert(key, Item::Block(block.clone()));
            let has_outgrown = self.large.weight() > *lock(&self.planned_large_bytes);
            if has_outgrown {
                self.divide();
            }
        }
    }

    /// Frees the large blocks of a table that is closed, so that their part need not grow.
    pub(super) fn remove_large(&self, table: TableId) {
        if !self.large.is_empty() {
            self.large.retain(|key, _| key.table != table);
        }
    }

    pub(crate) fn counters(&self) -> &ReadCounters {
        &self.counters
    }

    /// The current memory use.
    pub(crate) fn bytes(&self) -> u64 {
        let nodes = self.nodes.get().map_or(0, |nodes| nodes.bytes());
        self.blocks.weight() + self.large.weight() + self.rows.peak_bytes() + nodes
    }
}

/// A cache of `bytes` for blocks of about `block_bytes`.
fn blocks(bytes: u64, shards: u64, block_bytes: u64) -> Blocks {
    let options = OptionsBuilder::new()
        .shards(usize::try_from(shards).expect("shards are few"))
        .estimated_items_capacity(usize::try_from(bytes / block_bytes).unwrap_or(0))
        .weight_capacity(bytes)
        .build()
        .expect("both capacities are given");
    let (hasher, lifecycle) = (BuildHasherDefault::default(), DefaultLifecycle::default());
    Cache::with_options(options, BlockWeighter, hasher, lifecycle)
}

#[derive(Clone)]
struct BlockWeighter;

impl Weighter<BlockKey, Item> for BlockWeighter {
    fn weight(&self, _: &BlockKey, item: &Item) -> u64 {
        let bytes = match item {
            Item::Block(block) => block.bytes(),
            Item::Page(page) => page.len(),
            Item::Node(node) => node.weight,
        };
        u64::try_from(bytes + ENTRY_OVERHEAD_BYTES).expect("a length fits 64 bits")
    }
}

/// Mixes the three words of a key. Deterministic, so that simulations are reproducible.
#[derive(Default)]
pub(super) struct BlockHasher(u64);

impl Hasher for BlockHasher {
    fn finish(&self) -> u64 {
        self.0 ^ (self.0 >> 32)
    }

    fn write(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.write_u64(u64::from(byte));
        }
    }

    fn write_u64(&mut self, word: u64) {
        let mixed = (self.0 ^ word).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        self.0 = mixed ^ (mixed >> 29);
    }
}
