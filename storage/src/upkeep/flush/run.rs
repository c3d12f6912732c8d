//! One flush, from the choice of its memtables to the edit of the catalog.

use std::sync::Arc;

use kelp_seams::Monotonic;

use super::FlushParts;
use super::log_wait::LogWait;
use super::output::TableOutput;
use super::store_output::StoreOutput;
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::base::ids::KeyspaceId;
use crate::entries::internal_key::Kind;
use crate::entries::memtable::{Memtable, MemtableMerge};
use crate::entries::range_tombstone::RangeSet;
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::Keyspace;
use crate::keyspace::flush_control::FlushControl;
use crate::tables::catalog::{Committed, TableChange};
use crate::tables::row_cache::RowUpdates;
use crate::tables::stores::{Store, StoreKind};
use crate::tables::table::TableMeta;
use crate::tables::version::Version;

/// Memtables per flush. Merging writes a hot key only once, but more would prolong a write stall.
pub(super) const FLUSH_MEMTABLES_MAX: usize = 4;

/// Key and value bytes per step: a few milliseconds of work.
pub(super) const STEP_BYTES: usize = 1 << 20;

/// A running flush of one keyspace's frozen memtables.
pub(super) struct Flush {
    keyspace: Keyspace,
    /// The keyspace's ID at the start. An install changes it.
    id: KeyspaceId,
    /// The tables at the start. Later versions have no other keys, as only a flush adds keys.
    version: Arc<Version>,
    /// The memtables being flushed, newest first.
    memtables: Vec<Arc<Memtable>>,
    last_sequence: SequenceNumber,
    merge: MemtableMerge,
    /// The ranges that were deleted in the memtables.
    deleted: RangeSet,
    rows: Option<RowUpdates>,
    output: Output,
    /// The bytes of keys and values so far.
    merged_bytes: usize,
    /// Whether the merge has ended.
    is_merged: bool,
    log: LogWait,
    begun: Monotonic,
}

/// What a flush writes, with the result once all of it is durable.
enum Output {
    Tables(Box<TableOutput>, Option<Vec<TableMeta>>),
    Store(Box<StoreOutput>, Option<Store>),
}

impl Flush {
    /// Takes the oldest frozen memtables of `keyspace`; none if it has no frozen ones.
    pub(super) fn begin(
        keyspace: &Keyspace,
        parts: &FlushParts,
        control: &Arc<FlushControl>,
    ) -> Option<Self> {
        let sources = keyspace.sources();
        let version = Arc::clone(sources.version());
        let memtables = sources.oldest_frozen(FLUSH_MEMTABLES_MAX);
        let last_sequence = memtables.first()?.published();
        let merge = MemtableMerge::new(&memtables);
        let deleted = merge.deleted();
        let rows = sources.rows();
        let mut rows = rows.map(|rows| rows.begin_flush(last_sequence, &deleted));
        let output = if let Some(kind) = StoreKind::of(version.options().kind()) {
            let base = version.store().cloned();
            let output = StoreOutput::new(&parts.catalog, kind, base, deleted.clone());
            Output::Store(Box::new(output), None)
        } else {
            // No older memtable remains, so ranges matter only where they overlap tables.
            let ranges = deleted.within(version.spans());
            let mut output = TableOutput::new(&parts.catalog, &version, parts.table_bytes, ranges);
            let bytes = memtables.iter().map(|memtable| long(memtable.bytes()));
            let demand = parts.catalog.cache().take_demand(bytes.sum());
            if demand.for_blocks {
                output.cache_blocks();
            }
            if let Some(rows) = &mut rows {
                rows.adds_rows = demand.for_rows;
            }
            Output::Tables(Box::new(output), None)
        };
        Some(Self {
            keyspace: keyspace.clone(),
            id: version.id(),
            last_sequence,
            merge,
            deleted,
            rows,
            output,
            merged_bytes: 0,
            is_merged: false,
            // The memtables are already frozen, so this covers all submissions before the freeze.
            log: LogWait::start(&parts.wal, control),
            version,
            memtables,
            begun: parts.clock.monotonic(),
        })
    }

    pub(super) fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    /// Whether the keyspace was cleared or dropped since the start.
    pub(super) fn is_obsolete(&self) -> bool {
        let sources = self.keyspace.sources();
        sources.is_dropped() || sources.version().id() != self.id
    }

    /// The memory that the flush will free, and its start time.
    pub(super) fn progress(&self) -> (usize, Monotonic) {
        let bytes = self.memtables.iter().map(|memtable| memtable.bytes());
        (bytes.sum(), self.begun)
    }

    pub(super) fn log(&self) -> &LogWait {
        &self.log
    }

    /// Whether the output is written and durable.
    pub(super) fn is_written(&self) -> bool {
        matches!(
            self.output,
            Output::Tables(_, Some(_)) | Output::Store(_, Some(_))
        )
    }

    /// Writes the next piece.
    pub(super) fn write_some(&mut self) -> Result<(), StorageError> {
        let end = self.merged_bytes + STEP_BYTES;
        while self.merged_bytes < end {
            if let Output::Store(output, written) = &mut self.output
                && output.is_part_full()
                && self.version.options().is_logged
            {
                *written = Some(output.finish()?);
                return Ok(());
            }
            let Some((key, trailer, value)) = self.merge.next() else {
                self.is_merged = true;
                match &mut self.output {
                    Output::Tables(output, written) => *written = Some(output.finish()?),
                    Output::Store(output, written) => *written = Some(output.finish()?),
                }
                return Ok(());
            };
            if let Some(rows) = &self.rows {
                rows.flushed(key, trailer, value);
            }
            // Drop a tombstone if no table may have its key, or if a range covers it.
            let is_dropped = trailer.kind() == Kind::Delete
                && (!self.version.may_hold(key) || self.deleted.covering(key).is_some());
            match &mut self.output {
                _ if is_dropped => {}
                Output::Tables(output, _) => output.add(key, trailer, value)?,
                Output::Store(output, _) => output.add(key, trailer.kind(), value)?,
            }
            self.merged_bytes += key.len() + value.len();
        }
        Ok(())
    }

    /// Whether the written output has only a part of the memtables.
    pub(super) fn has_part(&self) -> bool {
        !self.is_merged
    }

    /// Commits that part and keeps the memtables, which hide it from readers. The last sequence
    /// number stays, so after a crash the write-ahead log hides it in the same way.
    pub(super) fn commit_part(&mut self) -> Result<(), StorageError> {
        if let Output::Store(output, written) = &mut self.output
            && let Some(store) = written.take()
        {
            let publish = |version: &Arc<_>| self.keyspace.publish_flushed(version, &[]);
            let last = self.version.last_sequence();
            if let Some(version) = output.commit(self.id, store, last, publish)? {
                self.version = version;
            }
        }
        Ok(())
    }

    /// Replaces the memtables with the output. Returns the size of the tables, or of the entries
    /// given to a store; `None` if the keyspace's contents were replaced meanwhile.
    pub(super) fn commit(self, parts: &FlushParts) -> Result<Option<u64>, StorageError> {
        parts.catalog.cache().follow_rows();
        let (keyspace, memtables) = (&self.keyspace, &self.memtables);
        let publish = |version: &Arc<_>| keyspace.publish_flushed(version, memtables);
        match self.output {
            Output::Tables(output, tables) => {
                let tables = tables.unwrap_or_default();
                let bytes = tables.iter().map(|table| table.bytes).sum();
                let change = TableChange {
                    to_deepest: false,
                    added: tables.into_iter().map(|table| (0, table)).collect(),
                    removed: Vec::new(),
                    last_sequence: Some(self.last_sequence),
                };
                if let Committed::Declined = parts.catalog.commit(self.id, change, publish)? {
                    return Ok(None);
                }
                // Only after the edit: on every other path, dropping the output discards its
                // tables.
                output.keep();
                Ok(Some(bytes))
            }
            Output::Store(mut output, store) => {
                let store = store.expect("a flush is written before it commits");
                let version = output.commit(self.id, store, self.last_sequence, publish)?;
                Ok(version.map(|_| long(self.merged_bytes)))
            }
        }
    }
}
