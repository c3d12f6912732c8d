//! How full the levels are, and how full they should be.
//!
//! Targets are dynamic: the bottom level's target is its actual size, and each level above gets a
//! tenth of the one below, up to the first target within the base size. That is the base level,
//! which receives L0's output; levels in between are empty. So at most about a ninth of the data is
//! above the bottom.

use std::ops::Range;
use std::sync::Arc;

use kelp_seams::WallMillis;

use super::{CompactionOptions, FANOUT};
use crate::base::codec::long;
use crate::tables::hidden::Hidden;
use crate::tables::table::{Table, TableMeta};
use crate::tables::version::{LEVELS, Version};

/// The deepest level.
pub(super) const BOTTOM: usize = LEVELS - 1;

/// The table information that compaction planning needs.
pub(crate) trait TableInfo {
    fn meta(&self) -> &TableMeta;

    /// Whether it deletes ranges of keys in older tables.
    fn deletes_ranges(&self) -> bool;

    /// Whether its range tombstones cover all of `older`.
    fn deletes_all_of(&self, older: &TableMeta) -> bool;

    /// About how many bytes of `older` it deletes with ranges.
    fn deleted_bytes_of(&self, older: &Self) -> u64;

    /// The time by which half of its entries have expired, if that many expire.
    fn half_expired(&self) -> Option<WallMillis>;

    /// Whether it deletes ranges, or at least half of it is tombstones or expired at `now`.
    fn is_wasteful(&self, now: WallMillis) -> bool {
        let meta = self.meta();
        self.deletes_ranges()
            || meta.tombstones.saturating_mul(2) >= meta.entries
            || self.half_expired().is_some_and(|time| time <= now)
    }
}

impl TableInfo for Table {
    fn meta(&self) -> &TableMeta {
        Self::meta(self)
    }

    fn deletes_ranges(&self) -> bool {
        !self.deleted().is_empty()
    }

    fn deletes_all_of(&self, older: &TableMeta) -> bool {
        self.deleted().covers_all(&older.smallest, &older.largest)
    }

    fn deleted_bytes_of(&self, older: &Self) -> u64 {
        older.bytes_within(self.deleted())
    }

    fn half_expired(&self) -> Option<WallMillis> {
        self.reader().properties().half_expired
    }
}

/// The tables of one version: L0 newest first, deeper levels by key.
///
/// Invariants: from L1 on, no two tables of a level share a user key.
pub(crate) struct Shape<'a, T>([&'a [Arc<T>]; LEVELS]);

/// A level's need for compaction, in thousandths of its target.
pub(super) type Score = u64;

/// The score from which on a level is compacted.
pub(super) const SCORE_DUE: Score = 1_000;

/// The base level, and the target size of each level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Targets {
    pub(super) base: usize,
    /// Valid from the base level down.
    bytes: [u64; LEVELS],
}

pub(crate) fn shape(version: &Version) -> Shape<'_, Table> {
    Shape::new(std::array::from_fn(|level| version.level(level)))
}

impl<'a, T: TableInfo> Shape<'a, T> {
    /// # Panics
    /// When two tables of a level from L1 on share a user key.
    pub(crate) fn new(levels: [&'a [Arc<T>]; LEVELS]) -> Self {
        for (level, tables) in levels.iter().enumerate().skip(1) {
            for pair in tables.windows(2) {
                let (left, right) = (pair[0].meta(), pair[1].meta());
                assert!(
                    left.largest < right.smallest,
                    "tables {} and {} of level {level} share keys",
                    left.number,
                    right.number
                );
            }
        }
        Self(levels)
    }

    pub(super) fn level(&self, level: usize) -> &'a [Arc<T>] {
        self.0[level]
    }

    pub(super) fn bytes(&self, level: usize) -> u64 {
        bytes(self.0[level])
    }

    pub(super) fn targets(&self, options: &CompactionOptions) -> Targets {
        let sizes = std::array::from_fn(|level| self.bytes(level));
        Targets::new(sizes, options.level_base_bytes)
    }

    /// The tables of `level` that hold a key from `smallest` to `largest`; from L1 on only.
    pub(super) fn overlapping(
        &self,
        level: usize,
        smallest: &[u8],
        largest: &[u8],
    ) -> &'a [Arc<T>] {
        &self.0[level][self.overlapping_indices(level, smallest, largest)]
    }

    /// The indices of the tables that `overlapping` returns.
    pub(super) fn overlapping_indices(
        &self,
        level: usize,
        smallest: &[u8],
        largest: &[u8],
    ) -> Range<usize> {
        let tables = self.0[level];
        let start = tables.partition_point(|table| &*table.meta().largest < smallest);
        let count = tables[start..].partition_point(|table| &*table.meta().smallest <= largest);
        start..start + count
    }

    /// Estimates the older data hidden by the deletes of `table` in `level`.
    pub(super) fn hidden_by(&self, level: usize, table: &T) -> Hidden {
        let meta = table.meta();
        if meta.tombstones == 0 && !table.deletes_ranges() {
            return Hidden::default();
        }
        let in_l0 = if level == 0 { self.0[0] } else { &[] };
        let in_l0 = in_l0.iter().filter(|other| {
            let other = other.meta();
            other.epoch < meta.epoch && overlap(other, meta)
        });
        let deeper = (level + 1..LEVELS)
            .flat_map(|level| self.overlapping(level, &meta.smallest, &meta.largest));
        let older = in_l0.chain(deeper);
        let older = older.map(|older| (older.meta(), table.deleted_bytes_of(older)));
        Hidden::in_tables(meta.tombstones, older)
    }

    /// The highest of L0's scores for sorted runs (read cost), bytes, and table count (stalls).
    pub(super) fn score_of_l0(&self, options: &CompactionOptions) -> Score {
        let tables = self.0[0];
        let runs = score(long(run_count(tables)), long(options.l0_trigger));
        let count = score(long(tables.len()), long(options.l0_tables_due()));
        runs.max(count)
            .max(score(self.bytes(0), options.level_base_bytes))
    }

    /// The input bytes of an L0 compaction, if one is due.
    pub(super) fn due_in_l0(&self, options: &CompactionOptions) -> Option<u64> {
        let base = self.targets(options).base;
        let is_due = self.score_of_l0(options) >= SCORE_DUE;
        is_due.then(|| self.bytes(0).saturating_add(self.bytes(base)))
    }

    /// The bytes to merge until all levels are within target: each excess plus its overlap below.
    pub(super) fn debt(&self, options: &CompactionOptions) -> u64 {
        let targets = self.targets(options);
        let (mut debt, mut incoming) = (0_u64, 0);
        if self.score_of_l0(options) >= SCORE_DUE {
            incoming = self.bytes(0);
            debt = incoming.saturating_add(self.bytes(targets.base));
        }
        for level in targets.base..BOTTOM {
            let bytes = self.bytes(level).saturating_add(incoming);
            incoming = bytes.saturating_sub(targets.bytes(level));
            // The excess overlaps a proportional share of the level below.
            let both = u128::from(bytes) + u128::from(self.bytes(level + 1));
            let moved = u128::from(incoming) * both / u128::from(bytes.max(1));
            debt = debt.saturating_add(u64::try_from(moved).unwrap_or(u64::MAX));
        }
        debt
    }
}

impl Targets {
    /// Computes targets from level sizes, ignoring L0.
    pub(super) fn new(sizes: [u64; LEVELS], base_bytes: u64) -> Self {
        let largest = sizes[1..].iter().copied().max().unwrap_or(0);
        // The base cannot be below a non-empty level, or L0's output would bypass older data.
        let highest = (1..BOTTOM).find(|&level| sizes[level] > 0);
        let highest = highest.unwrap_or(BOTTOM);
        let mut targets = Self {
            base: BOTTOM,
            bytes: [largest.max(1); LEVELS],
        };
        while targets.base > 1
            && (targets.bytes(targets.base) > base_bytes || targets.base > highest)
        {
            let below = targets.bytes(targets.base);
            targets.base -= 1;
            targets.bytes[targets.base] = (below / FANOUT).max(base_bytes / FANOUT).max(1);
        }
        targets
    }

    /// How large `level`, at or below the base, may be.
    pub(super) fn bytes(&self, level: usize) -> u64 {
        self.bytes[level]
    }
}

/// `part` in thousandths of `whole`.
pub(super) fn score(part: u64, whole: u64) -> Score {
    let score = u128::from(part) * u128::from(SCORE_DUE) / u128::from(whole.max(1));
    Score::try_from(score).unwrap_or(Score::MAX)
}

/// The length of `tables` together.
pub(super) fn bytes<T: TableInfo>(tables: &[Arc<T>]) -> u64 {
    tables.iter().map(|table| table.meta().bytes).sum()
}

/// The number of sorted runs in L0, with each table stacked above all older ones it overlaps.
pub(super) fn run_count<T: TableInfo>(newest_first: &[Arc<T>]) -> usize {
    let mut heights: Vec<(&TableMeta, usize)> = Vec::with_capacity(newest_first.len());
    for table in newest_first.iter().rev() {
        let meta = table.meta();
        let below = heights.iter().filter(|(older, _)| overlap(older, meta));
        let height = below.map(|(_, height)| *height).max().unwrap_or(0) + 1;
        heights.push((meta, height));
    }
    heights.iter().map(|(_, height)| *height).max().unwrap_or(0)
}

/// Whether a key may be in both tables.
pub(super) fn overlap(left: &TableMeta, right: &TableMeta) -> bool {
    left.smallest <= right.largest && right.smallest <= left.largest
}
