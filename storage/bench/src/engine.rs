//! A common interface to the engines, all configured alike: compression where supported, checksums,
//! filters of 10 bits per key, one cache size, and writes that reach the OS before they return.

mod fjall;
mod kelp;
mod leveldb;
mod lmdb;
mod redb;
mod rocksdb;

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
    /// The kinds of keyspace from 1 to 1,000,000 keys, with all data in the cache.
    Kinds,
}

impl Suite {
    /// The cache size of each engine.
    pub const fn cache_bytes(self) -> usize {
        match self {
            Self::Workloads => 64 << 20,
            // 1,000,000 records have 137 MiB. Half-full pages, or rows beside blocks, double that.
            Self::Kinds => 512 << 20,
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

    /// Returns once nothing is left to flush or to compact.
    fn settle(&self) -> Result<()>;
}

/// Opens a database in a directory.
pub type Open = fn(&Path, Suite) -> Result<Box<dyn Engine>>;

/// All engines by name; the first one is ours.
const ENGINES: &[(&str, Open)] = &[
    ("kelp", kelp::open),
    ("kelp-lsm", kelp::open),
    ("kelp-hash", kelp::open_hash),
    ("kelp-tree", kelp::open_tree),
    ("kelp-unmapped", kelp::open_unmapped),
    ("kelp-unflushed", kelp::open_unflushed),
    ("rocksdb", rocksdb::open),
    ("fjall", fjall::open),
    ("leveldb", leveldb::open),
    ("redb", redb::open),
    ("lmdb", lmdb::open),
];

/// The engine `name`.
pub fn find(name: &str) -> Result<Open> {
    let engine = ENGINES.iter().find(|(known, _)| *known == name);
    let (_, open) = engine.with_context(|| format!("there is no engine {name}"))?;
    Ok(*open)
}
