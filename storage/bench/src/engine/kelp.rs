//! Kelp's storage engine.

use std::collections::VecDeque;
use std::ops::Bound;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use kelp_storage::{
    Database, DatabaseOptions, Direction, Durability, Keyspace, Seams, WriteBatch, WriteOptions,
};

use super::{CACHE_BYTES, Engine};

struct Kelp {
    database: Database,
    keyspace: Keyspace,
}

pub(super) fn open(directory: &Path) -> Result<Box<dyn Engine>> {
    open_with(directory, DatabaseOptions::default())
}

/// Writes the write-ahead log with system calls instead of mmap.
pub(super) fn open_unmapped(directory: &Path) -> Result<Box<dyn Engine>> {
    let options = DatabaseOptions {
        wal_mapped: false,
        ..DatabaseOptions::default()
    };
    open_with(directory, options)
}

/// Uses memtables so large that nothing is flushed before a kill.
pub(super) fn open_unflushed(directory: &Path) -> Result<Box<dyn Engine>> {
    let options = DatabaseOptions {
        memtable_bytes: 1 << 30,
        wal_bytes_max: 1 << 30,
        ..DatabaseOptions::default()
    };
    open_with(directory, options)
}

fn open_with(directory: &Path, options: DatabaseOptions) -> Result<Box<dyn Engine>> {
    // Memtables take 96 MiB by default.
    let options = DatabaseOptions {
        block_cache_bytes: u64::try_from(CACHE_BYTES)?,
        scrub_interval: None,
        ..options
    };
    let database = Database::open(directory, options, Seams::system()?)?;
    let keyspace = database.keyspace("bench")?;
    Ok(Box::new(Kelp { database, keyspace }))
}

fn one(key: &[u8], value: &[u8]) -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.put(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
    batch
}

impl Engine for Kelp {
    fn put(&self, key: &[u8], value: &[u8], sync: bool) -> Result<()> {
        let durability = if sync {
            Durability::Always
        } else {
            Durability::Os
        };
        self.keyspace
            .write_with(one(key, value), WriteOptions::new(durability))?;
        Ok(())
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        let mut batch = WriteBatch::new();
        batch.delete(Bytes::copy_from_slice(key));
        self.keyspace.write(batch)?;
        Ok(())
    }

    fn get(&self, key: &[u8]) -> Result<Option<usize>> {
        Ok(self.keyspace.view().get(key)?.map(|value| value.len()))
    }

    fn scan(&self, start: &[u8], count: usize) -> Result<usize> {
        let start = Bound::Included(Bytes::copy_from_slice(start));
        let mut bytes = 0;
        for entry in self
            .keyspace
            .view()
            .range((start, Bound::Unbounded), Direction::Forward)
            .take(count)
        {
            let (key, value) = entry?;
            bytes += key.len() + value.len();
        }
        Ok(bytes)
    }

    fn put_in_flight(&self, pairs: &[(Vec<u8>, Vec<u8>)], in_flight: usize) -> Result<()> {
        let mut pending = VecDeque::with_capacity(in_flight);
        for (key, value) in pairs {
            let buffered = WriteOptions::new(Durability::Buffered);
            let written = self.keyspace.write_with(one(key, value), buffered)?;
            pending.extend(written.logged().cloned());
            if pending.len() == in_flight
                && let Some(oldest) = pending.pop_front()
            {
                oldest.persist()?;
            }
        }
        pending
            .back()
            .map_or(Ok(()), kelp_storage::Logged::persist)?;
        Ok(())
    }

    fn settle(&self) -> Result<()> {
        self.keyspace.flush();
        settle(&self.database);
        Ok(())
    }
}

/// Returns once nothing is left to flush or to compact.
pub fn settle(database: &Database) {
    loop {
        let metrics = database.metrics();
        if metrics.memtables == 0 && metrics.compaction_debt_bytes == 0 {
            return;
        }
        std::thread::sleep(Duration::from_millis(5));
    }
}
