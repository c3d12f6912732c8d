//! `RocksDB`.

use std::path::Path;

use anyhow::Result;
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBCompressionType, Direction, IteratorMode, Options,
    WaitForCompactOptions, WriteBatch, WriteOptions,
};

use super::{Engine, Setup, WRITE_BYTES};
use crate::data::Record;
use crate::tally::Tally;

struct RocksDb(DB);

pub(super) fn open(directory: &Path, setup: Setup) -> Result<Box<dyn Engine>> {
    let mut tables = BlockBasedOptions::default();
    tables.set_block_cache(&Cache::new_lru_cache(setup.cache_bytes));
    tables.set_bloom_filter(10.0, false);
    tables.set_cache_index_and_filter_blocks(false);
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_block_based_table_factory(&tables);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(WRITE_BYTES / 3);
    // One active and three frozen memtables, as in Kelp.
    options.set_max_write_buffer_number(4);
    options.set_max_background_jobs(2);
    Ok(Box::new(RocksDb(DB::open(&options, directory)?)))
}

impl Engine for RocksDb {
    fn put(&self, key: &[u8], value: &[u8], sync: bool) -> Result<()> {
        let mut options = WriteOptions::default();
        options.set_sync(sync);
        Ok(self.0.put_opt(key, value, &options)?)
    }

    fn delete(&self, key: &[u8]) -> Result<()> {
        Ok(self.0.delete(key)?)
    }

    fn put_batch(&self, records: &[Record<'_>]) -> Result<()> {
        let mut batch = WriteBatch::default();
        for record in records {
            batch.put(record.key, record.value);
        }
        Ok(self.0.write(batch)?)
    }

    fn scan_prefix(&self, prefix: &[u8]) -> Result<Option<Tally>> {
        let mut tally = Tally::default();
        // The raw iterator lends its entries; the other one copies them.
        let mut entries = self.0.raw_iterator();
        entries.seek(prefix);
        while let Some((key, value)) = entries.item()
            && key.starts_with(prefix)
        {
            tally.add(key, value);
            entries.next();
        }
        entries.status()?;
        Ok(Some(tally))
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<()> {
        if let Some(value) = self.0.get_pinned(key)? {
            visit(&value);
        }
        Ok(())
    }

    fn scan(&self, start: &[u8], count: usize) -> Result<usize> {
        let mut bytes = 0;
        for entry in self
            .0
            .iterator(IteratorMode::From(start, Direction::Forward))
            .take(count)
        {
            let (key, value) = entry?;
            bytes += key.len() + value.len();
        }
        Ok(bytes)
    }

    fn flush(&self) -> Result<()> {
        Ok(self.0.flush()?)
    }

    fn settle(&self) -> Result<()> {
        let mut options = WaitForCompactOptions::default();
        options.set_flush(true);
        Ok(self.0.wait_for_compact(&options)?)
    }
}
