//! The size-tiered compaction picker: a pure function of the table set.
//!
//! Each level below L0 is one sorted run, and older runs are larger. A full L0 is merged into a new
//! run, together with each next run that is no larger than the inputs so far. So a byte is
//! rewritten about once per doubling. Everything is merged when newer data exceeds twice the oldest
//! run, much of which may be overwritten by then, or when half of all bytes are deleted or in
//! tables of mostly tombstones or expired values.

use kelp_seams::WallMillis;

use super::CompactionOptions;
use super::pick::{Compaction, rewrite};
use super::shape::{BOTTOM, SCORE_DUE, Score, Shape, TableInfo};

/// How many times the size of the oldest run all others may have together.
const NEWER_FACTOR_MAX: u64 = 2;

/// The next compaction and how urgent it is, if there is any.
pub(super) fn pick_tiered<T: TableInfo>(
    levels: &Shape<'_, T>,
    options: &CompactionOptions,
    now: WallMillis,
) -> Option<(Score, Compaction<T>)> {
    let score = levels.score_of_l0(options);
    let runs: Vec<usize> = (1..=BOTTOM)
        .filter(|level| !levels.level(*level).is_empty())
        .collect();
    if score < SCORE_DUE || levels.level(0).is_empty() {
        return is_half_wasted(levels, now).then(|| (0, merge_all(levels, &runs)));
    }
    let newer = runs.iter().rev().skip(1).map(|level| levels.bytes(*level));
    let newer = newer.sum::<u64>() + levels.bytes(0);
    let oldest = runs.last().map_or(u64::MAX, |level| levels.bytes(*level));
    let all = newer > oldest.saturating_mul(NEWER_FACTOR_MAX);
    // The output level: that of the last merged run, or the free one above the newest run.
    let mut output = runs.first().map_or(BOTTOM, |first| first - 1);
    let mut merged = levels.bytes(0);
    for level in &runs {
        let bytes = levels.bytes(*level);
        if !all && output > 0 && bytes > merged {
            break;
        }
        merged += bytes;
        output = *level;
    }
    let between = (1..output).filter(|level| !levels.level(*level).is_empty());
    let between = between.map(|level| (level, levels.level(level).to_vec()));
    let compaction = Compaction {
        between: between.collect(),
        output_level: output,
        lower: levels.level(output).to_vec(),
        ..rewrite(0, levels.level(0).to_vec())
    };
    Some((score, compaction))
}

/// Whether a merge of everything would leave about half of the bytes.
fn is_half_wasted<T: TableInfo>(levels: &Shape<'_, T>, now: WallMillis) -> bool {
    let mut newer_ranges: Vec<&T> = Vec::new();
    let (mut wasted, mut all) = (0_u64, 0_u64);
    let tables =
        (0..=BOTTOM).flat_map(|level| levels.level(level).iter().map(move |table| (level, table)));
    for (level, table) in tables {
        let meta = table.meta();
        let is_deleted = newer_ranges.iter().any(|newer| newer.deletes_all_of(meta));
        if is_deleted || table.is_wasteful(now) {
            wasted = wasted.saturating_add(meta.bytes);
        }
        if !is_deleted && !table.deletes_ranges() {
            wasted = wasted.saturating_add(levels.hidden_by(level, table).bytes);
        }
        all = all.saturating_add(meta.bytes);
        if table.deletes_ranges() {
            newer_ranges.push(table);
        }
    }
    all > 0 && wasted.saturating_mul(2) >= all
}

/// Merges all tables, of which there must be at least one, into one run.
fn merge_all<T: TableInfo>(levels: &Shape<'_, T>, runs: &[usize]) -> Compaction<T> {
    let oldest = runs.last().copied().unwrap_or(BOTTOM);
    let mut inputs = (0..=oldest).filter(|level| !levels.level(*level).is_empty());
    let upper_level = inputs.next().unwrap_or(oldest);
    let upper = levels.level(upper_level).to_vec();
    if upper_level == oldest {
        return rewrite(oldest, upper);
    }
    let between = inputs.filter(|level| *level < oldest);
    Compaction {
        between: between
            .map(|level| (level, levels.level(level).to_vec()))
            .collect(),
        output_level: oldest,
        lower: levels.level(oldest).to_vec(),
        ..rewrite(upper_level, upper)
    }
}
