//! The largest keys, ranked by what their records say (docs/adr/0101).
//!
//! A sample by size keeps a key only by chance unless it has a thousandth of all data. This list
//! has it however many smaller keys there are.

use std::cmp::Reverse;
use std::collections::HashMap;

use super::sample::ByHash;
use super::samples::SizedRow;

/// A full list keeps this many keys: ten times what a report shows, as a user sees only its own.
const KEPT_COUNT: usize = 1_024;

/// The most memory for the kept keys, which only keys of hundreds of bytes reach.
const KEPT_BYTES_MAX: usize = 512 << 10;

/// Invariant: it has each record whose bulk exceeds `floor`, once all were written to it.
/// Test: `the_largest_keys_are_found_among_many_small_ones`.
#[derive(Default)]
pub(super) struct Largest {
    records: HashMap<u64, Ranked, ByHash>,
    key_bytes: usize,
    floor: u64,
    /// The floor before a refill that has not ended.
    earlier_floor: u64,
    count_when_full: usize,
}

pub(super) struct Ranked {
    pub(super) row: SizedRow,
    /// The key and the value of the record.
    pub(super) size: u64,
    pub(super) bulk: u64,
}

impl Largest {
    /// Notes a written record, and returns its place if it is kept. The caller fills that, and then
    /// checks [`Largest::is_overfull`].
    #[inline]
    pub(super) fn put(&mut self, hash: u64, key: &[u8], bulk: u64) -> Option<&mut Ranked> {
        if bulk < self.floor {
            self.remove(hash);
            None
        } else if bulk == self.floor && self.records.len() >= KEPT_COUNT {
            // Many keys have the same size, and none needs to replace another.
            self.records.get_mut(&hash)
        } else {
            Some(self.insert(hash, key))
        }
    }

    #[inline(never)]
    fn insert(&mut self, hash: u64, key: &[u8]) -> &mut Ranked {
        self.records.entry(hash).or_insert_with(|| {
            self.key_bytes += key.len();
            Ranked {
                row: SizedRow::new(key),
                size: 0,
                bulk: 0,
            }
        })
    }

    #[inline]
    pub(super) fn remove(&mut self, hash: u64) {
        if let Some(removed) = self.records.remove(&hash) {
            self.key_bytes -= removed.row.key.len();
        }
    }

    /// Notes that the records were deleted that `is_live` rejects.
    pub(super) fn retain(&mut self, is_live: impl Fn(&SizedRow) -> bool) {
        self.records.retain(|_, ranked| is_live(&ranked.row));
        self.key_bytes = self.records().map(|ranked| ranked.row.key.len()).sum();
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &Ranked> {
        self.records.values()
    }

    /// A key of up to this bulk can be missing.
    pub(super) fn floor(&self) -> u64 {
        self.floor.max(self.earlier_floor)
    }

    pub(super) fn is_overfull(&self) -> bool {
        self.records.len() > 2 * KEPT_COUNT || self.key_bytes > 2 * KEPT_BYTES_MAX
    }

    /// Drops the smaller half, and raises the floor to it.
    #[cold]
    pub(super) fn shrink(&mut self) {
        let records = self.records.iter();
        let mut ranks: Vec<_> = records.map(|(hash, own)| (own.bulk, *hash)).collect();
        ranks.sort_by_key(|(bulk, _)| Reverse(*bulk));
        while (self.records.len() > KEPT_COUNT || self.key_bytes > KEPT_BYTES_MAX)
            && let Some((bulk, hash)) = ranks.pop()
        {
            self.remove(hash);
            self.floor = self.floor.max(bulk);
        }
        self.count_when_full = self.records.len();
    }

    /// Whether most of its keys were deleted or have shrunk, so that unknown ones are the largest.
    pub(super) fn is_depleted(&self) -> bool {
        self.floor > 0 && self.records.len() < self.count_when_full / 8
    }

    /// Takes all keys from now on. A walk must put all records, and call [`Largest::end_refill`].
    pub(super) fn begin_refill(&mut self) {
        (self.earlier_floor, self.floor) = (self.floor(), 0);
    }

    pub(super) fn end_refill(&mut self) {
        self.earlier_floor = 0;
    }
}
