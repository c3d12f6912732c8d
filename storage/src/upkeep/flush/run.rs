//! One flush, from the choice of its memtables to the edit of the catalog.

use std::sync::Arc;

use kelp_seams::Monotonic;

use super::FlushParts;
use super::log_wait::LogWait;
use super::output::TableOutput;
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
use crate::tables::row_cache::Rows;
use crate::tables::table::TableMeta;
use crate::tables::version::Version;

/// Memtables per flush. Merging writes a hot key only once, but more would prolong a write stall.
pub(super) const FLUSH_MEMTABLES_MAX: usize = 4;

/// Key and value bytes per step: a few milliseconds of work.
const STEP_BYTES: usize = 1 << 20;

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
    rows: Option<Arc<Rows>>,
    output: TableOutput,
    /// The output tables, once all are written.
    written: Option<Vec<TableMeta>>,
    log: LogWait,
    begun: Monotonic,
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
        let (deleted, rows) = (merge.deleted(), sources.rows().cloned());
        if let Some(rows) = &rows {
            rows.begin_flush(last_sequence, !deleted.is_empty());
        }
        // No older memtable remains, so ranges matter only where they overlap tables.
        let ranges = deleted.within(version.spans());
        let mut output = TableOutput::new(&parts.catalog, &version, parts.table_bytes, ranges);
        output.cache_blocks(
            memtables
                .iter()
                .map(|memtable| long(memtable.bytes()))
                .sum(),
        );
        Some(Self {
            keyspace: keyspace.clone(),
            id: version.id(),
            last_sequence,
            merge,
            deleted,
            rows,
            output,
            written: None,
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

    /// Whether all tables are written and durable.
    pub(super) fn is_written(&self) -> bool {
        self.written.is_some()
    }

    /// Writes the next piece.
    pub(super) fn write_some(&mut self) -> Result<(), StorageError> {
        let mut bytes = 0;
        while bytes < STEP_BYTES {
            let Some((key, trailer, value)) = self.merge.next() else {
                self.written = Some(self.output.finish()?);
                return Ok(());
            };
            if let Some(rows) = &self.rows {
                rows.flushed(key, trailer, value);
            }
            // Drop a tombstone if no table may have its key, or if a range covers it.
            let is_dropped = trailer.kind() == Kind::Delete
                && (!self.version.may_hold(key) || self.deleted.covering(key).is_some());
            if !is_dropped {
                self.output.add(key, trailer, value)?;
            }
            bytes += key.len() + value.len();
        }
        Ok(())
    }

    /// Replaces the memtables with the tables. Returns their size, or `None` after an install.
    pub(super) fn commit(self, parts: &FlushParts) -> Result<Option<u64>, StorageError> {
        let tables = self.written.unwrap_or_default();
        let bytes = tables.iter().map(|table| table.bytes).sum();
        let change = TableChange {
            to_deepest: false,
            added: tables.into_iter().map(|table| (0, table)).collect(),
            removed: Vec::new(),
            last_sequence: Some(self.last_sequence),
        };
        let (keyspace, memtables) = (&self.keyspace, &self.memtables);
        let publish = |version: &Arc<_>| keyspace.publish_flushed(version, memtables);
        match parts.catalog.commit(self.id, change, publish)? {
            Committed::Published(_) => {
                self.output.keep();
                Ok(Some(bytes))
            }
            Committed::Declined => Ok(None),
        }
    }
}
