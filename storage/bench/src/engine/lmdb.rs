//! LMDB: a memory-mapped copy-on-write B+tree. Unsynced writes are in the page cache.

use std::ops::Bound;
use std::path::Path;

use anyhow::Result;
use heed::types::Bytes;
use heed::{Database, Env, EnvFlags, EnvOpenOptions};

use super::Engine;

/// Address space, not memory.
const MAP_BYTES: usize = 16 << 30;

struct Lmdb {
    environment: Env,
    database: Database<Bytes, Bytes>,
}

pub(super) fn open(directory: &Path) -> Result<Box<dyn Engine>> {
    let mut options = EnvOpenOptions::new();
    options.map_size(MAP_BYTES);
    // SAFETY: the directory is this process's own, and opened once; a sync follows where one is asked for.
    let environment = unsafe { options.flags(EnvFlags::NO_SYNC).open(directory)? };
    let mut setup = environment.write_txn()?;
    let database = environment.create_database(&mut setup, None)?;
    setup.commit()?;
    Ok(Box::new(Lmdb {
        environment,
        database,
    }))
}

impl Engine for Lmdb {
    fn put(&self, key: &[u8], value: &[u8], sync: bool) -> Result<()> {
        let mut transaction = self.environment.write_txn()?;
        self.database.put(&mut transaction, key, value)?;
        transaction.commit()?;
        if sync {
            self.environment.force_sync()?;
        }
        Ok(())
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        let mut transaction = self.environment.write_txn()?;
        self.database.delete(&mut transaction, key)?;
        Ok(transaction.commit()?)
    }

    fn get(&self, key: &[u8]) -> Result<Option<usize>> {
        let transaction = self.environment.read_txn()?;
        Ok(self.database.get(&transaction, key)?.map(<[u8]>::len))
    }

    fn scan(&self, start: &[u8], count: usize) -> Result<usize> {
        let transaction = self.environment.read_txn()?;
        let mut bytes = 0;
        for entry in self
            .database
            .range(&transaction, &(Bound::Included(start), Bound::Unbounded))?
            .take(count)
        {
            let (key, value) = entry?;
            bytes += key.len() + value.len();
        }
        Ok(bytes)
    }

    fn settle(&self) -> Result<()> {
        Ok(self.environment.force_sync()?)
    }
}
