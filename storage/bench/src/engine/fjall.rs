//! fjall.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};

use super::{Engine, Setup, WRITE_BYTES};
use crate::data::Record;
use crate::tally::Tally;

struct Fjall {
    database: Database,
    keyspace: Keyspace,
}

pub(super) fn open(directory: &Path, setup: Setup) -> Result<Box<dyn Engine>> {
    let database = Database::builder(directory)
        .cache_size(u64::try_from(setup.cache_bytes)?)
        .open()?;
    let options = || {
        KeyspaceCreateOptions::default()
            .max_memtable_size(u64::try_from(WRITE_BYTES / 3).unwrap_or(u64::MAX))
    };
    let keyspace = database.keyspace("bench", options)?;
    Ok(Box::new(Fjall { database, keyspace }))
}

impl Engine for Fjall {
    fn put(&self, key: &[u8], value: &[u8], sync: bool) -> Result<()> {
        self.keyspace.insert(key, value)?;
        // `insert` has passed the write to the operating system.
        if sync {
            self.database.persist(PersistMode::SyncData)?;
        }
        Ok(())
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        self.keyspace.remove(key)?;
        self.database.persist(PersistMode::Buffer)?;
        Ok(())
    }

    fn put_batch(&self, records: &[Record<'_>]) -> Result<()> {
        let mut batch = self.database.batch();
        for record in records {
            batch.insert(&self.keyspace, &record.key[..], record.value);
        }
        Ok(batch.commit()?)
    }

    fn scan_prefix(&self, prefix: &[u8]) -> Result<Option<Tally>> {
        let mut tally = Tally::default();
        for entry in self.keyspace.prefix(prefix) {
            let (key, value) = entry.into_inner()?;
            tally.add(&key, &value);
        }
        Ok(Some(tally))
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<()> {
        if let Some(value) = self.keyspace.get(key)? {
            visit(&value);
        }
        Ok(())
    }

    fn scan(&self, start: &[u8], count: usize) -> Result<usize> {
        let mut bytes = 0;
        for entry in self.keyspace.range(start..).take(count) {
            let (key, value) = entry.into_inner()?;
            bytes += key.len() + value.len();
        }
        Ok(bytes)
    }

    fn flush(&self) -> Result<()> {
        Ok(self.keyspace.rotate_memtable_and_wait()?)
    }

    fn settle(&self) -> Result<()> {
        self.flush()?;
        while self.database.outstanding_flushes() > 0 || self.database.active_compactions() > 0 {
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }
}
