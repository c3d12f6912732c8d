//! A hash table from byte strings to 32-bit numbers, with one writer and readers that take no lock.
//!
//! It stores no strings: the caller says whether a number stands for the one that it looks for.

use std::sync::OnceLock;

use crate::base::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The slots of the first table. There may be thousands of nearly empty memtables.
const SLOTS_MIN: usize = 16;

/// An index that outgrows so many slots is busy, and grows to the expected size at once.
const BUSY_SLOTS: usize = 4_096;

/// Each table is at least twice as large as the one before; the last has a slot for every 32-bit hash.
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
    expected_count: usize,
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
    /// An empty index that will probably get `count` numbers.
    pub(super) fn expecting(count: usize) -> Self {
        Self {
            expected_count: count,
            ..Self::default()
        }
    }

    /// Makes space for `count` numbers in all. The caller is the only writer.
    pub(super) fn reserve(&self, count: usize) {
        self.table_for(count);
    }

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
        let count = self.count.load(Ordering::Relaxed) + 1;
        let (slot, found) = find(self.table_for(count), hash, matching);
        if found.is_none() {
            self.count.store(count, Ordering::Relaxed);
        }
        (slot, found)
    }

    /// Begins to load the first slot for `hash`.
    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        if let Some(table) = self.table() {
            kelp_mapped::prefetch(&table[split(hash).0 as usize & (table.len() - 1)]);
        }
    }

    /// The first number under `hash`. It rarely stands for another string.
    #[inline]
    pub(super) fn likely(&self, hash: u64) -> Option<u32> {
        self.get(hash, Some)
    }

    /// `None` before the first write.
    #[inline]
    fn table(&self) -> Option<&[AtomicU64]> {
        let table = &self.tables[self.in_use.load(Ordering::Acquire)];
        table.get().map(|table| &**table)
    }

    /// The table, enlarged if `count` numbers would fill more than half of it.
    #[inline]
    fn table_for(&self, count: usize) -> &[AtomicU64] {
        match self.table() {
            Some(table) if count * 2 <= table.len() => table,
            outgrown => self.grow(outgrown, count),
        }
    }

    #[cold]
    fn grow(&self, outgrown: Option<&[AtomicU64]>, count: usize) -> &[AtomicU64] {
        let is_busy = count * 2 > BUSY_SLOTS;
        let count = count.max(if is_busy { self.expected_count } else { 0 });
        let slot_count = (count * 2).next_power_of_two().max(SLOTS_MIN);
        let table = rehashed(outgrown.unwrap_or_default(), slot_count);
        let next = self.in_use.load(Ordering::Relaxed) + usize::from(outgrown.is_some());
        let table = self.tables[next].get_or_init(|| table);
        self.in_use.store(next, Ordering::Release);
        table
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
    let mut slots = Vec::with_capacity(slot_count);
    kelp_mapped::advise_huge_pages(slots.spare_capacity_mut());
    slots.resize(slot_count, EMPTY);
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
