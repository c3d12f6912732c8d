//! A hash table from byte strings to 32-bit numbers, with one writer and readers that take no lock.
//!
//! It stores no strings: the caller says whether a number stands for the one that it looks for.

use std::sync::OnceLock;

use crate::base::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The slots of the first table. There may be thousands of nearly empty memtables.
const SLOTS_MIN: usize = 16;

/// Each table is twice as large as the one before; the last has a slot for every 32-bit hash.
const TABLES_MAX: usize = 29;

/// An unused slot. A used one has the upper half of a hash, and a number below `u32::MAX`.
const EMPTY: u64 = u64::MAX;

/// Invariants:
/// - The table in use is at most half full.
/// - An outgrown table is kept: it has everything that was published when a reader picked it.
#[derive(Default)]
pub(super) struct HashIndex {
    tables: [OnceLock<Box<[AtomicU64]>>; TABLES_MAX],
    in_use: AtomicUsize,
    count: AtomicUsize,
}

/// The place of one string's number.
pub(super) struct Slot<'a> {
    word: &'a AtomicU64,
    tag: u32,
}

impl Slot<'_> {
    /// Shows `number` to readers. What it stands for must be complete.
    pub(super) fn set(self, number: u32) {
        let word = u64::from(self.tag) << 32 | u64::from(number);
        self.word.store(word, Ordering::Release);
    }
}

impl HashIndex {
    /// What `matching` makes of the first number under `hash` that it accepts.
    #[inline]
    pub(super) fn get<T>(&self, hash: u64, matching: impl Fn(u32) -> Option<T>) -> Option<T> {
        find(self.table()?, hash, matching).1
    }

    /// Like `get`, with the slot. The caller is the only writer, and must set a free slot.
    #[inline]
    pub(super) fn entry<T>(
        &self,
        hash: u64,
        matching: impl Fn(u32) -> Option<T>,
    ) -> (Slot<'_>, Option<T>) {
        let count = self.len() + 1;
        let (slot, found) = find(self.table_for(count), hash, matching);
        if found.is_none() {
            self.count.store(count, Ordering::Relaxed);
        }
        (slot, found)
    }

    /// The number in the first slot for `hash`, which may stand for another string or for none.
    #[inline]
    pub(super) fn first_candidate(&self, hash: u64) -> Option<u32> {
        let table = self.table()?;
        let (tag, _) = split(hash);
        let content = table[tag as usize & (table.len() - 1)].load(Ordering::Relaxed);
        Some(split(content).1)
    }

    /// The first number under `hash`. It rarely stands for another string.
    #[inline]
    pub(super) fn likely(&self, hash: u64) -> Option<u32> {
        self.get(hash, Some)
    }

    pub(super) fn len(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }

    /// All numbers, in an order that differs between processes.
    pub(super) fn numbers(&self) -> impl Iterator<Item = u32> {
        let used = self.table().into_iter().flat_map(used_slots);
        used.map(|word| split(word).1)
    }

    /// `None` before the first write.
    fn table(&self) -> Option<&[AtomicU64]> {
        let table = &self.tables[self.in_use.load(Ordering::Acquire)];
        table.get().map(|table| &**table)
    }

    /// The table, doubled if `count` numbers would fill more than half of it.
    fn table_for(&self, count: usize) -> &[AtomicU64] {
        let in_use = self.in_use.load(Ordering::Relaxed);
        let table = self.tables[in_use].get_or_init(|| rehashed(&[], SLOTS_MIN));
        if count * 2 <= table.len() {
            return table;
        }
        let doubled = rehashed(table, table.len() * 2);
        let doubled = self.tables[in_use + 1].get_or_init(|| doubled);
        self.in_use.store(in_use + 1, Ordering::Release);
        doubled
    }
}

/// The slot whose number `matching` accepts, or else the free slot for `hash`. Probes linearly.
#[inline]
fn find<T>(
    table: &[AtomicU64],
    hash: u64,
    matching: impl Fn(u32) -> Option<T>,
) -> (Slot<'_>, Option<T>) {
    let (tag, _) = split(hash);
    let mut at = tag as usize;
    loop {
        let word = &table[at & (table.len() - 1)];
        let content = word.load(Ordering::Acquire);
        if content == EMPTY {
            return (Slot { word, tag }, None);
        }
        let (found_tag, number) = split(content);
        if found_tag == tag
            && let Some(found) = matching(number)
        {
            return (Slot { word, tag }, Some(found));
        }
        at += 1;
    }
}

/// A copy of `table` with `slot_count` slots, a power of two.
fn rehashed(table: &[AtomicU64], slot_count: usize) -> Box<[AtomicU64]> {
    let mut slots = vec![EMPTY; slot_count];
    for used in used_slots(table) {
        let mut at = split(used).0 as usize & (slot_count - 1);
        while slots[at] != EMPTY {
            at = (at + 1) & (slot_count - 1);
        }
        slots[at] = used;
    }
    slots.into_iter().map(AtomicU64::new).collect()
}

fn used_slots(table: &[AtomicU64]) -> impl Iterator<Item = u64> {
    let slots = table.iter().map(|slot| slot.load(Ordering::Acquire));
    slots.filter(|slot| *slot != EMPTY)
}

/// The upper and the lower half of a word.
#[expect(
    clippy::cast_possible_truncation,
    reason = "the other half is returned too"
)]
fn split(word: u64) -> (u32, u32) {
    ((word >> 32) as u32, word as u32)
}
