//! The data sources of a keyspace, newest first: memtables, then tables.
//!
//! The list is immutable: a change installs a new one, and each view keeps its own. For any key, an
//! earlier source has newer versions than all later ones, so the first match wins. Tables keep only
//! the newest version of a key; views from before a flush still read the old memtables.

use std::sync::Arc;

use super::{DeletedRuns, Limits, MemtableUsage};
use crate::base::codec::long;
use crate::base::error::StorageError;
use crate::base::ids::Lsn;
use crate::base::kind::KeyspaceKind;
use crate::entries::memtable::{Memtable, Reclaimer};
use crate::entries::sequence_number::SequenceNumber;
use crate::keyspace::flush_control::Stall;
use crate::keyspace::pace::{Level0, Pressure, STOPPED_FROM};
use crate::tables::hidden::Hidden;
use crate::tables::row_cache::{RowCache, Rows};
use crate::tables::sstable::CacheLoan;
use crate::tables::version::{Levels, Version};

/// Less memory than this is not worth a write stall before the count of memtables causes one.
const STALL_BYTES_MIN: usize = 32 << 20;

/// An immutable list of sources.
///
/// Invariants:
/// - No frozen memtable is empty.
/// - All data in `version` is older than all data in the memtables.
pub(crate) struct Sources {
    /// Dropped first: the memtables wake the flush job, which also frees what this leaves in the cache.
    version: Arc<Version>,
    active: Arc<Memtable>,
    /// Immutable memtables, newest first.
    frozen: Vec<Arc<Memtable>>,
    /// Their size. Only a new list starts or ends a write stall.
    frozen_bytes: usize,
    /// One for each further memtable, until none is frozen. See [`super::backlog_loan`].
    loans: Vec<Arc<CacheLoan>>,
    deleted_runs: Arc<DeletedRuns>,
    /// `None` for a pinned or staged version, which no flush updates.
    rows: Option<Arc<Rows>>,
    /// The keyspace was dropped, so there is no data, and reads and writes fail.
    is_dropped: bool,
}

impl Sources {
    /// The tables of `version`, and an empty memtable for the writes after `start`.
    pub(crate) fn new(
        version: Arc<Version>,
        start: SequenceNumber,
        reclaimer: &Arc<Reclaimer>,
    ) -> Self {
        Self {
            active: Arc::new(Memtable::new(start, Arc::clone(reclaimer))),
            frozen: Vec::new(),
            frozen_bytes: 0,
            loans: Vec::new(),
            version,
            deleted_runs: Arc::default(),
            rows: None,
            is_dropped: false,
        }
    }

    /// These memtables, newest first, over the tables of `version`.
    #[cfg(test)]
    pub(super) fn of(memtables: &[Arc<Memtable>], version: Arc<Version>) -> Self {
        Self {
            active: Arc::clone(&memtables[0]),
            frozen: memtables[1..].to_vec(),
            frozen_bytes: bytes_of(&memtables[1..]),
            loans: Vec::new(),
            version,
            deleted_runs: Arc::default(),
            rows: None,
            is_dropped: false,
        }
    }

    /// The same sources with an empty set of rows in `cache`. A tree gets none: it is meant to fit
    /// in the block cache, where rows would be a second copy.
    pub(super) fn cached_in(self, cache: &Arc<RowCache>) -> Self {
        let has_rows = self.version.options().kind() != KeyspaceKind::Tree;
        let rows = has_rows.then(|| Arc::new(Rows::new(cache)));
        Self { rows, ..self }
    }

    /// What is left of these sources after a drop.
    pub(super) fn dropped(&self, reclaimer: &Arc<Reclaimer>) -> Self {
        let (old, last) = (&self.version, self.active.published());
        let empty = Version::new(old.id(), old.options(), last, Levels::default());
        Self {
            is_dropped: true,
            ..Self::new(Arc::new(empty), last, reclaimer)
        }
    }

    pub(crate) fn is_dropped(&self) -> bool {
        self.is_dropped
    }

    /// Fails if the keyspace was dropped.
    pub(crate) fn check_exists(&self) -> Result<(), StorageError> {
        if self.is_dropped {
            return Err(StorageError::KeyspaceDropped);
        }
        Ok(())
    }

    pub(crate) fn rows(&self) -> Option<&Arc<Rows>> {
        self.rows.as_ref()
    }

    pub(crate) fn active(&self) -> &Memtable {
        &self.active
    }

    /// The cache of deleted runs. It is reset when the keyspace's contents are replaced.
    pub(crate) fn deleted_runs(&self) -> &Arc<DeletedRuns> {
        &self.deleted_runs
    }

    pub(crate) fn version(&self) -> &Arc<Version> {
        &self.version
    }

    pub(crate) fn frozen_count(&self) -> usize {
        self.frozen.len()
    }

    /// For how many memtables the frozen ones count.
    pub(crate) fn frozen_weight(&self) -> usize {
        self.frozen.iter().map(|memtable| memtable.weight()).sum()
    }

    /// At most `count` of the oldest frozen memtables, newest first.
    pub(crate) fn oldest_frozen(&self, count: usize) -> Vec<Arc<Memtable>> {
        let newer = self.frozen.len().saturating_sub(count);
        self.frozen[newer..].to_vec()
    }

    /// All memtables, newest first.
    pub(crate) fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        std::iter::once(&self.active).chain(&self.frozen)
    }

    /// How many memtables the block cache has given up memory for.
    pub(super) fn borrowed_count(&self) -> usize {
        self.loans.len()
    }

    /// Ends the loans, although a view may keep these sources for long.
    pub(super) fn repay_loans(&self) {
        self.loans.iter().for_each(|loan| loan.repay());
    }

    pub(super) fn memtables_max(&self, limits: &Limits) -> usize {
        limits.memtables_max.saturating_add(self.borrowed_count())
    }

    /// Whether the frozen memtables and L0 are both below their write stall limits.
    pub(super) fn accept_writes(&self, limits: &Limits) -> bool {
        self.memtables_fit(limits) && self.version.level(0).len() < limits.level_0_stop_tables
    }

    /// One batch can be many times the size of a memtable, so the count alone does not bound memory.
    pub(super) fn memtables_fit(&self, limits: &Limits) -> bool {
        let count_max = self.memtables_max(limits);
        let bytes_max = limits.memtable_bytes.saturating_mul(count_max);
        self.frozen_weight() < count_max && self.frozen_bytes < bytes_max.max(STALL_BYTES_MIN)
    }

    /// Whether any value has an expiry time.
    pub(crate) fn expires(&self) -> bool {
        self.version.expires() || self.memtables().any(|memtable| memtable.expires())
    }

    /// An estimate of the table data that the active memtable deletes.
    pub(crate) fn hidden_by_active(&self) -> Hidden {
        let ranges = self.active.ranges().to_set();
        let tables = self.version.tables();
        let tables = tables.map(|(_, table)| (table.meta(), table.bytes_within(&ranges)));
        Hidden::in_tables(self.active.tombstones(), tables)
    }

    /// The log position of the first unflushed write, if any.
    pub(crate) fn logged_from(&self) -> Option<Lsn> {
        let logged = self.memtables();
        logged.filter_map(|memtable| memtable.logged_from()).min()
    }

    /// The log position of the first write after the memtable that ends at `last`, if any.
    pub(crate) fn logged_after(&self, last: SequenceNumber) -> Option<Lsn> {
        let later = self.memtables().filter(|memtable| memtable.start() >= last);
        later.filter_map(|memtable| memtable.logged_from()).min()
    }

    /// How full the memtables are.
    pub(super) fn pressure(&self, limits: &Limits) -> Pressure {
        long(self.frozen_weight()) * STOPPED_FROM / long(self.memtables_max(limits))
    }

    /// What the memtables can take before writes stall.
    pub(super) fn free_bytes(&self, limits: &Limits) -> usize {
        let count = self
            .memtables_max(limits)
            .saturating_sub(self.frozen_weight());
        limits
            .memtable_bytes
            .saturating_mul(count)
            .saturating_sub(self.active.bytes())
    }

    /// How full L0 is.
    pub(super) fn level_0(&self, limits: &Limits) -> Level0 {
        Level0 {
            tables: long(self.version.level(0).len() + self.frozen.len()),
            stop_tables: long(limits.level_0_stop_tables),
            memtable_bytes: long(limits.memtable_bytes),
        }
    }

    /// The cause of the current write stall.
    pub(super) fn stall(&self, limits: &Limits) -> Stall {
        // If both are within their limits, the memtables of other keyspaces are the cause.
        if self.memtables_fit(limits) && !self.accept_writes(limits) {
            Stall::Tables
        } else {
            Stall::Memtables
        }
    }

    pub(crate) fn memtable_usage(&self) -> MemtableUsage {
        self.memtables()
            .fold(MemtableUsage::default(), |sum, memtable| MemtableUsage {
                bytes: sum.bytes + memtable.bytes(),
                entries: sum.entries + memtable.entries(),
            })
    }

    /// The same sources with a fresh active memtable.
    pub(super) fn with_active_frozen(&self, reclaimer: &Arc<Reclaimer>) -> Self {
        let start = self.active.published();
        let frozen: Vec<_> = self.memtables().cloned().collect();
        Self {
            active: Arc::new(self.active.similar(start, Arc::clone(reclaimer))),
            frozen_bytes: bytes_of(&frozen),
            loans: self.loans.clone(),
            frozen,
            version: Arc::clone(&self.version),
            deleted_runs: Arc::clone(&self.deleted_runs),
            rows: self.rows.clone(),
            is_dropped: self.is_dropped,
        }
    }

    /// The same sources with a rebuilt active memtable.
    pub(super) fn with_active(&self, active: Arc<Memtable>) -> Self {
        Self {
            active,
            ..self.with_version(&self.version, &[])
        }
    }

    /// The same sources with further `loans`, unless they were cleared meanwhile.
    pub(super) fn with_loans(&self, loans: &[Arc<CacheLoan>]) -> Self {
        let mut sources = self.with_version(&self.version, &[]);
        if !self.frozen.is_empty() {
            sources.loans.extend_from_slice(loans);
        }
        sources
    }

    /// The same sources with `version` in place of the old one and of the `flushed` memtables.
    pub(super) fn with_version(&self, version: &Arc<Version>, flushed: &[Arc<Memtable>]) -> Self {
        let waits = |memtable: &&Arc<Memtable>| {
            let mut flushed = flushed.iter();
            !flushed.any(|flushed| Arc::ptr_eq(flushed, memtable))
        };
        let frozen: Vec<_> = self.frozen.iter().filter(waits).cloned().collect();
        Self {
            active: Arc::clone(&self.active),
            frozen_bytes: bytes_of(&frozen),
            loans: if frozen.is_empty() {
                Vec::new()
            } else {
                self.loans.clone()
            },
            frozen,
            version: Arc::clone(version),
            deleted_runs: Arc::clone(&self.deleted_runs),
            rows: self.rows.clone(),
            is_dropped: self.is_dropped,
        }
    }
}

fn bytes_of(memtables: &[Arc<Memtable>]) -> usize {
    memtables.iter().map(|memtable| memtable.bytes()).sum()
}
