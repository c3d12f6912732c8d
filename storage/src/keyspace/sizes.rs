//! Estimates of a keyspace's size, from counters in memory.

use super::Keyspace;
use crate::base::codec::long;

impl Keyspace {
    /// Estimates the number of keys without reading the disk: the values in memtables and tables,
    /// less one for each delete in them.
    ///
    /// It is exact if each key was written once and deleted at most once, and after
    /// [`compact`](Self::compact). Until a compaction merges them, a key counts once for each
    /// memtable or table that has it, expired and range-deleted keys still count, and the delete of
    /// an absent key counts as minus one.
    pub fn approximate_len(&self) -> u64 {
        let sources = self.sources();
        let (mut values, mut deletes) = (0_u64, 0_u64);
        for memtable in sources.memtables() {
            let tombstones = memtable.tombstones();
            let puts = long(memtable.entries()).saturating_sub(tombstones);
            values += puts.min(long(memtable.key_count()));
            deletes += tombstones;
        }
        for (_, table) in sources.version().tables() {
            let meta = table.meta();
            values = values.saturating_add(meta.entries.saturating_sub(meta.tombstones));
            deletes = deletes.saturating_add(meta.tombstones);
        }
        let stored = sources
            .version()
            .store()
            .map(|store| store.meta().root.entries);
        values
            .saturating_add(stored.unwrap_or(0))
            .saturating_sub(deletes)
    }

    /// The length of the keyspace's current files. It excludes unflushed writes, which are in the
    /// shared write-ahead log, and replaced files that only old views still read.
    pub fn disk_bytes(&self) -> u64 {
        let sources = self.sources();
        let tables = sources.version().tables();
        let store = sources
            .version()
            .store()
            .map(|store| store.meta().root.file_bytes);
        tables
            .map(|(_, table)| table.meta().bytes)
            .chain(store)
            .sum()
    }
}
