//! Compaction debt: the bytes still to be merged.

use kelp_seams::WallMillis;

use super::CompactionOptions;
use super::pick::{has_waste_in_l0, must_push_down};
use super::shape::{BOTTOM, SCORE_DUE, Shape, TableInfo, bytes, shape};
use super::tiered::pick_tiered;
use crate::tables::catalog::CompactionStyle;
use crate::tables::version::Version;

/// The bytes to merge until `version` needs no more compaction.
pub(super) fn debt(version: &Version, options: &CompactionOptions, now: WallMillis) -> u64 {
    match version.options().compaction {
        CompactionStyle::Leveled => {
            let shape = shape(version);
            let for_deletes = debt_of_deletes(&shape, options, now);
            shape.debt(options).saturating_add(for_deletes)
        }
        CompactionStyle::SizeTiered => pick_tiered(&shape(version), options, now)
            .map_or(0, |(_, compaction)| compaction.input_bytes()),
    }
}

/// The bytes to merge only to reclaim deleted data, regardless of level targets.
pub(super) fn debt_of_deletes<T: TableInfo>(
    levels: &Shape<'_, T>,
    options: &CompactionOptions,
    now: WallMillis,
) -> u64 {
    let of_level = |level| {
        let pushed_down = levels.level(level).iter();
        let pushed_down =
            pushed_down.filter(move |table| must_push_down(levels, level, &***table, now));
        pushed_down.map(move |table| {
            let meta = table.meta();
            let met = levels.overlapping(level + 1, &meta.smallest, &meta.largest);
            meta.bytes.saturating_add(bytes(met))
        })
    };
    let pushed_down = (1..BOTTOM).flat_map(of_level);
    let is_within = levels.score_of_l0(options) < SCORE_DUE;
    let from_l0 = if is_within && has_waste_in_l0(levels, now) {
        let base = levels.targets(options).base;
        levels.bytes(0).saturating_add(levels.bytes(base))
    } else {
        0
    };
    pushed_down.fold(from_l0, u64::saturating_add)
}
