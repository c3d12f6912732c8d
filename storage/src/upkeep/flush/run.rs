//! One flush, from the choice of its memtables to the edit of the catalog.

use std::sync::Arc;

use kelp_seams::{Monotonic, Next};

use super::FlushParts;
use super::log_wait::LogWait;
use super::part::FlushPart;
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::base::ids::KeyspaceId;
use crate::entries::internal_key::{Kind, Trailer};
use crate::entries::memtable::{Memtable, MemtableMerge};
use crate::entries::range_tombstone::RangeSet;
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::Keyspace;
use crate::keyspace::flush_control::FlushControl;
use crate::tables::catalog::{Committed, TableChange};
use crate::tables::row_cache::RowUpdates;
use crate::tables::stores::{Store, StoreKind};
use crate::tables::version::Version;
use crate::upkeep::parts::{Outcome, Parts};
use crate::upkeep::store_output::StoreOutput;

/// Memtables per flush. Merging writes a hot key only once, but more would prolong a write stall.
pub(crate) const FLUSH_MEMTABLES_MAX: usize = 4;

/// Key and value bytes per step: a few milliseconds of work.
pub(crate) const STEP_BYTES: usize = 1 << 20;

/// A running flush of one keyspace's frozen memtables.
pub(super) struct Flush {
    keyspace: Keyspace,
    /// The keyspace's ID at the start. An install changes it.
    id: KeyspaceId,
    /// The memtables being flushed, newest first.
    memtables: Vec<Arc<Memtable>>,
    last_sequence: SequenceNumber,
    output: Output,
    /// Whether the merge has ended.
    is_merged: bool,
    /// Whether it updates a tree with keys that were written out of order.
    is_scattered: bool,
    /// The keys that a store has been given.
    stored_count: usize,
    log: LogWait,
    begun: Monotonic,
}

/// What a flush writes, with the result once all of it is durable.
enum Output {
    Tables(Parts<FlushPart>, Option<Vec<FlushPart>>),
    Store(Box<(Entries, StoreOutput)>, Option<Store>),
}

/// The entries that a flush, or a key range of it, has yet to write.
pub(super) struct Entries {
    pub(super) merge: MemtableMerge,
    /// The tables at the start. Later versions have no other keys, as only a flush adds keys.
    pub(super) version: Arc<Version>,
    /// The ranges that were deleted in the memtables.
    pub(super) deleted: RangeSet,
    pub(super) rows: Option<RowUpdates>,
    /// The bytes of keys and values so far.
    pub(super) merged_bytes: usize,
}

impl Entries {
    /// Updates the row of the next entry, and passes it to `write` unless it has no effect. Returns
    /// false at the end.
    pub(super) fn take(
        &mut self,
        write: impl FnOnce(&[u8], Trailer, &[u8]) -> Result<(), StorageError>,
    ) -> Result<bool, StorageError> {
        let Some((key, trailer, value)) = self.merge.next() else {
            return Ok(false);
        };
        if let Some(rows) = &self.rows {
            rows.flushed(key, trailer, value);
        }
        // Drop a tombstone if no table may have its key, or if a range covers it.
        let is_dropped = trailer.kind() == Kind::Delete
            && (!self.version.may_hold(key) || self.deleted.covering(key).is_some());
        if !is_dropped {
            write(key, trailer, value)?;
        }
        self.merged_bytes += key.len() + value.len();
        Ok(true)
    }
}

impl Flush {
    /// Takes the oldest frozen memtables of `keyspace`; none if it has no frozen ones.
    pub(super) fn begin(
        keyspace: &Keyspace,
        parts: &FlushParts,
        control: &Arc<FlushControl>,
    ) -> Option<Self> {
        let sources = keyspace.sources();
        let version = sources.version();
        let kind = StoreKind::of(version.options().kind());
        let count = keyspace.flush_count_on_loan(&sources);
        let mut memtables = sources.oldest_frozen(count.unwrap_or(FLUSH_MEMTABLES_MAX));
        let is_tree = kind == Some(StoreKind::Tree);
        let is_scattered = is_tree && !MemtableMerge::ascends(&memtables);
        if is_tree && !is_scattered {
            // They share no key and hardly a page, so a merge would only free the oldest later.
            memtables = sources.oldest_frozen(1);
        }
        let last_sequence = memtables.first()?.published();
        let merge = match kind {
            Some(StoreKind::Hash) => MemtableMerge::unordered(&memtables),
            Some(StoreKind::Tree) | None => MemtableMerge::new(&memtables),
        };
        let deleted = merge.deleted();
        let rows = sources.rows();
        let entries = Entries {
            rows: rows.map(|rows| rows.begin_flush(last_sequence, &deleted)),
            merge,
            version: Arc::clone(version),
            deleted,
            merged_bytes: 0,
        };
        let output = if let Some(kind) = kind {
            let base = version.store().cloned();
            let mut output = StoreOutput::new(&parts.catalog, kind, base, entries.deleted.clone());
            output.track_for(keyspace);
            Output::Store(Box::new((entries, output)), None)
        } else {
            Output::Tables(FlushPart::divide(entries, &memtables, parts), None)
        };
        Some(Self {
            keyspace: keyspace.clone(),
            id: version.id(),
            last_sequence,
            output,
            is_merged: false,
            is_scattered,
            stored_count: 0,
            // The memtables are already frozen, so this covers all submissions before the freeze.
            log: LogWait::up_to(sources.logged_after(last_sequence), &parts.wal, control),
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

    /// Tells the writers of a tree or hash keyspace how long it will still take, and gets them
    /// more memtables if that helps.
    pub(super) fn pace_writers(&self, parts: &FlushParts) {
        if self.is_scattered {
            self.keyspace.borrow_if_behind(
                self.memtables.len(),
                &parts.catalog,
                parts.wal_bytes_max,
            );
        }
        if self.stored_count > 0 {
            let count = self.memtables.iter().map(|memtable| memtable.key_count());
            let elapsed = parts
                .clock
                .monotonic()
                .saturating_duration_since(self.begun);
            self.keyspace
                .flush_forecast()
                .update(self.stored_count, count.sum(), elapsed);
        }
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

    /// Writes the next piece. Returns `Idle` while only helpers can, which then notify the job.
    pub(super) fn write_some(&mut self) -> Result<Next, StorageError> {
        match &mut self.output {
            Output::Tables(parts, written) => match parts.step()? {
                Outcome::More => {}
                Outcome::Waiting => return Ok(Next::Idle),
                Outcome::Done(parts) => (*written, self.is_merged) = (Some(parts), true),
            },
            Output::Store(writing, written) => {
                let (entries, output) = &mut **writing;
                let end = entries.merged_bytes + STEP_BYTES;
                while entries.merged_bytes < end && written.is_none() {
                    if output.is_part_full() && entries.version.options().is_logged {
                        *written = Some(output.finish()?);
                    } else if entries
                        .take(|key, last, value| output.add(key, last.kind(), value))?
                    {
                        self.stored_count += 1;
                    } else {
                        (*written, self.is_merged) = (Some(output.finish()?), true);
                    }
                }
            }
        }
        Ok(Next::Again)
    }

    /// Whether the written output has only a part of the memtables.
    pub(super) fn has_part(&self) -> bool {
        !self.is_merged
    }

    /// Commits that part and keeps the memtables, which hide it from readers. The last sequence
    /// number stays, so after a crash the write-ahead log hides it in the same way.
    pub(super) fn commit_part(&mut self) -> Result<(), StorageError> {
        if let Output::Store(writing, written) = &mut self.output
            && let Some(store) = written.take()
        {
            let (entries, output) = &mut **writing;
            let publish = |version: &Arc<_>| self.keyspace.publish_flushed(version, &[]);
            self.keyspace.note_flush_in_parts(self.last_sequence);
            let last = entries.version.last_sequence();
            if let Some(version) = output.commit(self.id, store, last, publish)? {
                entries.version = version;
            }
        }
        Ok(())
    }

    /// Replaces the memtables with the output. Returns the size of the tables, or of the entries
    /// given to a store; `None` if the keyspace's contents were replaced meanwhile.
    pub(super) fn commit(self, parts: &FlushParts) -> Result<Option<u64>, StorageError> {
        let (keyspace, memtables) = (&self.keyspace, &self.memtables);
        let publish = |version: &Arc<_>| keyspace.publish_flushed(version, memtables);
        match self.output {
            Output::Tables(_, written) => {
                let written = written.expect("a flush is written before it commits");
                let tables = || written.iter().flat_map(FlushPart::tables);
                let bytes = tables().map(|table| table.bytes).sum();
                let change = TableChange {
                    to_deepest: false,
                    added: tables().map(|table| (0, table.clone())).collect(),
                    removed: Vec::new(),
                    last_sequence: Some(self.last_sequence),
                };
                if let Committed::Declined = parts.catalog.commit(self.id, change, publish)? {
                    return Ok(None);
                }
                // Only after the edit: on every other path, dropping the output discards its
                // tables.
                written.into_iter().for_each(FlushPart::keep);
                Ok(Some(bytes))
            }
            Output::Store(writing, store) => {
                let (entries, mut output) = *writing;
                let store = store.expect("a flush is written before it commits");
                let version = output.commit(self.id, store, self.last_sequence, publish)?;
                Ok(version.map(|_| long(entries.merged_bytes)))
            }
        }
    }
}
