//! One key range of a compaction, from its first input byte to tables that are ready to be committed.

use std::sync::Arc;
use std::vec;

use bytes::Bytes;
use kelp_seams::WallMillis;

use super::merge::{Merge, Source};
use super::output::{Cutter, Outputs};
use super::pick::Compaction;
use super::retention::{Decision, OlderTables, OutOfOrder, Retention};
use super::shape::shape;
use super::span::Span;
use crate::base::codec::long;
use crate::entries::expiring::has_expired;
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::range_tombstone::RangeSet;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::catalog::Catalog;
use crate::tables::sstable::{EntryCursor, SstableError, SstableSummary};
use crate::tables::table::Table;
use crate::tables::version::Version;
use crate::upkeep::parts::Progress;

/// Why a compaction failed.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    /// An input cannot be read.
    Input(SstableError),
    /// An output cannot be written.
    Output(SstableError),
}

/// A running merge. It keeps its inputs open even if their version is replaced. Dropping it discards
/// its outputs.
///
/// Invariant: every input entry of its span is counted exactly once, as written or as dropped.
pub(super) struct Run {
    merge: Merge<TableRun>,
    retention: Retention<Table>,
    outputs: Outputs,
    /// Values that have expired by this time are dropped.
    time: WallMillis,
    bytes_read: u64,
    entries_of_all_spans: u64,
    entries_read: u64,
    entries_written: u64,
    entries_dropped: u64,
}

impl Run {
    /// Positions the merge at the first inputs within `span`.
    pub(super) fn start(
        catalog: &Arc<Catalog>,
        version: &Version,
        compaction: &Compaction<Table>,
        table_bytes: u64,
        time: WallMillis,
        span: &Span,
    ) -> Result<Self, Failure> {
        let mut runs: Vec<Vec<_>> = if compaction.upper_level == 0 {
            let tables = compaction.upper.iter();
            tables.map(|table| vec![Arc::clone(table)]).collect()
        } else {
            vec![compaction.upper.clone()]
        };
        runs.extend(compaction.between.iter().map(|(_, run)| run.clone()));
        runs.push(compaction.lower.clone());
        let (mut sources, mut deleted) = (Vec::new(), RangeSet::default());
        let mut entries_of_all_spans = 0;
        for mut run in runs {
            // Skip tables that a newer range tombstone covers completely.
            run.retain(|table| !deleted.covers_all(&table.meta().smallest, &table.meta().largest));
            entries_of_all_spans += run.iter().map(|table| table.meta().entries).sum::<u64>();
            let own = run.iter().map(|table| table.deleted());
            let next = own.fold(deleted.clone(), |all, own| all.union(own));
            run.retain(|table| span.overlaps(table.meta()));
            sources.push(TableRun::start(run, deleted, span.clone())?);
            deleted = next;
        }
        let cutter = Cutter::new(table_bytes, &compaction.grandparents);
        let older = OlderTables::new(&shape(version), compaction);
        let sstable = catalog.table_options(version, compaction.output_level);
        let catalog = Arc::clone(catalog);
        let deleted = span.clip(deleted).within(older.spans());
        Ok(Self {
            merge: Merge::new(sources),
            retention: Retention::new(older),
            outputs: Outputs::new(catalog, sstable, cutter, deleted),
            time,
            entries_of_all_spans,
            bytes_read: 0,
            entries_read: 0,
            entries_written: 0,
            entries_dropped: 0,
        })
    }

    /// Merges about `bytes_max` of input.
    pub(super) fn step(&mut self, bytes_max: usize) -> Result<Progress, Failure> {
        let mut bytes = 0_usize;
        while bytes < bytes_max {
            let Some(source) = self.merge.head() else {
                self.finish()?;
                return Ok(Progress::Done);
            };
            let Some(((user_key, trailer), value)) = source.entry().zip(source.value()) else {
                unreachable!("the head of a merge stands at a version");
            };
            let entry_bytes = user_key.len() + value.len();
            bytes += entry_bytes;
            self.bytes_read += long(entry_bytes);
            self.entries_read += 1;
            // An expired value becomes a tombstone, so that older versions do not reappear.
            let expired = trailer.kind() == Kind::PutUntil && has_expired(&value, self.time);
            let (trailer, value) = if expired {
                let sequence = trailer.sequence().max(SequenceNumber::new(1));
                (Trailer::new(sequence, Kind::Delete), Bytes::new())
            } else {
                (trailer, value)
            };
            let decision = self.retention.decision(user_key, trailer);
            match decision {
                Ok(_) if source.is_deleted(user_key) => self.entries_dropped += 1,
                Ok(Decision::Keep(trailer)) => {
                    let added = self.outputs.add(user_key, trailer, &value);
                    added.map_err(Failure::Output)?;
                    self.entries_written += 1;
                }
                Ok(Decision::Drop) => self.entries_dropped += 1,
                Err(OutOfOrder) => {
                    return Err(source.corrupt("the versions are not in order".to_owned()));
                }
            }
            self.merge.advance()?;
        }
        Ok(Progress::More)
    }

    /// Keys and values that were merged so far.
    pub(super) fn bytes_read(&self) -> u64 {
        self.bytes_read
    }

    /// The length of the outputs so far.
    pub(super) fn bytes_written(&self) -> u64 {
        self.outputs.bytes()
    }

    pub(super) fn entries_read(&self) -> u64 {
        self.entries_read
    }

    /// The entries that the merges of all spans must read together.
    pub(super) fn entries_of_all_spans(&self) -> u64 {
        self.entries_of_all_spans
    }

    /// The inputs that reach into other spans, with the count of their entries in this one.
    pub(super) fn shared_tables(&self) -> impl Iterator<Item = &(Arc<Table>, u64)> {
        let sources = self.merge.sources().iter();
        sources.flat_map(|source| &source.shared)
    }

    /// The tables to commit, once the run is done.
    pub(super) fn tables(&self) -> &[SstableSummary] {
        self.outputs.finished()
    }

    /// Keeps the files, once they are committed.
    pub(super) fn keep(self) {
        self.outputs.keep();
    }

    fn finish(&mut self) -> Result<(), Failure> {
        self.outputs.finish().map_err(Failure::Output)?;
        let written = self.entries_written;
        assert_eq!(
            self.entries_read,
            written + self.entries_dropped,
            "every version is written or dropped"
        );
        Ok(())
    }
}

/// Reports corruption unless `table` has given as many versions as it should.
pub(super) fn check_count(table: &Table, count: u64) -> Result<(), Failure> {
    let expected = table.meta().entries;
    if count == expected {
        return Ok(());
    }
    let fault = format!("{count} versions were found instead of {expected}");
    Err(Failure::Input(table.reader().corruption(fault)))
}

/// Iterates over one span of a sorted run of tables.
struct TableRun {
    left: vec::IntoIter<Arc<Table>>,
    span: Span,
    /// The current table and its cursor.
    current: Option<(Arc<Table>, EntryCursor)>,
    /// The range tombstones of newer inputs.
    deleted: RangeSet,
    /// Of the current table.
    entries_read: u64,
    /// See [`Run::shared_tables`].
    shared: Vec<(Arc<Table>, u64)>,
}

impl TableRun {
    /// Starts at the first version of the sorted `tables` in `span`. `deleted` comes from newer
    /// inputs.
    fn start(tables: Vec<Arc<Table>>, deleted: RangeSet, span: Span) -> Result<Self, Failure> {
        let mut run = Self {
            left: tables.into_iter(),
            span,
            current: None,
            deleted,
            entries_read: 0,
            shared: Vec::new(),
        };
        run.enter_next()?;
        Ok(run)
    }

    /// Leaves the current table, and goes to the first version in the following ones, if any.
    fn enter_next(&mut self) -> Result<(), Failure> {
        loop {
            match (self.current.take(), std::mem::take(&mut self.entries_read)) {
                (Some((table, _)), count) if self.span.contains(table.meta()) => {
                    check_count(&table, count)?;
                }
                (Some((table, _)), count) => self.shared.push((table, count)),
                (None, _) => {}
            }
            let Some(table) = self.left.next() else {
                return Ok(());
            };
            let mut cursor = EntryCursor::reading_ahead(Arc::clone(table.reader()));
            let sought = match &self.span.after {
                Some(after) => cursor.seek(after, Trailer::AFTER_ALL),
                None => cursor.seek_first(),
            };
            sought.map_err(Failure::Input)?;
            self.current = Some((table, cursor));
            if self.count_entry() {
                return Ok(());
            }
        }
    }

    /// Counts the entry at the cursor. Returns false if there is none within the span.
    fn count_entry(&mut self) -> bool {
        let entry = self.entry();
        let is_within = entry.is_some_and(|(key, _)| !self.span.ends_before(key));
        self.entries_read += u64::from(is_within);
        is_within
    }

    /// Whether a newer input has deleted `key` with a range.
    fn is_deleted(&self, key: &[u8]) -> bool {
        self.deleted.covering(key).is_some()
    }

    /// Reports corruption in the current table.
    fn corrupt(&self, fault: String) -> Failure {
        let (table, _) = self.current.as_ref().expect("it stands in a table");
        Failure::Input(table.reader().corruption(fault))
    }
}

impl Source for TableRun {
    type Error = Failure;

    fn entry(&self) -> Option<(&[u8], Trailer)> {
        self.current.as_ref()?.1.entry()
    }

    fn value(&self) -> Option<Bytes> {
        self.current.as_ref()?.1.value()
    }

    fn advance(&mut self) -> Result<(), Failure> {
        let Some((_, cursor)) = &mut self.current else {
            return Ok(());
        };
        cursor.next().map_err(Failure::Input)?;
        if self.count_entry() {
            return Ok(());
        }
        self.enter_next()
    }
}
