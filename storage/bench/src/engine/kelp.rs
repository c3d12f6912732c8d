//! Kelp's storage engine.

use std::collections::VecDeque;
use std::ops::Bound;
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use kelp_storage::{
    Database, DatabaseOptions, Direction, Durability, Keyspace, KeyspaceOptions, Seams,
    StorageError, WriteBatch, WriteOptions,
};

use super::{Engine, Setup};
use crate::data::Record;
use crate::tally::Tally;

struct Kelp {
    database: Database,
    keyspace: Keyspace,
    is_ordered: bool,
}

pub(super) fn open(directory: &Path, setup: Setup) -> Result<Box<dyn Engine>> {
    open_with(
        directory,
        setup,
        DatabaseOptions::default(),
        KeyspaceOptions::default(),
    )
}

pub(super) fn open_hash(directory: &Path, setup: Setup) -> Result<Box<dyn Engine>> {
    open_with(
        directory,
        setup,
        DatabaseOptions::default(),
        KeyspaceOptions::hash(),
    )
}

pub(super) fn open_tree(directory: &Path, setup: Setup) -> Result<Box<dyn Engine>> {
    open_with(
        directory,
        setup,
        DatabaseOptions::default(),
        KeyspaceOptions::tree(),
    )
}

pub(super) fn open_unlogged(directory: &Path, setup: Setup) -> Result<Box<dyn Engine>> {
    let options = DatabaseOptions::default();
    open_with(directory, setup, options, KeyspaceOptions::unlogged())
}

/// Writes the write-ahead log with system calls instead of mmap.
pub(super) fn open_unmapped(directory: &Path, setup: Setup) -> Result<Box<dyn Engine>> {
    let options = DatabaseOptions {
        wal_mapped: false,
        ..DatabaseOptions::default()
    };
    open_with(directory, setup, options, KeyspaceOptions::default())
}

/// Uses memtables so large that nothing is flushed before a kill.
pub(super) fn open_unflushed(directory: &Path, setup: Setup) -> Result<Box<dyn Engine>> {
    let options = DatabaseOptions {
        memtable_bytes: 1 << 30,
        wal_bytes_max: 1 << 30,
        ..DatabaseOptions::default()
    };
    open_with(directory, setup, options, KeyspaceOptions::default())
}

fn open_with(
    directory: &Path,
    setup: Setup,
    options: DatabaseOptions,
    kind: KeyspaceOptions,
) -> Result<Box<dyn Engine>> {
    // Memtables take 96 MiB by default.
    let options = DatabaseOptions {
        block_cache_bytes: u64::try_from(setup.cache_bytes)?,
        scrub_interval: None,
        ..options
    };
    let database = Database::open(directory, options, Seams::system()?)?;
    let is_ordered = kind != KeyspaceOptions::hash();
    let keyspace = database.keyspace_with("bench", kind)?;
    let keyspace = keyspace.with_durability(Durability::Os);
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

impl Kelp {
    /// Waits during a write stall. A keyspace without the log leaves that to its caller.
    fn wait_if_stalled(&self) -> Result<()> {
        if !self.keyspace.is_logged() && !self.keyspace.has_room() {
            let (wake, woken) = mpsc::channel();
            self.keyspace.on_room(Box::new(move || {
                wake.send(()).expect("the writer waits");
            }));
            woken.recv()?;
        }
        Ok(())
    }
}

impl Engine for Kelp {
    fn put(&self, key: &[u8], value: &[u8], sync: bool) -> Result<()> {
        self.wait_if_stalled()?;
        if sync {
            ensure!(self.keyspace.is_logged(), "a synced write needs the log");
            self.keyspace
                .write_with(one(key, value), WriteOptions::new(Durability::Always))?;
        } else {
            self.keyspace.insert(key, value)?;
        }
        Ok(())
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        self.wait_if_stalled()?;
        let mut batch = WriteBatch::new();
        batch.delete(Bytes::copy_from_slice(key));
        self.keyspace.write(batch)?;
        Ok(())
    }

    fn put_batch(&self, records: &[Record<'_>]) -> Result<()> {
        self.wait_if_stalled()?;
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
        let mut tally = Tally::default();
        if self.is_ordered {
            let entries = self.keyspace.iter();
            entries.for_each_borrowed(|key, value| tally.add(key, value))?;
        } else {
            let entries = self.keyspace.walk();
            entries.for_each_borrowed(|key, value| tally.add(key, value))?;
        }
        Ok(tally)
    }

    fn scan_prefix(&self, prefix: &[u8]) -> Result<Option<Tally>> {
        let (entries, mut tally) = (self.keyspace.prefix(prefix), Tally::default());
        match entries.for_each_borrowed(|key, value| tally.add(key, value)) {
            Err(StorageError::Unsupported { .. }) => Ok(None),
            scanned => Ok(scanned.map(|()| Some(tally))?),
        }
    }

    fn scan(&self, start: &[u8], count: usize) -> Result<usize> {
        let start = Bound::Included(Bytes::copy_from_slice(start));
        let mut bytes = 0;
        let view = self.keyspace.view();
        let mut scan = view.range((start, Bound::Unbounded), Direction::Forward);
        for _ in 0..count {
            let Some(entry) = scan.next_borrowed() else {
                break;
            };
            let (key, value) = entry?;
            bytes += key.len() + value.len();
        }
        Ok(bytes)
    }

    fn put_in_flight(&self, pairs: &[(Vec<u8>, Vec<u8>)], in_flight: usize) -> Result<()> {
        ensure!(self.keyspace.is_logged(), "a synced write needs the log");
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

    fn sync(&self, _directory: &Path) -> Result<()> {
        if self.keyspace.is_logged() {
            Ok(self.database.sync()?)
        } else {
            self.flush()
        }
    }

    fn flush(&self) -> Result<()> {
        Ok(self.keyspace.flush_and_wait()?)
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
