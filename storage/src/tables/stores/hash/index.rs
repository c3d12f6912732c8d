//! The index: a hash table in memory from the tags of keys to the addresses of their records.
//!
//! Consecutive states share one index, which an update changes in place. It has the entries of all
//! of them, so the caller ignores the slots that are not live in its own map. It has no keys, so the
//! caller also compares the key in the record. The entry of a replaced record is removed by the first
//! update that finds no state which needs it. If too many wait, the newest state takes a copy.
//!
//! The hash differs between processes, so no result may depend on the order of the entries.

mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use super::extent::Address;
use super::map::Map;
use crate::base::codec::{index, long};
use crate::base::sync::{Mutex, PoisonError, RwLock, lock};
use crate::tables::stores::StoreFile;
use table::Table;

/// Each shard is resized by itself, so growth needs 1/64 more memory and not twice as much.
const SHARD_BITS: u32 = 6;
const SHARD_COUNT: usize = 1 << SHARD_BITS;

/// The entries that are changed under one lock, which takes about a microsecond. Their cache lines
/// are loaded together.
const LOCKED_ENTRIES: usize = 32;

/// The replaced records of at most this many updates keep their entries. Each such entry may cost
/// a lookup of its key one more read.
const WAITING_UPDATES_MAX: usize = 4;

/// Invariant: it has exactly one entry for each record that was inserted and not yet removed.
pub(super) struct Index {
    shards: [RwLock<Table>; SHARD_COUNT],
    /// The bits of a hash that are used. Tests force collisions with it.
    tag_mask: u64,
    /// No state before this edition uses the index.
    first_edition: u64,
    /// For the edition of each update that has begun, the records that it has replaced.
    replaced: Mutex<BTreeMap<u64, Batch<u64>>>,
}

/// Items with the hashes of their keys, grouped by shard.
pub(super) struct Batch<T>([Vec<(u64, T)>; SHARD_COUNT]);

impl Index {
    pub(super) fn new() -> Self {
        Self::with_tag_mask(u64::MAX)
    }

    pub(super) fn with_tag_mask(tag_mask: u64) -> Self {
        Self {
            shards: std::array::from_fn(|_| RwLock::new(Table::EMPTY)),
            tag_mask,
            first_edition: 0,
            replaced: Mutex::default(),
        }
    }

    /// An index with space for the records of `map`, which has the entries of this one that `is_kept`.
    pub(super) fn filtered(&self, map: &Map, is_kept: impl Fn(Address) -> bool) -> Self {
        let count = index(map.live_count()).div_ceil(SHARD_COUNT);
        self.derived(0, |at| self.read(at).resized(count, map.end(), &is_kept))
    }

    /// The live records of `map` whose keys may have `hash`, ascending. It holds no lock between them.
    #[inline]
    pub(super) fn candidates(&self, hash: u64, map: &Map) -> impl Iterator<Item = Address> {
        let mut last = None;
        let all = std::iter::from_fn(move || {
            let table = self.read(self.shard(hash));
            let all = table.candidates(self.tag(hash));
            last = Some(all.filter(|own| Some(*own) > last).min()?);
            last
        });
        all.filter(|address| map.is_live(*address))
    }

    /// Begins to load what a lookup or an insert will need into the CPU cache.
    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        self.read(self.shard(hash)).prefetch(self.tag(hash));
    }

    pub(super) fn insert(&self, hash: u64, address: Address) {
        let at = self.shard(hash);
        self.reserve(at, 1, address);
        self.write(at, |table| table.insert(self.tag(hash), address));
    }

    #[inline]
    pub(super) fn push<T>(&self, batch: &mut Batch<T>, hash: u64, item: T) {
        batch.0[self.shard(hash)].push((hash, item));
    }

    /// Gives each item an entry if it has a `new` address. Before that, calls `found` with each
    /// address that has its tag.
    pub(super) fn insert_all<'a, T>(
        &self,
        batch: &'a Batch<T>,
        new: impl Fn(&T) -> Option<Address>,
        mut found: impl FnMut(&'a (u64, T), Address),
    ) {
        for (at, items) in batch.0.iter().enumerate() {
            let addresses = || items.iter().filter_map(|(_, item)| new(item));
            if let Some(highest) = addresses().max() {
                self.reserve(at, addresses().count(), highest);
            }
            self.write_each(at, items, |table, tag, item| {
                table.candidates(tag).for_each(|old| found(item, old));
                if let Some(address) = new(&item.1) {
                    table.insert(tag, address);
                }
            });
        }
    }

    /// The index for the update of the state of edition `base`, which has `map`.
    pub(super) fn begin_update(
        self: &Arc<Self>,
        file: &StoreFile,
        base: u64,
        map: &Map,
    ) -> Arc<Self> {
        let mut replaced = lock(&self.replaced);
        if replaced.contains_key(&(base + 1)) {
            drop(replaced);
            // An update was dropped, and has left its entries.
            return Arc::new(self.copy_for(base, map)).begin_update(file, base, map);
        }
        while let Some(oldest) = replaced.first_entry()
            && !file.is_pinned(self.first_edition..*oldest.key())
        {
            for (at, entries) in oldest.remove().0.iter().enumerate() {
                self.write_each(at, entries, |table, tag, (_, address)| {
                    table.remove(tag, Address::unpack(*address));
                });
                if self.read(at).is_sparse() {
                    self.resize(at, 0, Address::FIRST);
                }
            }
        }
        replaced.insert(base + 1, Batch::default());
        Arc::clone(self)
    }

    /// Notes records that the current update replaces, before it reuses their slots.
    pub(super) fn note_replaced(&self, records: &[(u64, Address)]) {
        let mut replaced = lock(&self.replaced);
        let batch = replaced.values_mut().next_back();
        let batch = batch.expect("an update has begun");
        for (hash, address) in records {
            self.push(batch, *hash, address.pack());
        }
    }

    /// The index for the result of an update.
    pub(super) fn finish_update(self: Arc<Self>, edition: u64, map: &Map) -> Arc<Self> {
        let replaced = lock(&self.replaced);
        let count: usize = replaced.values().flat_map(|own| &own.0).map(Vec::len).sum();
        let is_shared =
            replaced.len() <= WAITING_UPDATES_MAX && long(count) <= map.live_count() / 2;
        drop(replaced);
        if is_shared {
            self
        } else {
            Arc::new(self.copy_for(edition, map))
        }
    }

    /// The count of entries, and the memory of the tables.
    #[cfg(test)]
    pub(super) fn size(&self) -> (usize, usize) {
        let sum = |of: fn(&Table) -> usize| (0..SHARD_COUNT).map(|at| of(&self.read(at))).sum();
        (sum(Table::len), sum(Table::bytes))
    }

    /// An index with only the entries of the state of `edition`, which has `map`.
    fn copy_for(&self, edition: u64, map: &Map) -> Self {
        let replaced = lock(&self.replaced);
        // A dropped update may have given a slot to another key, so its list says whose it is.
        let dropped = replaced.get(&(edition + 1));
        let restored = dropped.iter().flat_map(|batch| batch.0.iter().flatten());
        let doubtful: BTreeSet<u64> = restored.clone().map(|(_, address)| *address).collect();
        let is_kept = |address: Address| {
            dropped.is_none() || (map.is_live(address) && !doubtful.contains(&address.pack()))
        };
        let copy = self.derived(edition, |at| {
            let mut table = self.read(at).clone();
            for (hash, address) in replaced.range(..=edition).flat_map(|(_, own)| &own.0[at]) {
                table.remove(self.tag(*hash), Address::unpack(*address));
            }
            table.resized(table.len(), Address::FIRST, is_kept)
        });
        for (hash, address) in restored {
            copy.insert(*hash, Address::unpack(*address));
        }
        copy
    }

    fn derived(&self, first_edition: u64, table: impl Fn(usize) -> Table) -> Self {
        Self {
            shards: std::array::from_fn(|at| RwLock::new(table(at))),
            tag_mask: self.tag_mask,
            first_edition,
            replaced: Mutex::default(),
        }
    }

    fn reserve(&self, at: usize, count: usize, highest: Address) {
        if !self.read(at).can_take(count, highest) {
            self.resize(at, count, highest);
        }
    }

    /// Lookups continue meanwhile. No entry is lost, because only one thread changes the index.
    fn resize(&self, at: usize, added_count: usize, highest: Address) {
        let old = self.read(at);
        let mut other = old.resized(old.len() + added_count, highest, |_| true);
        drop(old);
        self.write(at, |table| std::mem::swap(table, &mut other));
    }

    fn write_each<'a, T>(
        &self,
        at: usize,
        items: &'a [(u64, T)],
        mut change: impl FnMut(&mut Table, u64, &'a (u64, T)),
    ) {
        for items in items.chunks(LOCKED_ENTRIES) {
            self.write(at, |table| {
                for (hash, _) in items {
                    table.prefetch(self.tag(*hash));
                }
                for item in items {
                    change(table, self.tag(item.0), item);
                }
            });
        }
    }

    #[inline]
    fn read(&self, at: usize) -> impl Deref<Target = Table> {
        self.shards[at]
            .read()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self, at: usize, change: impl FnOnce(&mut Table)) {
        change(
            &mut self.shards[at]
                .write()
                .unwrap_or_else(PoisonError::into_inner),
        );
    }

    #[inline]
    fn shard(&self, hash: u64) -> usize {
        index((hash & self.tag_mask) >> (u64::BITS - SHARD_BITS))
    }

    /// The bits of a hash that its shard does not imply.
    #[inline]
    fn tag(&self, hash: u64) -> u64 {
        (hash & self.tag_mask) << SHARD_BITS
    }
}

impl<T> Default for Batch<T> {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Vec::new()))
    }
}
