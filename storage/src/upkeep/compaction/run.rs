//! One compaction from its first input byte to tables that are ready to be committed.

use std::sync::Arc;
use std::vec;

use bytes::Bytes;
use kelp_seams::WallMillis;

use super::merge::{Merge, Source};
use super::output::{Cutter, Outputs};
use super::pick::Compaction;
use super::retention::{Decision, OlderTables, OutOfOrder, Retention};
use super::shape::shape;
use crate::base::codec::long;
use crate::disk::file_number::FileNumber;
use crate::entries::expiring::has_expired;
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::range_tombstone::RangeSet;
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::catalog::Catalog;
use crate::tables::sstable::{EntryCursor, SstableError, SstableReader, SstableSummary};
use crate::tables::table::Table;
use crate::tables::version::Version;

/// Why a compaction failed.
#[derive(Clone, Debug)]
pub(super) enum Failure {
    /// An input cannot be read.
    Input(SstableError),
    /// An output cannot be written.
    Output(SstableError),
}

/// How far a compaction has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// There is more to merge.
    More,
    /// All outputs are durable under their names.
    Done,
}

/// A running merge. It keeps its inputs open even if their version is replaced.
///
/// Invariant: every input entry is counted exactly once, as written or as dropped.
pub(super) struct Run {
    merge: Merge<TableRun>,
    retention: Retention<Table>,
    outputs: Outputs,
    /// Values that have expired by this time are dropped.
    time: WallMillis,
    bytes_read: u64,
    entries_expected: u64,
    entries_read: u64,
    entries_written: u64,
    entries_dropped: u64,
}

impl Run {
    /// Positions the merge at the start of the inputs.
    pub(super) fn start(
        catalog: &Arc<Catalog>,
        version: &Version,
        compaction: &Compaction<Table>,
        table_bytes: u64,
        time: WallMillis,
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
        let mut entries_expected = 0;
        for mut run in runs {
            // Skip tables that a newer range tombstone covers completely.
            run.retain(|table| !deleted.covers_all(&table.meta().smallest, &table.meta().largest));
            entries_expected += run.iter().map(|table| table.meta().entries).sum::<u64>();
            let own = run.iter().map(|table| table.deleted());
            let next = own.fold(deleted.clone(), |all, own| all.union(own));
            sources.push(TableRun::start(run, deleted)?);
            deleted = next;
        }
        let cutter = Cutter::new(table_bytes, &compaction.grandparents);
        let older = OlderTables::new(&shape(version), compaction);
        let sstable = catalog.table_options(version, compaction.output_level);
        let catalog = Arc::clone(catalog);
        let deleted = deleted.within(older.spans());
        Ok(Self {
            merge: Merge::new(sources),
            retention: Retention::new(older),
            outputs: Outputs::new(catalog, sstable, cutter, deleted),
            time,
            entries_expected,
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

    /// The part of `input_bytes` that is still to be merged.
    pub(super) fn remaining_bytes(&self, input_bytes: u64) -> u64 {
        let left = u128::from(self.entries_expected.saturating_sub(self.entries_read));
        let bytes = left * u128::from(input_bytes) / u128::from(self.entries_expected.max(1));
        u64::try_from(bytes).unwrap_or(input_bytes)
    }

    /// The tables to commit, once the run is done.
    pub(super) fn tables(&self) -> &[SstableSummary] {
        self.outputs.finished()
    }

    /// The files that were made so far.
    pub(super) fn numbers(&self) -> &[FileNumber] {
        self.outputs.numbers()
    }

    fn finish(&mut self) -> Result<(), Failure> {
        self.outputs.finish().map_err(Failure::Output)?;
        let written = self.entries_written;
        assert_eq!(
            self.entries_read, self.entries_expected,
            "each table was found to give as many versions as it should"
        );
        assert_eq!(
            self.entries_read,
            written + self.entries_dropped,
            "every version is written or dropped"
        );
        Ok(())
    }
}

/// Iterates over a sorted run of tables.
struct TableRun {
    left: vec::IntoIter<Arc<Table>>,
    /// The current table and its cursor.
    current: Option<(Arc<SstableReader>, EntryCursor)>,
    /// The range tombstones of newer inputs.
    deleted: RangeSet,
    entries_expected: u64,
    entries_read: u64,
}

impl TableRun {
    /// Starts at the first version of the sorted `tables`. `deleted` comes from newer inputs.
    fn start(tables: Vec<Arc<Table>>, deleted: RangeSet) -> Result<Self, Failure> {
        let mut run = Self {
            left: tables.into_iter(),
            current: None,
            deleted,
            entries_expected: 0,
            entries_read: 0,
        };
        run.enter_next()?;
        Ok(run)
    }

    /// Goes to the first version of the next table, if there is one.
    fn enter_next(&mut self) -> Result<(), Failure> {
        self.current = None;
        let Some(table) = self.left.next() else {
            return Ok(());
        };
        let reader = Arc::clone(table.reader());
        let mut cursor = EntryCursor::once(Arc::clone(&reader));
        cursor.seek_first().map_err(Failure::Input)?;
        let empty = cursor.entry().is_none();
        self.entries_expected = table.meta().entries;
        self.entries_read = 1;
        self.current = Some((reader, cursor));
        if empty {
            return Err(self.corrupt("the table has no versions".to_owned()));
        }
        Ok(())
    }

    /// Whether a newer input has deleted `key` with a range.
    fn is_deleted(&self, key: &[u8]) -> bool {
        self.deleted.covering(key).is_some()
    }

    /// Reports corruption in the current table.
    fn corrupt(&self, fault: String) -> Failure {
        let (reader, _) = self.current.as_ref().expect("it stands in a table");
        Failure::Input(reader.corruption(fault))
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
        if cursor.entry().is_some() {
            self.entries_read += 1;
            return Ok(());
        }
        if self.entries_read != self.entries_expected {
            let (read, expected) = (self.entries_read, self.entries_expected);
            return Err(self.corrupt(format!("{read} versions were found instead of {expected}")));
        }
        self.enter_next()
    }
}
