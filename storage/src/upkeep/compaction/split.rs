//! One compaction as merges of disjoint key ranges, which are committed together.
//!
//! All merges have the same inputs and the same older tables, and the drop rule decides each key
//! alone. Their outputs therefore hold what one merge would write (docs/formats/compaction.md).

use std::collections::BTreeMap;
use std::sync::Arc;

use kelp_seams::WallMillis;

use super::CompactionOptions;
use super::pick::Compaction;
use super::run::{Failure, Run, check_count};
use super::span::Span;
use crate::base::codec::index;
use crate::base::sync::atomic::{AtomicU64, Ordering};
use crate::tables::catalog::Catalog;
use crate::tables::table::{Table, TableMeta};
use crate::tables::version::Version;
use crate::upkeep::parts::{Helpers, Outcome, Part, Parts, Progress};

/// How much input one step merges: some milliseconds of work.
const STEP_BYTES: usize = 1 << 20;

/// A merge has at least this fraction of a table as input, because each ends a table early.
const PART_TABLE_DIVISOR: u64 = 2;

/// The merges of a running compaction. Dropping it discards their outputs.
pub(super) struct SplitRun {
    parts: Parts<RunPart>,
    totals: Arc<Totals>,
    entries_expected: u64,
}

/// The merge of one key range.
pub(super) struct RunPart {
    run: Run,
    totals: Arc<Totals>,
}

/// The progress of all merges together.
#[derive(Default)]
struct Totals {
    bytes_read: AtomicU64,
    bytes_written: AtomicU64,
    entries_read: AtomicU64,
}

/// How many merges `input_bytes` are divided into. A nearly full volume gets one, which stops within
/// one step when space runs out.
pub(super) fn part_count(
    input_bytes: u64,
    options: &CompactionOptions,
    thread_count: usize,
) -> usize {
    if options.frees_first {
        return 1;
    }
    let part_bytes_min = (options.table_bytes / PART_TABLE_DIVISOR).max(1);
    index(input_bytes / part_bytes_min).clamp(1, thread_count)
}

impl SplitRun {
    /// Positions at most `part_count` merges at their first inputs.
    pub(super) fn start(
        catalog: &Arc<Catalog>,
        version: &Version,
        compaction: &Compaction<Table>,
        table_bytes: u64,
        time: WallMillis,
        part_count: usize,
    ) -> Result<Self, Failure> {
        let inputs: Vec<_> = compaction.inputs().map(|(_, table)| &**table).collect();
        let totals = Arc::<Totals>::default();
        let (mut parts, mut entries_expected) = (Vec::new(), 0);
        for span in Span::divide(&inputs, part_count) {
            let run = Run::start(catalog, version, compaction, table_bytes, time, &span)?;
            entries_expected = run.entries_of_all_spans();
            let totals = Arc::clone(&totals);
            parts.push(RunPart { run, totals });
        }
        Ok(Self {
            parts: Parts::new(parts),
            totals,
            entries_expected,
        })
    }

    /// Has `helpers` take part.
    pub(super) fn share_with(&self, helpers: &Helpers) {
        helpers.work_on(&self.parts);
    }

    /// Merges a little. At the end, checks that every input entry was read exactly once.
    pub(super) fn step(&self) -> Result<Outcome<RunPart>, Failure> {
        let outcome = self.parts.step()?;
        if let Outcome::Done(parts) = &outcome {
            let mut counts = BTreeMap::new();
            for (table, count) in parts.iter().flat_map(|part| part.run.shared_tables()) {
                counts.entry(table.meta().number).or_insert((table, 0)).1 += count;
            }
            for (table, count) in counts.into_values() {
                check_count(table, count)?;
            }
            assert_eq!(
                self.totals.entries_read.load(Ordering::Relaxed),
                self.entries_expected,
                "each table was found to give as many versions as it should"
            );
        }
        Ok(outcome)
    }

    /// Keys and values that were merged so far.
    pub(super) fn bytes_read(&self) -> u64 {
        self.totals.bytes_read.load(Ordering::Relaxed)
    }

    /// The length of the outputs so far.
    pub(super) fn bytes_written(&self) -> u64 {
        self.totals.bytes_written.load(Ordering::Relaxed)
    }

    /// The part of `input_bytes` that is still to be merged.
    pub(super) fn remaining_bytes(&self, input_bytes: u64) -> u64 {
        let read = self.totals.entries_read.load(Ordering::Relaxed);
        let left = u128::from(self.entries_expected.saturating_sub(read));
        let bytes = left * u128::from(input_bytes) / u128::from(self.entries_expected.max(1));
        u64::try_from(bytes).unwrap_or(input_bytes)
    }
}

impl RunPart {
    /// The tables to commit.
    pub(super) fn tables(&self) -> impl Iterator<Item = TableMeta> {
        self.run.tables().iter().map(TableMeta::new)
    }

    /// Keeps the files, once they are committed.
    pub(super) fn keep(self) {
        self.run.keep();
    }
}

impl Part for RunPart {
    type Error = Failure;

    fn step(&mut self) -> Result<Progress, Failure> {
        let counts = |run: &Run| [run.bytes_read(), run.bytes_written(), run.entries_read()];
        let before = counts(&self.run);
        let progress = self.run.step(STEP_BYTES);
        let all = &*self.totals;
        let totals = [&all.bytes_read, &all.bytes_written, &all.entries_read];
        for ((total, now), before) in totals.into_iter().zip(counts(&self.run)).zip(before) {
            // The outputs shrink when their open block is compressed.
            total.fetch_add(now.wrapping_sub(before), Ordering::Relaxed);
        }
        progress
    }
}
