//! What happens to the active memtable when it is full.
//!
//! Usually it is frozen and flushed. But if the same keys are written again and again, a flush
//! writes values that are about to be replaced, and reads have to fetch them back. So in an unlogged
//! keyspace, a memtable that is mostly old versions is rebuilt from its newest ones. One that has
//! many old versions may first grow into the memory that is reserved for frozen ones.
//!
//! Neither changes what is durable, or when a flush is due by time or by request; see docs/adr/0046.

use std::sync::Arc;

use super::{Keyspace, Limits};
use crate::base::sync::MutexGuard;
use crate::base::sync::atomic::Ordering;
use crate::entries::batch::Operations;
use crate::entries::memtable::{Contents, LARGE_ROW_BYTES, MEMTABLE_BYTES_MAX, Memtable};

/// The writer does the rebuild, so these two bound its pause: to inserting so many entries, and at
/// worst copying so many bytes.
const LIVE_COUNT_MAX: usize = 32_768;
const LIVE_BYTES_MAX: usize = 32 << 20;

/// A memtable is flushed once rebuilds have dropped this many times `memtable_bytes`. That bounds
/// what a restart replays, and lets writes stall if flushes have stopped.
const DROPPED_MEMTABLES_MAX: usize = 32;

/// A memtable grows only if one part in so many is old. With less, twice the memory would rarely be
/// mostly old either.
const GROWTH_OLD_PARTS: usize = 4;

/// An unlogged memtable is flushed once it holds so many bytes of overwritten large values, however
/// large it may get. They hold memory and lengthen the replay, and the flush writes none of them.
const OLD_LARGE_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Choice {
    Freeze,
    Rebuild,
    /// Gets this [weight](Memtable::weight).
    Grow(usize),
}

/// An active memtable of an unlogged keyspace that has no space for more.
#[derive(Clone, Copy, Debug)]
struct Full {
    contents: Contents,
    weight: usize,
    /// The weight of all frozen memtables.
    frozen_weight: usize,
    /// What is to be added.
    added_bytes: usize,
}

impl Full {
    fn choose(&self, limits: &Limits) -> Choice {
        let Contents {
            live_count,
            live_bytes,
            old_bytes,
            dropped_bytes,
        } = self.contents;
        if old_bytes == 0
            || live_bytes + old_bytes + self.added_bytes > MEMTABLE_BYTES_MAX
            || live_count > LIVE_COUNT_MAX
            || live_bytes > LIVE_BYTES_MAX
            || dropped_bytes >= limits.memtable_bytes.saturating_mul(DROPPED_MEMTABLES_MAX)
        {
            return Choice::Freeze;
        }
        let weight_for = |bytes: usize| (bytes + self.added_bytes).div_ceil(limits.memtable_bytes);
        if old_bytes >= live_bytes && weight_for(live_bytes) <= self.weight {
            return Choice::Rebuild;
        }
        // Half of the memory stays for the writes during its flush, which must not start a stall.
        let weight = weight_for(live_bytes + old_bytes);
        let has_memory = weight <= limits.memtables_max / 2
            && weight + self.frozen_weight < limits.memtables_max;
        if has_memory && old_bytes >= (live_bytes + old_bytes) / GROWTH_OLD_PARTS {
            return Choice::Grow(weight);
        }
        Choice::Freeze
    }
}

impl Keyspace {
    /// The size at which `active` is full.
    pub(super) fn bytes_max_of(&self, active: &Memtable) -> usize {
        let bytes = self.shared.limits.memtable_bytes;
        bytes
            .saturating_mul(active.weight())
            .min(MEMTABLE_BYTES_MAX)
    }

    /// Whether `active` is to be flushed for its overwritten large values.
    pub(super) fn has_many_old_large_values(&self, active: &Memtable) -> bool {
        active.old_large_bytes() >= OLD_LARGE_BYTES_MAX && !self.is_logged()
    }

    /// Makes space for `batch`, which does not fit into the active memtable.
    ///
    /// A memtable that overflows with a large row is flushed. Rebuilds are for small writes to larger
    /// rows. A large value is as large in the embedder's log, so keeping such values from a flush
    /// mostly adds to what a restart replays.
    pub(super) fn make_space_for(&self, writer: &MutexGuard<'_, ()>, batch: &impl Operations) {
        let mut operations = batch.lend();
        if operations.any(|operation| operation.content_bytes() >= LARGE_ROW_BYTES) {
            return self.freeze(writer);
        }
        self.relieve_active(writer, Memtable::bytes_of(batch));
    }

    /// Freezes, rebuilds or enlarges the active memtable, which has no space for `added_bytes`.
    pub(super) fn relieve_active(&self, writer: &MutexGuard<'_, ()>, added_bytes: usize) {
        let shared = &self.shared;
        if self.is_logged() || shared.flush_wanted.load(Ordering::Acquire) {
            return self.freeze(writer);
        }
        let sources = self.sources();
        let active = sources.active();
        let full = Full {
            contents: active.contents(),
            weight: active.weight(),
            frozen_weight: sources.frozen_weight(),
            added_bytes,
        };
        match full.choose(&shared.limits) {
            Choice::Freeze => self.freeze(writer),
            Choice::Rebuild => {
                // No write stall limits the replaced memtables that a busy flush job has not freed.
                while shared.control.reclaimer().free_one() {}
                let rebuilt = Arc::new(active.rebuilt());
                self.replace_sources(|sources| sources.with_active(rebuilt));
                shared.control.counters().count_rebuild();
            }
            Choice::Grow(weight) => {
                active.set_weight(weight);
                self.memtables_changed();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    const LIMITS: Limits = Limits {
        memtable_bytes: 16 * MIB,
        memtables_max: 6,
        level_0_stop_tables: 20,
    };

    /// A memtable with so many MiB of live and old versions of 1 KiB.
    fn full(live: usize, old: usize) -> Full {
        Full {
            contents: Contents {
                live_count: live << 10,
                live_bytes: live * MIB,
                old_bytes: old * MIB,
                dropped_bytes: 0,
            },
            weight: (live + old).div_ceil(16),
            frozen_weight: 0,
            added_bytes: 1,
        }
    }

    #[test]
    fn the_share_of_old_versions_decides() {
        for (live, old, expected) in [
            (16, 0, Choice::Freeze),
            (13, 3, Choice::Freeze),
            (12, 4, Choice::Grow(2)),
            (8, 8, Choice::Rebuild),
            (18, 14, Choice::Grow(3)),
            (23, 25, Choice::Rebuild),
            (25, 23, Choice::Freeze),
        ] {
            assert_eq!(full(live, old).choose(&LIMITS), expected, "{live}, {old}");
        }
    }

    #[test]
    fn a_memtable_is_frozen_beyond_any_limit() {
        let changes: [fn(&mut Full); 5] = [
            |full| full.contents.live_count = LIVE_COUNT_MAX + 1,
            |full| *full = self::full(33, 95),
            |full| full.contents.dropped_bytes = 512 * MIB,
            |full| full.added_bytes = 40 * MIB,
            |full| (full.added_bytes, full.frozen_weight) = (15 * MIB, 4),
        ];
        for (number, change) in changes.into_iter().enumerate() {
            let mut full = full(2, 14);
            change(&mut full);
            assert_eq!(full.choose(&LIMITS), Choice::Freeze, "change {number}");
        }
    }
}
