//! Kelp's storage engine.

use std::collections::VecDeque;
use std::ops::Bound;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use kelp_storage::{
    Database, DatabaseOptions, Direction, Durability, Keyspace, KeyspaceOptions, Seams,
    StorageError, WriteBatch, WriteOptions,
};

use super::{Engine, Suite};
use crate::data::Record;
use crate::tally::Tally;

struct Kelp {
    database: Database,
    keyspace: Keyspace,
    is_ordered: bool,
}

pub(super) fn open(directory: &Path, suite: Suite) -> Result<Box<dyn Engine>> {
    open_with(
        directory,
        suite,
        DatabaseOptions::default(),
        KeyspaceOptions::default(),
    )
}

pub(super) fn open_hash(directory: &Path, suite: Suite) -> Result<Box<dyn Engine>> {
    open_with(
        directory,
        suite,
        DatabaseOptions::default(),
        KeyspaceOptions::hash(),
    )
}

pub(super) fn open_tree(directory: &Path, suite: Suite) -> Result<Box<dyn Engine>> {
    open_with(
        directory,
        suite,
        DatabaseOptions::default(),
        KeyspaceOptions::tree(),
    )
}

/// Writes the write-ahead log with system calls instead of mmap.
pub(super) fn open_unmapped(directory: &Path, suite: Suite) -> Result<Box<dyn Engine>> {
    let options = DatabaseOptions {
        wal_mapped: false,
        ..DatabaseOptions::default()
    };
    open_with(directory, suite, options, KeyspaceOptions::default())
}

/// Uses memtables so large that nothing is flushed before a kill.
pub(super) fn open_unflushed(directory: &Path, suite: Suite) -> Result<Box<dyn Engine>> {
    let options = DatabaseOptions {
        memtable_bytes: 1 << 30,
        wal_bytes_max: 1 << 30,
        ..DatabaseOptions::default()
    };
    open_with(directory, suite, options, KeyspaceOptions::default())
}

fn open_with(
    directory: &Path,
    suite: Suite,
    options: DatabaseOptions,
    kind: KeyspaceOptions,
) -> Result<Box<dyn Engine>> {
    // Memtables take 96 MiB by default.
    let options = DatabaseOptions {
        block_cache_bytes: u64::try_from(suite.cache_bytes())?,
        scrub_interval: None,
        ..options
    };
    let database = Database::open(directory, options, Seams::system()?)?;
    let is_ordered = kind != KeyspaceOptions::hash();
    let keyspace = database.keyspace_with("bench", kind)?;
    Ok(Box::new(Kelp {
        database,
        keyspace,
        is_ordered,
    }))
}

fn one(key: &[u8], value: &[u8]) -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.put(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
    batch
}

impl Engine for Kelp {
    fn put(&self, key: &[u8], value: &[u8], sync: bool) -> Result<()> {
        if sync {
            self.keyspace
                .write_with(one(key, value), WriteOptions::new(Durability::Always))?;
        } else {
            self.keyspace.insert(key, value)?;
        }
        Ok(())
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        let mut batch = WriteBatch::new();
        batch.delete(Bytes::copy_from_slice(key));
        self.keyspace.write(batch)?;
        Ok(())
    }

    fn put_batch(&self, records: &[Record<'_>]) -> Result<()> {
        let mut batch = WriteBatch::new();
        for record in records {
            batch.insert(record.key, record.value);
        }
        self.keyspace.write(batch)?;
        Ok(())
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<()> {
        if let Some(value) = self.keyspace.get(key)? {
            visit(&value);
        }
        Ok(())
    }

    fn scan_all(&self) -> Result<Tally> {
        Ok(if self.is_ordered {
            Tally::of(self.keyspace.iter())?
        } else {
            Tally::of(self.keyspace.view().walk())?
        })
    }

    fn scan_prefix(&self, prefix: &[u8]) -> Result<Option<Tally>> {
        match Tally::of(self.keyspace.prefix(prefix)) {
            Err(StorageError::Unsupported { .. }) => Ok(None),
            tally => Ok(Some(tally?)),
        }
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
