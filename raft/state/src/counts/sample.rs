//! A bounded sample of rows, from which their total size is estimated.
//!
//! The hash of its key decides whether a row is in the sample. So a write needs no old value: it
//! replaces what the sample has for that hash. A row of size `s` is kept with the probability
//! `s / 2^shift` and stands for `2^shift`; a larger row is always kept and stands for itself.
//! Rows of size 1 give a count. With `n` rows in the sample, the standard error is at most
//! `1 / sqrt(n)` of the total.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::{BuildHasherDefault, Hasher};

/// The most rows, which fill a table of 8,192 slots. Up to this many, the total is exact.
pub(super) const ROW_COUNT_MAX: usize = 7_000;

/// With fewer rows, the standard error exceeds 2.6%.
const ROW_COUNT_MIN: u128 = 1_500;

/// The most memory that the values of the rows may hold.
const HELD_BYTES_MAX: usize = 2 << 20;

pub(super) type ByHash = BuildHasherDefault<KeyHasher>;

/// Invariants:
/// - `shift <= counted_shift`. They differ only while a walk adds the rows between them.
///   Asserted in `assert_invariants`.
/// - `total` is the weight of the rows at `counted_shift`. Asserted in `assert_invariants`.
pub(super) struct Sample<T> {
    rows: HashMap<u64, Row<T>, ByHash>,
    held_bytes: usize,
    /// No kept row is larger.
    size_max: u32,
    /// Decides which rows are kept.
    shift: u32,
    /// The sample has all rows that this shift keeps.
    counted_shift: u32,
    total: u128,
    /// The total when the sample last shrank. With long keys, a full sample has few rows.
    total_when_full: u128,
}

struct Row<T> {
    size: u32,
    held_bytes: u32,
    value: T,
}

impl<T> Default for Sample<T> {
    fn default() -> Self {
        Self {
            rows: HashMap::default(),
            held_bytes: 0,
            size_max: 0,
            shift: 0,
            counted_shift: 0,
            total: 0,
            total_when_full: 0,
        }
    }
}

impl<T> Sample<T> {
    pub(super) fn total(&self) -> u64 {
        u64::try_from(self.total).unwrap_or(u64::MAX)
    }

    pub(super) fn is_exact(&self) -> bool {
        self.counted_shift == 0
    }

    /// Whether most of the rows were deleted, so that too few are left for a good estimate.
    pub(super) fn is_depleted(&self) -> bool {
        !self.is_exact()
            && self.total < ROW_COUNT_MIN << self.counted_shift
            && self.total < self.total_when_full / 4 * 3
    }

    pub(super) fn keeps(&self, hash: u64, size: u32) -> bool {
        weight(hash, size, self.shift) > 0
    }

    /// The values, in an order that depends only on the writes.
    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.rows.values().map(|row| &row.value)
    }

    /// The values, each with the size that it stands for.
    pub(super) fn weighted(&self) -> impl Iterator<Item = (&T, u64)> {
        self.rows.iter().map(|(hash, row)| {
            let weight = weight(*hash, row.size, self.counted_shift);
            (&row.value, u64::try_from(weight).unwrap_or(u64::MAX))
        })
    }

    /// Like [`Sample::weighted`], with the size of each row between the two.
    pub(super) fn sized(&self) -> impl Iterator<Item = (&T, u64, u64)> {
        let sizes = self.rows.values().map(|row| u64::from(row.size));
        let rows = self.weighted().zip(sizes);
        rows.map(|((value, weight), size)| (value, size, weight))
    }

    /// The size that a small row stands for.
    pub(super) fn resolution(&self) -> u64 {
        1 << self.counted_shift.min(u64::BITS - 1)
    }

    /// Notes a written row, and returns its value if it is kept. `new` makes the value of a new row,
    /// with the memory that it holds. The caller must then check [`Sample::is_overfull`].
    pub(super) fn put(
        &mut self,
        hash: u64,
        size: u32,
        new: impl FnOnce() -> (T, u32),
    ) -> Option<&mut T> {
        if !self.keeps(hash, size) {
            self.remove(hash);
            return None;
        }
        self.total += weight(hash, size, self.counted_shift);
        self.size_max = self.size_max.max(size);
        let row = match self.rows.entry(hash) {
            Entry::Occupied(entry) => {
                let row = entry.into_mut();
                let old_size = std::mem::replace(&mut row.size, size);
                self.total -= weight(hash, old_size, self.counted_shift);
                row
            }
            Entry::Vacant(entry) => {
                let (value, held_bytes) = new();
                self.held_bytes += held_bytes as usize;
                entry.insert(Row {
                    size,
                    held_bytes,
                    value,
                })
            }
        };
        Some(&mut row.value)
    }

    /// Notes a deleted row. If it was kept, returns its value and what it stood for.
    pub(super) fn remove(&mut self, hash: u64) -> Option<(T, u128)> {
        // The hash alone excludes most rows, without the cache miss of a lookup.
        if !self.keeps(hash, self.size_max) {
            return None;
        }
        let row = self.rows.remove(&hash)?;
        let weight = weight(hash, row.size, self.counted_shift);
        self.total -= weight;
        self.held_bytes -= row.held_bytes as usize;
        Some((row.value, weight))
    }

    /// Notes that the rows were deleted whose values `is_live` rejects.
    pub(super) fn retain(&mut self, is_live: impl Fn(&T) -> bool) {
        self.rows.retain(|_, row| is_live(&row.value));
        self.add_up();
    }

    pub(super) fn is_overfull(&self) -> bool {
        self.rows.len() > ROW_COUNT_MAX || self.held_bytes > HELD_BYTES_MAX
    }

    /// Halves the share of kept rows until a third of the capacity is free.
    #[cold]
    pub(super) fn shrink(&mut self) {
        self.assert_invariants();
        while self.rows.len() > ROW_COUNT_MAX / 3 * 2 || self.held_bytes > HELD_BYTES_MAX / 3 * 2 {
            self.shift += 1;
            let shift = self.shift;
            (self.rows).retain(|hash, row| weight(*hash, row.size, shift) > 0);
            self.counted_shift = self.counted_shift.max(shift);
            self.add_up();
            let weights = self
                .rows
                .iter()
                .map(|(hash, row)| weight(*hash, row.size, shift));
            self.total_when_full = weights.sum();
        }
    }

    /// Keeps all rows from now on. The estimate improves once a walk has put all present rows, and
    /// has called [`Sample::count_at_shift`].
    pub(super) fn begin_refill(&mut self) {
        self.shift = 0;
    }

    pub(super) fn count_at_shift(&mut self) {
        self.assert_invariants();
        self.counted_shift = self.shift;
        self.add_up();
    }

    /// Call it before `add_up`, which would hide a wrong total.
    fn assert_invariants(&self) {
        let (shift, counted) = (self.shift, self.counted_shift);
        assert!(
            shift <= counted,
            "rows are kept at shift {shift} and counted at {counted}"
        );
        let weights = self
            .rows
            .iter()
            .map(|(hash, row)| weight(*hash, row.size, counted));
        assert_eq!(
            self.total,
            weights.sum::<u128>(),
            "the total is the weight of the rows"
        );
    }

    fn add_up(&mut self) {
        (self.total, self.held_bytes, self.size_max) = (0, 0, 0);
        for (hash, row) in &self.rows {
            self.total += weight(*hash, row.size, self.counted_shift);
            self.held_bytes += row.held_bytes as usize;
            self.size_max = self.size_max.max(row.size);
        }
    }
}

/// The size that a row stands for; 0 if it is not kept.
fn weight(hash: u64, size: u32, shift: u32) -> u128 {
    let is_kept = match 64_u32.checked_sub(shift) {
        Some(bits) => u128::from(hash) >> bits < u128::from(size),
        None => false,
    };
    if is_kept {
        u128::from(size).max(1 << shift)
    } else {
        0
    }
}

/// Spreads the hashes of kept rows, whose upper bits are zero, over all bits.
#[derive(Default)]
pub(super) struct KeyHasher(u64);

impl Hasher for KeyHasher {
    fn write_u64(&mut self, hash: u64) {
        self.0 = hash.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("the keys are numbers");
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
