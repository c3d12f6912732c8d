//! A common interface to the engines, all configured alike: compression where supported, checksums,
//! filters of 10 bits per key, one cache size, and writes that reach the OS before they return.

mod fjall;
mod kelp;
mod leveldb;
mod lmdb;
mod redb;
mod rocksdb;

use std::fs::{self, File};
use std::io;
use std::path::Path;

pub use kelp::settle;

use anyhow::{Context as _, Result};

use crate::data::Record;
use crate::tally::Tally;

/// A set of workloads, with its configuration of the engines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Suite {
    /// Fills, seeks, synced writes and YCSB, with more data than cache.
    Workloads,
    /// The kinds of keyspace from 1 to 10,000,000 keys, mostly with all data in the cache.
    Kinds,
}

/// The configuration of an engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setup {
    suite: Suite,
    cache_bytes: usize,
}

impl Setup {
    pub const WORKLOADS: Self = Self::with_default_cache(Suite::Workloads);

    /// Each engine gets a cache of Kelp's default size.
    pub const fn with_default_cache(suite: Suite) -> Self {
        let cache_bytes = 64 << 20;
        Self { suite, cache_bytes }
    }

    /// For the suite `kinds`, with a cache that holds `keys` records.
    pub const fn caching(keys: u64) -> Self {
        Self {
            suite: Suite::Kinds,
            // 1,000,000 records have 137 MiB. Half-full pages, or rows beside blocks, double that.
            cache_bytes: keys.div_ceil(1_000_000) as usize * (512 << 20),
        }
    }
}

/// Memory for memtables.
const WRITE_BYTES: usize = 96 << 20;

/// One open database.
pub trait Engine: Send + Sync {
    /// Sets `key` to `value`, durably if `sync` is set.
    fn put(&self, key: &[u8], value: &[u8], sync: bool) -> Result<()>;

    /// Removes `key`.
    fn delete(&self, key: &[u8]) -> Result<()>;

    /// Writes all records atomically, without a sync.
    fn put_batch(&self, records: &[Record<'_>]) -> Result<()>;

    /// Passes the value of `key` to `visit`, if there is one.
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<()>;

    /// The length of the value of `key`.
    fn get(&self, key: &[u8]) -> Result<Option<usize>> {
        let mut length = None;
        self.read(key, &mut |value| length = Some(value.len()))?;
        Ok(length)
    }

    /// Reads all entries, in any order.
    fn scan_all(&self) -> Result<Tally> {
        self.scan_prefix(b"")?.context("the scan was refused")
    }

    /// Reads the entries whose keys start with `prefix`; `None` if the engine has no order.
    fn scan_prefix(&self, prefix: &[u8]) -> Result<Option<Tally>>;

    /// Reads `count` entries from `start`; returns the bytes of their keys and values.
    fn scan(&self, start: &[u8], count: usize) -> Result<usize>;

    /// Writes all pairs durably, `in_flight` at a time.
    fn put_in_flight(&self, pairs: &[(Vec<u8>, Vec<u8>)], in_flight: usize) -> Result<()> {
        let share = pairs.len().div_ceil(in_flight);
        std::thread::scope(|scope| {
            let threads: Vec<_> = pairs
                .chunks(share)
                .map(|pairs| {
                    scope.spawn(move || {
                        pairs
                            .iter()
                            .try_for_each(|(key, value)| self.put(key, value, true))
                    })
                })
                .collect();
            threads.into_iter().try_for_each(|thread| {
                thread
                    .join()
                    .map_err(|_| anyhow::anyhow!("a writer panicked"))?
            })
        })
    }

    /// Returns once all writes to the database in `directory` would survive a power failure.
    fn sync(&self, directory: &Path) -> Result<()> {
        Ok(sync_files(directory)?)
    }

    /// Returns once the memtables are flushed, if the engine has any.
    fn flush(&self) -> Result<()> {
        Ok(())
    }

    /// Returns once nothing is left to flush or to compact.
    fn settle(&self) -> Result<()>;
}

/// Opens a database in a directory.
pub type Open = fn(&Path, Setup) -> Result<Box<dyn Engine>>;

/// A keyspace without the log. Unlike all others, it loses writes when its process is killed.
pub const KELP_UNLOGGED: &str = "kelp-unlogged";

/// LMDB for a caller that knows that its keys ascend.
pub const LMDB_APPEND: &str = "lmdb-append";

/// All engines by name; the first one is ours.
const ENGINES: &[(&str, Open)] = &[
    ("kelp", kelp::open),
    ("kelp-lsm", kelp::open),
    ("kelp-hash", kelp::open_hash),
    ("kelp-tree", kelp::open_tree),
    ("kelp-unmapped", kelp::open_unmapped),
    ("kelp-unflushed", kelp::open_unflushed),
    (KELP_UNLOGGED, kelp::open_unlogged),
    ("rocksdb", rocksdb::open),
    ("fjall", fjall::open),
    ("leveldb", leveldb::open),
    ("redb", redb::open),
    ("lmdb", lmdb::open),
    (LMDB_APPEND, lmdb::open_appending),
];

/// The engine `name`.
pub fn find(name: &str) -> Result<Open> {
    let engine = ENGINES.iter().find(|(known, _)| *known == name);
    let (_, open) = engine.with_context(|| format!("there is no engine {name}"))?;
    Ok(*open)
}

/// Syncs `path` and all below it.
fn sync_files(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            sync_files(&entry?.path())?;
        }
    }
    match File::open(path) {
        // A flush or a compaction has replaced it.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        file => file?.sync_all(),
    }
}
