//! A common interface to the engines, all configured alike: LZ4 where supported, checksums, filters
//! of 10 bits per key, 64 MiB of cache, and writes that reach the OS before they return.

mod fjall;
mod kelp;
mod leveldb;
mod lmdb;
mod redb;
mod rocksdb;

use std::path::Path;

pub use kelp::settle;

use anyhow::{Context as _, Result};

/// Block cache size.
const CACHE_BYTES: usize = 64 << 20;

/// Memory for memtables.
const WRITE_BYTES: usize = 96 << 20;

/// One open database.
pub trait Engine: Send + Sync {
    /// Sets `key` to `value`, durably if `sync` is set.
    fn put(&self, key: &[u8], value: &[u8], sync: bool) -> Result<()>;

    /// Removes `key`.
    fn delete(&self, key: &[u8]) -> Result<()>;

    /// The length of the value of `key`.
    fn get(&self, key: &[u8]) -> Result<Option<usize>>;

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
pub type Open = fn(&Path) -> Result<Box<dyn Engine>>;

/// All engines by name; the first one is ours.
const ENGINES: &[(&str, Open)] = &[
    ("kelp", kelp::open),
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
