//! One key range of a flush to tables.

use std::sync::Arc;

use super::FlushParts;
use super::output::TableOutput;
use super::run::{Entries, STEP_BYTES};
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::entries::memtable::Memtable;
use crate::tables::sstable::BlockCache;
use crate::tables::table::TableMeta;
use crate::upkeep::parts::{Part, Parts, Progress};

/// Writes the entries of its range to level 0.
pub(super) struct FlushPart {
    entries: Entries,
    output: TableOutput,
    cache: Arc<BlockCache>,
    /// Set once they are durable.
    tables: Vec<TableMeta>,
}

impl FlushPart {
    /// Divides the `entries` of `memtables` among the threads. There are no more parts than
    /// memtables, because write throttling expects one table of level 0 for each.
    pub(super) fn divide(
        mut entries: Entries,
        memtables: &[Arc<Memtable>],
        job: &FlushParts,
    ) -> Parts<Self> {
        let live_bytes = |memtable: &Arc<Memtable>| long(memtable.contents().live_bytes);
        let bytes = memtables.iter().map(live_bytes);
        let demand = job.catalog.cache().take_demand(bytes.sum());
        if let Some(rows) = &mut entries.rows {
            rows.adds_rows = demand.for_rows;
        }
        let part = |entries: Entries, ranges| {
            let version = &entries.version;
            let mut output = TableOutput::new(&job.catalog, version, job.table_bytes, ranges);
            if demand.for_blocks {
                output.cache_blocks();
            }
            Self {
                entries,
                output,
                cache: Arc::clone(job.catalog.cache()),
                tables: Vec::new(),
            }
        };
        // No older memtable remains, so ranges matter only where they overlap tables.
        let mut ranges = entries.deleted.within(entries.version.spans());
        let mut parts = Vec::new();
        for count in (2..=memtables.len().min(job.helpers.thread_count())).rev() {
            if let Some((merge, last)) = entries.merge.split_off_first(count) {
                let first = Entries {
                    merge,
                    version: Arc::clone(&entries.version),
                    deleted: entries.deleted.clone(),
                    rows: entries.rows.clone(),
                    merged_bytes: 0,
                };
                parts.push(part(first, ranges.split_through(&last)));
            }
        }
        parts.push(part(entries, ranges));
        let parts = Parts::new(parts);
        job.helpers.work_on(&parts);
        parts
    }

    pub(super) fn tables(&self) -> &[TableMeta] {
        &self.tables
    }

    /// Keeps the files, once they are committed.
    pub(super) fn keep(self) {
        self.output.keep();
    }
}

impl Part for FlushPart {
    type Error = StorageError;

    fn step(&mut self) -> Result<Progress, StorageError> {
        let (entries, output) = (&mut self.entries, &mut self.output);
        let end = entries.merged_bytes + STEP_BYTES;
        let mut has_more = true;
        while has_more && entries.merged_bytes < end {
            has_more = entries.take(|key, trailer, value| output.add(key, trailer, value))?;
        }
        self.cache.follow_rows();
        if has_more {
            return Ok(Progress::More);
        }
        self.tables = output.finish()?;
        Ok(Progress::Done)
    }
}
