//! `RocksDB`.

use std::path::Path;

use anyhow::Result;
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBCompressionType, Direction, IteratorMode, Options,
    WaitForCompactOptions, WriteOptions,
};

use super::{CACHE_BYTES, Engine, WRITE_BYTES};

struct RocksDb(DB);

pub(super) fn open(directory: &Path) -> Result<Box<dyn Engine>> {
    let mut tables = BlockBasedOptions::default();
    tables.set_block_cache(&Cache::new_lru_cache(CACHE_BYTES));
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

    fn get(&self, key: &[u8]) -> Result<Option<usize>> {
        Ok(self.0.get_pinned(key)?.map(|value| value.len()))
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

    fn settle(&self) -> Result<()> {
        let mut options = WaitForCompactOptions::default();
        options.set_flush(true);
        Ok(self.0.wait_for_compact(&options)?)
    }
}
