//! Looks up single keys.

use bytes::Bytes;

use super::{CachedLookup, SstableReader};
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::sstable::block::{Block, BlockFault, EntryMatch};
use crate::tables::sstable::filter;
use crate::tables::sstable::format::Handle;
use crate::tables::sstable::{KeyVersion, SstableError, large_entry};

/// What a lookup may read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reads {
    All,
    NoLargeValue,
    OnlyMemory,
}

impl SstableReader {
    /// The newest version of `user_key` at or below `sequence`. Reads at most one data block and
    /// one partition of the index.
    pub(crate) fn get(
        &self,
        user_key: &[u8],
        sequence: SequenceNumber,
    ) -> Result<Option<KeyVersion>, SstableError> {
        self.search(user_key, sequence, Reads::All).map(loaded)
    }

    /// Like `get`, but may omit a large value: its stored form is then only the expiry time, if any.
    pub(crate) fn get_omitting_value(
        &self,
        user_key: &[u8],
        sequence: SequenceNumber,
    ) -> Result<Option<KeyVersion>, SstableError> {
        if !self.can_omit_values(sequence) {
            return self.get(user_key, sequence);
        }
        self.search(user_key, sequence, Reads::NoLargeValue)
            .map(loaded)
    }

    /// Loads the parts of all filters that a lookup in `tables` needs, so that it waits only once.
    pub(crate) fn prefetch_filters<'a>(tables: impl Iterator<Item = &'a Self>, user_key: &[u8]) {
        let hash = filter::hash(user_key);
        for filter in tables.filter_map(|table| table.filter.get()) {
            filter.prefetch(hash);
        }
    }

    /// Whether a read at `sequence` can use [`large_entry`], which has no sequence numbers.
    pub(in crate::tables::sstable) fn can_omit_values(&self, sequence: SequenceNumber) -> bool {
        let own = &self.properties;
        own.user_key_count == own.entry_count && own.sequence_max <= sequence
    }

    /// Like `get`, but never waits for the disk.
    pub(crate) fn get_cached(&self, user_key: &[u8], sequence: SequenceNumber) -> CachedLookup {
        // `get` will hit the same fault and report it.
        self.search(user_key, sequence, Reads::OnlyMemory)
            .unwrap_or(CachedLookup::NeedsDisk)
    }

    /// Looks up a key, then falls back to the table's range tombstones.
    fn search(
        &self,
        user_key: &[u8],
        sequence: SequenceNumber,
        reads: Reads,
    ) -> Result<CachedLookup, SstableError> {
        let found = self.search_versions(user_key, sequence, reads)?;
        let deleted = &self.properties.deleted;
        if found == CachedLookup::Absent && deleted.covering(user_key).is_some() {
            return Ok(CachedLookup::Hit(KeyVersion {
                sequence: SequenceNumber::ZERO,
                kind: Kind::Delete,
                value: Bytes::new(),
            }));
        }
        Ok(found)
    }

    fn search_versions(
        &self,
        user_key: &[u8],
        sequence: SequenceNumber,
        reads: Reads,
    ) -> Result<CachedLookup, SstableError> {
        let outside = user_key < &*self.properties.smallest || user_key > &*self.properties.largest;
        if outside {
            return Ok(CachedLookup::Absent);
        }
        let hash = filter::hash(user_key);
        let filter = self.filter.get();
        if filter.is_none() && reads != Reads::OnlyMemory {
            self.retry_filter()?;
        }
        if filter.is_some_and(|filter| !filter.may_contain(hash)) {
            self.cache.counters().filtered();
            return Ok(CachedLookup::Absent);
        }
        self.cache.note_demand();
        let trailer = Trailer::newest_at(sequence);
        let entry = self
            .index
            .find_between(&self.restart_prefixes, user_key, trailer)
            .map_err(|fault| self.corrupt(self.index_offset, fault))?;
        // Range tombstones may extend past the last key in the index.
        if entry.is_none() {
            let deleted = self.properties.deleted.largest();
            if deleted.is_some_and(|end| *user_key <= *end) {
                return Ok(CachedLookup::Absent);
            }
        }
        let mut handle = self.child_handle(&self.index, self.index_offset, entry)?;
        let load_data = |index: &Block, entry: Option<EntryMatch>, handle| {
            let marked = entry
                .filter(|own| reads == Reads::NoLargeValue && own.trailer != Trailer::AFTER_ALL);
            let block = marked.and_then(|entry| {
                let separator = index.key_of(&entry, user_key)?;
                large_entry::block(&separator, entry.trailer, self.properties.sequence_max, 0)
            });
            block.map_or_else(|| self.load(handle, reads), |block| Ok(Some(block)))
        };
        let block = if self.two_level_index {
            let Some(partition) = self.load(handle, reads)? else {
                return Ok(CachedLookup::NeedsDisk);
            };
            let entry = partition
                .find(user_key, trailer)
                .map_err(|fault| self.corrupt(handle.offset, fault))?;
            handle = self.child_handle(&partition, handle.offset, entry)?;
            load_data(&partition, entry, handle)?
        } else {
            load_data(&self.index, entry, handle)?
        };
        let Some(block) = block else {
            return Ok(CachedLookup::NeedsDisk);
        };
        let entry = block
            .find_key(user_key, hash, trailer)
            .map_err(|fault| self.corrupt(handle.offset, fault))?;
        if entry.is_none() && filter.is_some() {
            self.cache.counters().false_positive();
        }
        let found = entry.map(|entry| KeyVersion {
            sequence: entry.trailer.sequence(),
            kind: entry.trailer.kind(),
            value: block.value(&entry),
        });
        Ok(found.map_or(CachedLookup::Absent, CachedLookup::Hit))
    }

    /// `None` if the block is not in memory, and `reads` allows no more.
    fn load(&self, handle: Handle, reads: Reads) -> Result<Option<Block>, SstableError> {
        match reads {
            Reads::OnlyMemory => Ok(self.block_without_waiting(handle, true)),
            Reads::All | Reads::NoLargeValue => self.block(handle, true).map(Some),
        }
    }

    /// The handle in `entry` of the index block at `offset`. A missing entry is corruption.
    fn child_handle(
        &self,
        index: &Block,
        offset: u64,
        entry: Option<EntryMatch>,
    ) -> Result<Handle, SstableError> {
        let Some(entry) = entry else {
            let fault = BlockFault("the index ends before the last key of the table");
            return Err(self.corrupt(offset, fault));
        };
        self.handle(index.value_slice(&entry), offset)
    }
}

/// The result of a search that may read the disk.
fn loaded(lookup: CachedLookup) -> Option<KeyVersion> {
    match lookup {
        CachedLookup::Hit(found) => Some(found),
        CachedLookup::Absent => None,
        CachedLookup::NeedsDisk => unreachable!("every block was loaded"),
    }
}
