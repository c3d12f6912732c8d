//! Compaction: merges tables to bound read amplification and reclaim disk space.
//!
//! A flush adds a table to L0. When a level exceeds its target, some of its tables are merged with
//! the overlapping ones of a lower level. The bottom level holds nearly all data. A keyspace may
//! use size-tiered runs instead. [`shape`] computes targets and scores, [`pick`] and [`tiered`]
//! choose inputs, [`merge`] orders them, and [`retention`] decides what is kept; only [`output`]
//! and [`run`] do I/O. The job runs one compaction at a time in small steps. With enough cores,
//! [`split`] divides it into key ranges that are merged side by side. Only stalled writers wait
//! for the job.
//!
//! ```text
//! pick --> one table, nothing below --> commit: it changes its level
//!   ^ \--> merge ... merge --> sync, look at the outputs again --> commit
//!   |        |  no space, failed write: remove outputs, later     |  declined: remove outputs
//!   '--------+----------------------------------------------------+
//! ```

mod candidates;
mod counters;
mod debt;
mod full;
mod job;
mod merge;
mod output;
mod pick;
mod retention;
mod retry;
mod run;
mod shape;
mod span;
mod split;
mod tiered;

#[cfg(test)]
mod tests;

use crate::disk::disk_space::DiskSpace;

pub(crate) use counters::CompactionCounters;
pub(crate) use job::Compactor;

/// The size ratio between levels. A higher one means fewer levels but more rewriting per level.
const FANOUT: u64 = 10;

/// When and how compaction works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompactionOptions {
    /// The target size of a table.
    pub(crate) table_bytes: u64,
    /// The limit on upper inputs, unless they are one table. It bounds how long L0 has to wait.
    pub(crate) upper_bytes_max: u64,
    /// How much a compaction may write before its inputs are removed.
    pub(crate) merge_bytes_max: u64,
    /// Whether reclaiming deleted data takes priority over level targets.
    pub(crate) frees_first: bool,
    /// The size limit of the base level, into which L0 is compacted.
    pub(crate) level_base_bytes: u64,
    /// How many tables of L0 a read may have to look at before L0 is compacted.
    pub(crate) l0_trigger: usize,
    /// The L0 table count that stalls writes.
    pub(crate) l0_stop: usize,
    /// The limit on the input rate, if any.
    pub(crate) bytes_per_second: Option<u64>,
}

/// The limit on a compaction's upper inputs, in multiples of the table size.
pub(crate) const UPPER_TABLES_MAX: u64 = 25;

impl CompactionOptions {
    /// Fits the limits to the disk space, of which a merge has used `written` bytes. Upper inputs
    /// get half, as they overlap about as much below.
    fn within(mut self, space: &DiskSpace, written: u64) -> Self {
        let bytes = space.merge_bytes_max(written);
        self.merge_bytes_max = bytes;
        self.frees_first = space.is_scarce();
        self.upper_bytes_max = self.upper_bytes_max.min(bytes / 2);
        self
    }

    /// The L0 count that triggers a compaction even without overlap. It never exceeds the stall
    /// limit, since nothing else would end the stall.
    fn l0_tables_due(&self) -> usize {
        let half = (self.l0_stop / 2).max(self.l0_trigger);
        half.min(self.l0_stop).max(1)
    }
}
