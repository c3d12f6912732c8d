//! The block cache, the row cache and the open files that all tables share.

use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;

use bytes::Bytes;
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};

use super::block::Block;
use super::properties::Birth;
use super::reader::open_files::OpenFiles;
use crate::base::metrics::StorageMetrics;
use crate::base::sync::atomic::{AtomicU64, Ordering};
use crate::tables::row_cache::RowCache;

/// Larger blocks are not cached: they evict too much, and their size dominates the read cost.
const CACHED_BLOCK_BYTES_MAX: usize = 256 * 1024;

/// The minimum shard size, so that a shard can hold many of the largest blocks.
const SHARD_BYTES_MIN: u64 = 4 << 20;

/// More shards than threads that read do not help.
const SHARDS_MAX: u64 = 16;

/// The memory per entry for the key, the handle and the cache's list.
const ENTRY_OVERHEAD_BYTES: usize = 128;

/// The usual length of a block, from which the cache guesses how many it will hold.
const USUAL_BLOCK_BYTES: u64 = 4096;

/// The share of the memory that rows may take. Scans and index partitions need the rest.
const ROW_EIGHTHS_MAX: u64 = 5;

/// The blocks cede this multiple of the rows' memory in advance: about the rows in one block. If they
/// filled the cache first, the allocator could not reuse the scattered evicted blocks for rows.
const CEDING_FACTOR: u64 = 32;

/// A bounded cache of checked data: decompressed blocks of tables, and pages of stores.
pub(crate) struct BlockCache {
    blocks: Cache<BlockKey, Item, BlockWeighter, BuildHasherDefault<BlockHasher>>,
    rows: Arc<RowCache>,
    /// The limit for blocks and rows together.
    bytes_max: u64,
    /// The part of it that the blocks have left to the rows.
    ceded_bytes: AtomicU64,
    counters: ReadCounters,
    /// The point lookups that needed a block since the last flush began.
    demand: AtomicU64,
    /// None when each table keeps its file open.
    files: Option<OpenFiles>,
}

#[derive(Clone)]
enum Item {
    Block(Block),
    Page(Bytes),
}

/// Table lookup statistics. A memory-only lookup that is retried on disk counts twice.
#[derive(Debug, Default)]
pub(crate) struct ReadCounters {
    hits: AtomicU64,
    misses: AtomicU64,
    filter_useful: AtomicU64,
    filter_false_positives: AtomicU64,
}

impl ReadCounters {
    pub(super) fn missed(&self) {
        self.misses.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn filtered(&self) {
        self.filter_useful.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn false_positive(&self) {
        self.filter_false_positives.fetch_add(1, Ordering::Relaxed);
    }

    /// Adds these counts to a snapshot of the engine's.
    pub(crate) fn fill(&self, metrics: &mut StorageMetrics) {
        metrics.block_cache_hits = self.hits.load(Ordering::Relaxed);
        metrics.block_cache_misses = self.misses.load(Ordering::Relaxed);
        metrics.filter_useful = self.filter_useful.load(Ordering::Relaxed);
        metrics.filter_false_positives = self.filter_false_positives.load(Ordering::Relaxed);
    }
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
    pub(crate) fn stamped(self, stamp: u64) -> Self {
        let database = self.database ^ stamp;
        Self { database, ..self }
    }
}

impl BlockCache {
    /// A cache of at most `bytes` of memory for blocks and rows; 0 keeps nothing.
    pub(crate) fn new(bytes: u64) -> Self {
        let shards = (bytes / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX);
        let options = OptionsBuilder::new()
            .shards(usize::try_from(shards).expect("shards are few"))
            .estimated_items_capacity(usize::try_from(bytes / USUAL_BLOCK_BYTES).unwrap_or(0))
            .weight_capacity(bytes)
            .build()
            .expect("both capacities are given");
        Self {
            blocks: Cache::with_options(
                options,
                BlockWeighter,
                BuildHasherDefault::default(),
                DefaultLifecycle::default(),
            ),
            rows: Arc::new(RowCache::new(bytes / 8 * ROW_EIGHTHS_MAX)),
            bytes_max: bytes,
            ceded_bytes: AtomicU64::new(0),
            demand: AtomicU64::new(0),
            counters: ReadCounters::default(),
            files: None,
        }
    }

    /// Like `new`, with a shared cache of open files.
    pub(crate) fn with_files(bytes: u64, files: OpenFiles) -> Self {
        Self {
            files: Some(files),
            ..Self::new(bytes)
        }
    }

    pub(crate) fn rows(&self) -> &Arc<RowCache> {
        &self.rows
    }

    /// Records that a point lookup needs a block, and frees memory for the rows of such lookups.
    pub(crate) fn note_demand(&self) {
        let ceded =
            (self.rows.peak_bytes() * CEDING_FACTOR).min(self.bytes_max / 8 * ROW_EIGHTHS_MAX);
        if ceded > self.ceded_bytes.load(Ordering::Relaxed) {
            self.ceded_bytes.store(ceded, Ordering::Relaxed);
            self.blocks.set_capacity(self.bytes_max - ceded);
        }
        self.demand.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether point lookups needed more blocks since the last call than `bytes` would fill. A few
    /// lookups, such as those of a node's metadata, do not justify caching a whole flush.
    pub(crate) fn take_demand(&self, bytes: u64) -> bool {
        self.demand.swap(0, Ordering::Relaxed) > bytes / USUAL_BLOCK_BYTES
    }

    pub(crate) fn files(&self) -> Option<&OpenFiles> {
        self.files.as_ref()
    }

    pub(super) fn get(&self, key: BlockKey) -> Option<Block> {
        let Item::Block(block) = self.blocks.get(&key)? else {
            return None;
        };
        self.counters.hits.fetch_add(1, Ordering::Relaxed);
        Some(block)
    }

    pub(crate) fn page(&self, table: TableId, offset: u64) -> Option<Bytes> {
        let Some(Item::Page(page)) = self.blocks.get(&BlockKey { table, offset }) else {
            self.counters.missed();
            return None;
        };
        self.counters.hits.fetch_add(1, Ordering::Relaxed);
        Some(page)
    }

    pub(crate) fn insert_page(&self, table: TableId, offset: u64, page: Bytes) {
        if page.len() <= CACHED_BLOCK_BYTES_MAX {
            let key = BlockKey { table, offset };
            self.blocks.insert(key, Item::Page(page));
        }
    }

    pub(crate) fn remove_page(&self, table: TableId, offset: u64) {
        self.blocks.remove(&BlockKey { table, offset });
    }

    pub(super) fn insert(&self, key: BlockKey, block: &Block) {
        if block.bytes() <= CACHED_BLOCK_BYTES_MAX {
            self.blocks.insert(key, Item::Block(block.clone()));
        }
    }

    pub(crate) fn counters(&self) -> &ReadCounters {
        &self.counters
    }

    /// The current memory use.
    pub(crate) fn bytes(&self) -> u64 {
        self.blocks.weight() + self.rows.peak_bytes()
    }
}

#[derive(Clone)]
struct BlockWeighter;

impl Weighter<BlockKey, Item> for BlockWeighter {
    fn weight(&self, _: &BlockKey, item: &Item) -> u64 {
        let bytes = match item {
            Item::Block(block) => block.bytes(),
            Item::Page(page) => page.len(),
        };
        u64::try_from(bytes + ENTRY_OVERHEAD_BYTES).expect("a length fits 64 bits")
    }
}

/// Mixes the three words of a key. Deterministic, so that simulations are reproducible.
#[derive(Default)]
struct BlockHasher(u64);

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
