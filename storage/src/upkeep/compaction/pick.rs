//! Decides what to compact next: a pure function of the table set.
//!
//! - A level over its target yields the table with the least overlap below; ties rotate.
//! - L0 yields a group of overlapping tables, oldest first.
//! - With all levels within target, a table moves down to reclaim space if it is mostly tombstones
//!   or expired values, deletes a range, or hides much older data. Deletes in L0 qualify only if
//!   they hide much, or a whole table. Bottom tables are rewritten to drop expired values.
//! - On a nearly full volume, a large merge waits until smaller ones have made it fit.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kelp_seams::WallMillis;

use super::CompactionOptions;
use super::shape::{BOTTOM, SCORE_DUE, Score, Shape, TableInfo, Targets, bytes, run_count, score};
use crate::tables::hidden::Hidden;
use crate::tables::table::TableMeta;
use crate::tables::version::LEVELS;

/// No trivial move if the table would overlap more than this many table sizes in the next level,
/// since its next merge would take too long.
const MOVE_OVERLAP_TABLES_MAX: u64 = 25;

/// The floor for the lower level's score when it is used as a divisor: 1% of its target.
const SCORE_BELOW_MIN: Score = 10;

/// Which tables to merge, and where the result goes.
///
/// Invariants:
/// - The output level is below the upper level, or the same for a rewrite of the oldest data.
/// - Every output-level table that overlaps the upper inputs is an input.
/// - Every L0 table that overlaps a newer L0 input is an input.
#[derive(Debug)]
pub(crate) struct Compaction<T> {
    /// The level that the data leaves.
    pub(crate) upper_level: usize,
    /// The inputs there: from L0 newest first, else by key. At least one.
    pub(crate) upper: Vec<Arc<T>>,
    /// Whole levels between the two that are inputs too. Size-tiered compaction only.
    pub(crate) between: Vec<(usize, Vec<Arc<T>>)>,
    /// The level that the data joins.
    pub(crate) output_level: usize,
    /// The inputs there, by key.
    pub(crate) lower: Vec<Arc<T>>,
    /// The tables below the output level that share keys with the inputs, by key.
    pub(crate) grandparents: Vec<Arc<T>>,
    /// The one input only changes its level.
    pub(crate) trivial_move: bool,
}

impl<T: TableInfo> Compaction<T> {
    /// All inputs with their levels.
    pub(crate) fn inputs(&self) -> impl Iterator<Item = (usize, &Arc<T>)> {
        let upper = self.upper.iter().map(|table| (self.upper_level, table));
        let between = self.between.iter();
        let between =
            between.flat_map(|(level, tables)| tables.iter().map(move |table| (*level, table)));
        upper
            .chain(between)
            .chain(self.lower.iter().map(|table| (self.output_level, table)))
    }

    /// The length of the inputs.
    pub(crate) fn input_bytes(&self) -> u64 {
        self.inputs().map(|(_, table)| table.meta().bytes).sum()
    }
}

/// The last compacted key of each level, for round-robin among equally good tables.
#[derive(Clone, Debug, Default)]
pub(crate) struct RoundRobin {
    after: [Option<Bytes>; LEVELS],
}

impl RoundRobin {
    /// Records a finished compaction.
    pub(crate) fn done<T: TableInfo>(&mut self, compaction: &Compaction<T>) {
        if let Some(last) = compaction.upper.last() {
            self.after[compaction.upper_level] = Some(last.meta().largest.clone());
        }
    }

    fn has_passed(&self, level: usize, table: &TableMeta) -> bool {
        let after = self.after[level].as_ref();
        after.is_some_and(|after| table.smallest <= *after)
    }
}

/// The most urgent compaction and its score, if any. Values expired by `now` count as garbage.
pub(crate) fn pick<T: TableInfo>(
    levels: &Shape<'_, T>,
    options: &CompactionOptions,
    rotation: &RoundRobin,
    now: WallMillis,
) -> Option<(Score, Compaction<T>)> {
    let targets = levels.targets(options);
    let due = due(levels, options, &targets).into_iter();
    let due = due.filter_map(|(score, level)| {
        let upper = if level == 0 {
            group(levels.level(0), options)
        } else {
            cheapest(levels, level, rotation, |_| true)
        };
        let output = if level == 0 { targets.base } else { level + 1 };
        let some = !upper.is_empty();
        some.then(|| (score, complete(levels, options, level, upper, output)))
    });
    let pushed_down = || {
        (1..BOTTOM).find_map(|level| {
            let must_push_down = |table: &T| must_push_down(levels, level, table, now);
            push_down(levels, options, level, rotation, must_push_down)
        })
    };
    let from_l0 = || {
        if !has_waste_in_l0(levels, now) {
            return None;
        }
        let upper = group(levels.level(0), options);
        Some(complete(levels, options, 0, upper, targets.base))
    };
    let expired = |table: &&Arc<T>| table.half_expired().is_some_and(|time| time <= now);
    let rewritten = || {
        let wasteful = levels.level(BOTTOM).iter().find(expired)?;
        Some(rewrite(BOTTOM, vec![Arc::clone(wasteful)]))
    };
    let others: [&dyn Fn() -> Option<Compaction<T>>; 3] = [&pushed_down, &from_l0, &rewritten];
    let others = others.into_iter().filter_map(|pick| Some((0, pick()?)));
    let candidates: Box<dyn Iterator<Item = _>> = if options.frees_first {
        Box::new(others.chain(due))
    } else {
        Box::new(due.chain(others))
    };
    let mut too_large = None;
    for picked in candidates {
        if has_space(&picked.1, options) {
            return Some(picked);
        }
        too_large.get_or_insert(picked);
    }
    // Nothing fits. Compact deeper levels first: a smaller output level needs less merge space.
    let (score, too_large) = too_large?;
    let deeper = (1..BOTTOM).rev().find_map(|level| {
        let pushed_down = push_down(levels, options, level, rotation, |_| true)?;
        has_space(&pushed_down, options).then_some(pushed_down)
    });
    Some((score, deeper.unwrap_or(too_large)))
}

/// Whether the volume has space for what `compaction` may write.
fn has_space<T: TableInfo>(compaction: &Compaction<T>, options: &CompactionOptions) -> bool {
    compaction.trivial_move || compaction.input_bytes() <= options.merge_bytes_max
}

/// Moves one of the `wanted` tables of `level` down, if there is one.
fn push_down<T: TableInfo>(
    levels: &Shape<'_, T>,
    options: &CompactionOptions,
    level: usize,
    rotation: &RoundRobin,
    wanted: impl Fn(&T) -> bool,
) -> Option<Compaction<T>> {
    let upper = cheapest(levels, level, rotation, wanted);
    let some = !upper.is_empty();
    some.then(|| complete(levels, options, level, upper, level + 1))
}

/// Whether a table should move down to reclaim space, even if its level is within target.
pub(super) fn must_push_down<T: TableInfo>(
    levels: &Shape<'_, T>,
    level: usize,
    table: &T,
    now: WallMillis,
) -> bool {
    let hidden = || levels.hidden_by(level, table);
    table.is_wasteful(now) || hidden().is_worth_merging(table.meta().bytes)
}

/// Whether an L0 table is half expired, or L0 tables hide much data, singly or together.
pub(super) fn has_waste_in_l0<T: TableInfo>(levels: &Shape<'_, T>, now: WallMillis) -> bool {
    let mut all = Hidden::default();
    for table in levels.level(0) {
        let hidden = levels.hidden_by(0, table);
        if table.half_expired().is_some_and(|time| time <= now)
            || hidden.is_worth_merging(table.meta().bytes)
            || deletes_a_table(levels, &**table)
        {
            return true;
        }
        all.bytes = all.bytes.saturating_add(hidden.bytes);
        all.table_bytes = all.table_bytes.max(hidden.table_bytes);
    }
    all.is_worth_merging(levels.bytes(0))
}

/// The next L0 compaction, if one is due and fits on the disk.
pub(super) fn pick_from_l0<T: TableInfo>(
    levels: &Shape<'_, T>,
    options: &CompactionOptions,
) -> Option<Compaction<T>> {
    if levels.score_of_l0(options) < SCORE_DUE {
        return None;
    }
    let upper = group(levels.level(0), options);
    let base = levels.targets(options).base;
    let some = !upper.is_empty();
    let picked = some.then(|| complete(levels, options, 0, upper, base));
    picked.filter(|picked| has_space(picked, options))
}

/// A compaction that rewrites the oldest data within its level.
pub(super) fn rewrite<T>(level: usize, tables: Vec<Arc<T>>) -> Compaction<T> {
    Compaction {
        upper_level: level,
        upper: tables,
        between: Vec::new(),
        output_level: level,
        lower: Vec::new(),
        grandparents: Vec::new(),
        trivial_move: false,
    }
}

/// The levels that need compaction, most urgent first. Each score is divided by that of the level
/// below, so an overfull lower level goes first.
fn due<T: TableInfo>(
    levels: &Shape<'_, T>,
    options: &CompactionOptions,
    targets: &Targets,
) -> Vec<(Score, usize)> {
    let of_level = |level| score(levels.bytes(level), targets.bytes(level));
    let weigh = |level, own: Score, below| {
        let below = of_level(below).max(SCORE_BELOW_MIN);
        (own >= SCORE_DUE).then(|| (score(own, below), level))
    };
    let l0 = weigh(0, levels.score_of_l0(options), targets.base);
    let others =
        (targets.base..BOTTOM).filter_map(|level| weigh(level, of_level(level), level + 1));
    let mut due: Vec<_> = l0.into_iter().chain(others).collect();
    due.sort_by_key(|&(score, level)| (Reverse(score), level));
    due
}

/// Whether the range tombstones of `newer` cover a whole table in a deeper level.
fn deletes_a_table<T: TableInfo>(levels: &Shape<'_, T>, newer: &T) -> bool {
    let meta = newer.meta();
    newer.deletes_ranges()
        && (1..LEVELS).any(|level| {
            let older = levels.overlapping(level, &meta.smallest, &meta.largest);
            older.iter().any(|older| newer.deletes_all_of(older.meta()))
        })
}

/// The L0 inputs, newest first: the oldest tables of the deepest overlapping group, up to the size
/// limit. The remaining tables are newer or disjoint, so nothing moves below older data.
fn group<T: TableInfo>(newest_first: &[Arc<T>], options: &CompactionOptions) -> Vec<Arc<T>> {
    let mut by_key: Vec<usize> = (0..newest_first.len()).collect();
    by_key.sort_by(|&left, &right| {
        let key = |index: usize| &newest_first[index].meta().smallest;
        key(left).cmp(key(right))
    });
    let mut piles: Vec<Vec<usize>> = Vec::new();
    let mut end: Option<&Bytes> = None;
    for index in by_key {
        let meta = newest_first[index].meta();
        match piles.last_mut() {
            Some(pile) if end.is_some_and(|end| meta.smallest <= *end) => pile.push(index),
            _ => piles.push(vec![index]),
        }
        end = end.max(Some(&meta.largest));
    }
    let piles = piles.into_iter().map(|mut pile| {
        pile.sort_unstable();
        let tables = pile.iter().map(|&index| Arc::clone(&newest_first[index]));
        tables.collect::<Vec<_>>()
    });
    let oldest = |pile: &Vec<Arc<T>>| Reverse(pile.last().map(|table| table.meta().epoch));
    let deepest = piles.max_by_key(|pile| (run_count(pile), oldest(pile)));
    oldest_within(&deepest.unwrap_or_default(), options).to_vec()
}

/// The oldest of some L0 tables up to the size limit, and at least one.
pub(super) fn oldest_within<'a, T: TableInfo>(
    newest_first: &'a [Arc<T>],
    options: &CompactionOptions,
) -> &'a [Arc<T>] {
    let mut taken = 0_u64;
    let fits = |table: &&Arc<T>| {
        let first = taken == 0;
        taken = taken.saturating_add(table.meta().bytes);
        first || taken <= options.upper_bytes_max
    };
    let count = newest_first.iter().rev().take_while(fits).count();
    &newest_first[newest_first.len() - count..]
}

/// The `wanted` table of `level`, if any, with the least overlap below per byte. Ties rotate.
fn cheapest<T: TableInfo>(
    levels: &Shape<'_, T>,
    level: usize,
    rotation: &RoundRobin,
    wanted: impl Fn(&T) -> bool,
) -> Vec<Arc<T>> {
    let tables = levels.level(level).iter();
    let best = tables
        .filter(|table| wanted(table.as_ref()))
        .min_by_key(|table| {
            let meta = table.meta();
            let met = levels.overlapping(level + 1, &meta.smallest, &meta.largest);
            (
                score(bytes(met), meta.bytes),
                rotation.has_passed(level, meta),
            )
        });
    best.cloned().into_iter().collect()
}

/// Builds the full compaction for the given upper inputs.
pub(super) fn complete<T: TableInfo>(
    levels: &Shape<'_, T>,
    options: &CompactionOptions,
    upper_level: usize,
    upper: Vec<Arc<T>>,
    output_level: usize,
) -> Compaction<T> {
    let (smallest, largest) = key_range(&upper);
    let lower = with_small_neighbours(levels, options, output_level, &upper);
    let (mut first, mut last) = (smallest, largest);
    for table in lower {
        first = first.min(&table.meta().smallest);
        last = last.max(&table.meta().largest);
    }
    let deeper = |level| levels.overlapping(level, first, last);
    let grandparents = if output_level < BOTTOM {
        deeper(output_level + 1)
    } else {
        &[]
    };
    let bottommost = (output_level + 1..LEVELS).all(|level| deeper(level).is_empty());
    let deletes = |table: &Arc<T>| table.meta().tombstones > 0 || table.deletes_ranges();
    let tombstones = upper.iter().any(deletes);
    let move_max = options.table_bytes.saturating_mul(MOVE_OVERLAP_TABLES_MAX);
    let move_max = move_max.min(options.merge_bytes_max / 2);
    let trivial_move = upper.len() == 1
        && lower.is_empty()
        && bytes(grandparents) <= move_max
        // A rewrite drops tombstones that hide nothing any more; a move would keep them for good.
        && !(bottommost && tombstones);
    Compaction {
        upper_level,
        between: Vec::new(),
        output_level,
        lower: lower.to_vec(),
        grandparents: grandparents.to_vec(),
        trivial_move,
        upper,
    }
}

/// The output-level tables that overlap `upper`, plus neighbours no larger than the inputs so far,
/// while the total fits one table. Small disjoint tables thus coalesce with few rewrites per byte.
fn with_small_neighbours<'a, T: TableInfo>(
    levels: &Shape<'a, T>,
    options: &CompactionOptions,
    output_level: usize,
    upper: &[Arc<T>],
) -> &'a [Arc<T>] {
    let (smallest, largest) = key_range(upper);
    let tables = levels.level(output_level);
    let Range { mut start, mut end } = levels.overlapping_indices(output_level, smallest, largest);
    let mut taken = bytes(upper).saturating_add(bytes(&tables[start..end]));
    loop {
        let fits = |table: &&Arc<T>| {
            let bytes = table.meta().bytes;
            bytes <= taken && taken.saturating_add(bytes) <= options.table_bytes
        };
        let before = start.checked_sub(1).map(|index| &tables[index]);
        if let Some(table) = before.filter(fits) {
            start -= 1;
            taken += table.meta().bytes;
        } else if let Some(table) = tables.get(end).filter(fits) {
            end += 1;
            taken += table.meta().bytes;
        } else {
            return &tables[start..end];
        }
    }
}

/// The smallest and largest key of `tables`, which must not be empty.
fn key_range<T: TableInfo>(tables: &[Arc<T>]) -> (&Bytes, &Bytes) {
    let metas = || tables.iter().map(|table| table.meta());
    let smallest = metas().map(|meta| &meta.smallest).min();
    let largest = metas().map(|meta| &meta.largest).max();
    smallest
        .zip(largest)
        .expect("a compaction has an upper input")
}
