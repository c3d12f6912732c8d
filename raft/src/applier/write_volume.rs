//! Counts what the applier writes, so that the leader knows when to measure live bytes again.

use kelp_redis::eviction::is_counted;
use kelp_storage::IndexedBatch;

/// Upper bounds of the writes to live data since this replica started. Not replicated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct WriteVolume {
    /// The bytes of the rows that were put.
    pub bytes: u64,
    /// Puts and deletes.
    pub count: u64,
    /// Changes of users' keys.
    pub changes: u64,
    /// No applied write has a higher revision.
    pub revision: u64,
}

impl WriteVolume {
    /// Adds a batch. Only with `maxmemory` is it worth leaving out the rows that do not count.
    pub(super) fn add(&mut self, batch: &IndexedBatch, has_limit: bool) {
        if !has_limit {
            self.bytes += batch.bytes() as u64;
            self.count += batch.len() as u64;
            return;
        }
        self.count += batch.deleted_ranges().len() as u64;
        for (key, value) in batch.operations().filter(|(key, _)| is_counted(key)) {
            self.bytes += value.map_or(0, |value| key.len() + value.len()) as u64;
            self.count += 1;
        }
    }
}
