//! redb: a copy-on-write B+tree.
//!
//! Its commits are either synced or in its own memory only. The suite `workloads` uses the latter.
//! The suite `kinds` uses the former on a file that ignores syncs, so the OS has each write.

use std::fs::File;
use std::path::Path;

use anyhow::Result;
use redb::backends::FileBackend;
use redb::{
    BackendError, Database, Durability, ReadableDatabase, ReadableTable, StorageBackend,
    TableDefinition, WriteTransaction,
};

use super::{Engine, Setup, Suite, WRITE_BYTES};
use crate::data::Record;
use crate::tally::Tally;

const TABLE: TableDefinition<&[u8], &[u8]> = TableDefinition::new("bench");

struct Redb {
    database: Database,
    suite: Suite,
}

pub(super) fn open(directory: &Path, setup: Setup) -> Result<Box<dyn Engine>> {
    let path = directory.join("bench.redb");
    let mut builder = Database::builder();
    builder.set_cache_size(setup.cache_bytes + WRITE_BYTES);
    let database = match setup.suite {
        Suite::Workloads => builder.create(path)?,
        Suite::Kinds => {
            builder.create_with_backend(Unsynced(FileBackend::new(File::create_new(path)?)))?
        }
    };
    let creation = database.begin_write()?;
    creation.open_table(TABLE)?;
    creation.commit()?;
    Ok(Box::new(Redb {
        database,
        suite: setup.suite,
    }))
}

impl Redb {
    fn begin(&self, sync: bool) -> Result<WriteTransaction> {
        let mut transaction = self.database.begin_write()?;
        let durability = if sync || self.suite == Suite::Kinds {
            Durability::Immediate
        } else {
            Durability::None
        };
        transaction.set_durability(durability)?;
        Ok(transaction)
    }

    fn write(&self, key: &[u8], value: Option<&[u8]>, sync: bool) -> Result<()> {
        let transaction = self.begin(sync)?;
        {
            let mut table = transaction.open_table(TABLE)?;
            match value {
                Some(value) => drop(table.insert(key, value)?),
                None => drop(table.remove(key)?),
            }
        }
        Ok(transaction.commit()?)
    }
}

impl Engine for Redb {
    fn put(&self, key: &[u8], value: &[u8], sync: bool) -> Result<()> {
        self.write(key, Some(value), sync)
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        self.write(key, None, false)
    }

    fn put_batch(&self, records: &[Record<'_>]) -> Result<()> {
        let transaction = self.begin(false)?;
        {
            let mut table = transaction.open_table(TABLE)?;
            for record in records {
                table.insert(&record.key[..], record.value)?;
            }
        }
        Ok(transaction.commit()?)
    }

    fn scan_prefix(&self, prefix: &[u8]) -> Result<Option<Tally>> {
        let table = self.database.begin_read()?.open_table(TABLE)?;
        let mut tally = Tally::default();
        for entry in table.range(prefix..)? {
            let (key, value) = entry?;
            let key = key.value();
            if !key.starts_with(prefix) {
                break;
            }
            tally.add(key, value.value());
        }
        Ok(Some(tally))
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<()> {
        let table = self.database.begin_read()?.open_table(TABLE)?;
        if let Some(value) = table.get(key)? {
            visit(value.value());
        }
        Ok(())
    }

    fn scan(&self, start: &[u8], count: usize) -> Result<usize> {
        let table = self.database.begin_read()?.open_table(TABLE)?;
        let mut bytes = 0;
        for entry in table.range(start..)?.take(count) {
            let (key, value) = entry?;
            bytes += key.value().len() + value.value().len();
        }
        Ok(bytes)
    }

    fn settle(&self) -> Result<()> {
        Ok(self.begin(true)?.commit()?)
    }
}

/// A file that ignores syncs.
#[derive(Debug)]
struct Unsynced(FileBackend);

impl StorageBackend for Unsynced {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.0.read(offset, out)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        self.0.set_len(length)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.0.write(offset, data)
    }
}
