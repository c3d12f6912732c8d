//! Further memtables for a tree whose flushes are behind, with memory of the block cache.
//!
//! With random keys a flush copies most leaves, whatever the number of its keys. So the rate of
//! writes grows with the memtables that one flush takes (docs/adr/0088).

use std::sync::Arc;

use super::{Keyspace, Sources};
use crate::base::codec::{index, long};
use crate::tables::catalog::Catalog;
use crate::tables::sstable::CacheLoan;

/// A lookup searches each memtable, so a tree borrows at most so many times its own count.
const BORROWED_FACTOR_MAX: u64 = 3;

impl Keyspace {
    /// Borrows if a memtable has filled since the start of a flush of `flushed_count`. All memtables
    /// together stay within `wal_bytes_max` and the size of the tree.
    pub(crate) fn borrow_if_behind(
        &self,
        flushed_count: usize,
        catalog: &Catalog,
        wal_bytes_max: u64,
    ) {
        let (sources, limits) = (self.sources(), &self.shared.limits);
        let is_behind = sources.frozen_count() > flushed_count;
        let Some(store) = sources.version().store().filter(|_| is_behind) else {
            return;
        };
        let (each, own_count) = (
            long(limits.memtable_bytes.max(1)),
            long(limits.memtables_max),
        );
        let count = (store.meta().root.used_bytes.min(wal_bytes_max) / each)
            .saturating_sub(own_count)
            .min(own_count.saturating_mul(BORROWED_FACTOR_MAX));
        let missing = sources.borrowed_count()..index(count);
        // Their records would stay in the write-ahead log.
        if missing.is_empty() || catalog.space().is_scarce() {
            return;
        }
        let loans = missing.map_while(|_| CacheLoan::take(catalog.cache(), each));
        let loans: Vec<_> = loans.map(Arc::new).collect();
        if !loans.is_empty() {
            self.replace_sources(|sources| sources.with_loans(&loans));
        }
    }

    /// How many memtables a flush takes during a loan. The writers fill the other half meanwhile.
    pub(crate) fn flush_count_on_loan(&self, sources: &Sources) -> Option<usize> {
        (sources.borrowed_count() > 0)
            .then(|| sources.memtables_max(&self.shared.limits).div_ceil(2))
    }
}
