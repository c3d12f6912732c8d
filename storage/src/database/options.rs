//! Tunables of a database.

use std::path::Path;
use std::time::Duration;

use crate::base::codec::{index, long};
use crate::disk::disk_space::volume_bytes;
use crate::disk::vfs::Vfs;
use crate::keyspace::Limits;
use crate::upkeep::compaction::{CompactionOptions, UPPER_TABLES_MAX};

/// Memory and disk settings. They affect only performance: every value is safe. On a volume below 4
/// GiB, file and memtable sizes are reduced to fit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseOptions {
    /// The size of a write-ahead log file in bytes, which is preallocated. Smaller files free space
    /// sooner but rotate more often. Default 64 MiB.
    pub wal_file_bytes: u64,
    /// Whether the write-ahead log is memory-mapped (ext4 and tmpfs only). A small write then
    /// costs far less than a system call, but a disk error on a page kills the process. Default
    /// true.
    pub wal_mapped: bool,
    /// The limit on write-ahead log bytes kept for unflushed data. A higher limit means more replay
    /// after a crash. Default 512 MiB.
    pub wal_bytes_max: u64,
    /// How many bytes of its newest entries each log keeps in memory. Followers that are behind by
    /// more are served from the disk. Default 64 MiB.
    pub hot_tail_bytes: usize,
    /// The size at which a memtable is flushed. Small ones cause more flushes and compactions;
    /// large ones need more memory and longer replay after a crash. A memtable is flushed at 4 GiB at
    /// the latest. Default 32 MiB.
    ///
    /// If an unlogged keyspace mostly overwrites its keys, its memtable drops the old versions
    /// instead, up to 32 times this size. It may then take the memory of half of `memtables_max`.
    pub memtable_bytes: usize,
    /// The number of memtables per keyspace, including the active one, before writes stall. More
    /// tolerate a slower disk but use more memory. Writes also stall while large batches take the
    /// memory of so many memtables, and at least 32 MiB. Default 4.
    ///
    /// A tree that is behind with random writes borrows further ones from `block_cache_bytes`. In
    /// a stall, a tree or hash keyspace takes another quarter of a memtable of small writes.
    pub memtables_max: usize,
    /// How long a write may stay unflushed. A shorter interval keeps logs shorter but creates more
    /// small tables. Default 60 s.
    pub flush_interval: Duration,
    /// The size of the caches of table data. Rows take up to five eighths, and so do values above
    /// 256 KiB; other blocks have the rest, and at least an eighth. Default 64 MiB.
    pub block_cache_bytes: u64,
    /// The limit on open table files. Many systems allow a process 1,024 descriptors, sockets
    /// included. With a limit below the working set, reads must reopen files. Default 512.
    pub open_tables_max: usize,
    /// The target size of a table, in bytes. Default 32 MiB.
    pub table_bytes: u64,
    /// The target size in bytes of the base level, into which level 0 is compacted. Each deeper
    /// level holds up to ten times as much as the one above. Default 128 MiB.
    pub level_base_bytes: u64,
    /// The number of overlapping level 0 tables that triggers a compaction. Fewer cost more writes,
    /// more cost more reads. Default 4.
    pub level_0_compaction_tables: usize,
    /// The number of level 0 tables that stalls writes; they are throttled before that. It is
    /// raised to at least the compaction trigger times the tables per flush. Default 36.
    pub level_0_stop_tables: usize,
    /// The compaction rate limit. A low limit leaves more disk bandwidth for other work, but stalls
    /// writes if compaction falls behind. With a limit, one thread compacts. Default `None` (unlimited).
    pub compaction_bytes_per_second: Option<u64>,
    /// The minimum manifest size in bytes. Small ones are rewritten more often. Default 4 MiB.
    pub manifest_bytes: u64,
    /// The time between the starts of two scrub passes, which read all files to find corruption.
    /// `None` disables scrubbing. Default 24 h.
    pub scrub_interval: Option<Duration>,
    /// The scrub rate limit; 0 counts as 1. A higher rate finds damage sooner but uses more disk
    /// bandwidth. Default 16 MiB.
    pub scrub_bytes_per_second: u64,
}

impl Default for DatabaseOptions {
    fn default() -> Self {
        Self {
            wal_file_bytes: 64 << 20,
            wal_mapped: true,
            wal_bytes_max: 512 << 20,
            hot_tail_bytes: 64 << 20,
            memtable_bytes: 32 << 20,
            memtables_max: 4,
            flush_interval: Duration::from_mins(1),
            block_cache_bytes: 64 << 20,
            open_tables_max: 512,
            table_bytes: 32 << 20,
            level_base_bytes: 128 << 20,
            level_0_compaction_tables: 4,
            level_0_stop_tables: 36,
            compaction_bytes_per_second: None,
            manifest_bytes: 4 << 20,
            scrub_interval: Some(Duration::from_hours(24)),
            scrub_bytes_per_second: 16 << 20,
        }
    }
}

/// Options are scaled down on volumes below this size, which is enough for the defaults.
const FITTED_BYTES: u64 = 4 << 30;

/// The lower bound for scaled sizes, however small the volume is.
const FITTED_BYTES_MIN: u64 = 256 << 10;

/// Beyond this many threads, one merge waits for the disk or for its own start and commit.
const MERGE_THREADS_MAX: usize = 8;

impl DatabaseOptions {
    /// The threads that write one flush or compaction: half of the cores, so that requests keep the
    /// rest. A thread needs up to about a table's size in memory for its index, filter and input
    /// blocks, and together they get no more than the memtables and a quarter of the caches.
    pub(crate) fn merge_thread_count(&self, core_count: usize) -> usize {
        let memtables = long(self.memtable_bytes).saturating_mul(long(self.memtables_max));
        let memory = memtables.saturating_add(self.block_cache_bytes / 4);
        let affordable = index(memory / self.table_bytes.max(1));
        (core_count / 2).min(affordable).clamp(1, MERGE_THREADS_MAX)
    }

    /// The level 0 table count that stalls writes. It is high enough that writes never stall before
    /// a compaction is due, or because one flush wrote many small tables.
    pub(crate) fn level_0_tables_max(&self) -> usize {
        let tables_of_flush = long(self.memtable_bytes).div_ceil(self.table_bytes.max(1));
        let flushes = self.level_0_compaction_tables.max(1);
        let written = index(tables_of_flush.max(1)).saturating_mul(flushes);
        self.level_0_stop_tables.max(written)
    }

    /// Limits file and memtable sizes to small fractions of the volume of `directory`.
    pub(super) fn fitted_to(mut self, vfs: &dyn Vfs, directory: &Path) -> Self {
        let volume = volume_bytes(vfs, directory, FITTED_BYTES);
        if volume >= FITTED_BYTES {
            return self;
        }
        let fit = |bytes: &mut u64, parts: u64| {
            *bytes = (*bytes).min((volume / parts).max(FITTED_BYTES_MIN));
        };
        fit(&mut self.wal_file_bytes, 64);
        fit(&mut self.wal_bytes_max, 8);
        fit(&mut self.table_bytes, 128);
        fit(&mut self.level_base_bytes, 16);
        fit(&mut self.manifest_bytes, 128);
        let mut memtable_bytes = long(self.memtable_bytes);
        fit(&mut memtable_bytes, 64);
        self.memtable_bytes = index(memtable_bytes);
        self
    }

    /// Limits so small that a test meets all of them.
    pub const fn for_tests() -> Self {
        Self {
            wal_file_bytes: 2048,
            wal_mapped: true,
            wal_bytes_max: 32 << 10,
            hot_tail_bytes: 256,
            memtable_bytes: 8 << 10,
            memtables_max: 3,
            flush_interval: Duration::from_secs(1),
            block_cache_bytes: 16 << 10,
            open_tables_max: 256,
            table_bytes: 4 << 10,
            level_base_bytes: 16 << 10,
            level_0_compaction_tables: 2,
            level_0_stop_tables: 6,
            compaction_bytes_per_second: None,
            manifest_bytes: 4 << 10,
            scrub_interval: None,
            scrub_bytes_per_second: 16 << 20,
        }
    }
}

impl From<&DatabaseOptions> for Limits {
    fn from(options: &DatabaseOptions) -> Self {
        Self {
            memtable_bytes: options.memtable_bytes,
            // At least one may wait to be flushed while another one is filled.
            memtables_max: options.memtables_max.max(1),
            level_0_stop_tables: options.level_0_tables_max(),
        }
    }
}

impl From<&DatabaseOptions> for CompactionOptions {
    fn from(options: &DatabaseOptions) -> Self {
        Self {
            table_bytes: options.table_bytes,
            upper_bytes_max: options.table_bytes.saturating_mul(UPPER_TABLES_MAX),
            merge_bytes_max: u64::MAX,
            frees_first: false,
            level_base_bytes: options.level_base_bytes,
            l0_trigger: options.level_0_compaction_tables,
            l0_stop: options.level_0_tables_max(),
            bytes_per_second: options.compaction_bytes_per_second,
        }
    }
}
