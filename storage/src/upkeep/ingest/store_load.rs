//! A bulk load into a tree or hash keyspace.
//!
//! The values go to a new store. If the keyspace is empty at the end, that becomes its store.
//! Otherwise one update merges it into the keyspace's store, and it is removed.

use std::sync::Arc;

use super::{IngestParts, Publish};
use crate::base::error::StorageError;
use crate::entries::internal_key::Kind;
use crate::entries::range_tombstone::RangeSet;
use crate::tables::catalog::Catalog;
use crate::tables::sstable::EntryCursor;
use crate::tables::stores::{Store, StoreKind};
use crate::tables::table::TableMeta;
use crate::tables::version::Version;
use crate::upkeep::store_output::StoreOutput;

/// A merge checks for a close and a full disk when it may have written so much.
const CHECK_BYTES: usize = 1 << 20;

/// An entry may change a page, however short it is.
const ENTRY_BYTES_MIN: usize = 4 << 10;

pub(super) struct StoreLoad {
    kind: StoreKind,
    output: StoreOutput,
    deleted: RangeSet,
}

impl StoreLoad {
    pub(super) fn new(catalog: &Arc<Catalog>, kind: StoreKind) -> Self {
        Self {
            kind,
            output: StoreOutput::new(catalog, kind, None, RangeSet::default()),
            deleted: RangeSet::default(),
        }
    }

    pub(super) fn add(&mut self, key: &[u8], kind: Kind, value: &[u8]) -> Result<(), StorageError> {
        self.output.add(key, kind, value)
    }

    /// Deletes `ranges` from the keyspace, but not from the load.
    pub(super) fn delete(&mut self, ranges: &RangeSet) -> Result<(), StorageError> {
        if self.kind == StoreKind::Hash && !ranges.is_empty() {
            let (kind, operation) = (self.kind.of_keyspace(), "range deletes");
            return Err(StorageError::Unsupported { kind, operation });
        }
        self.deleted = self.deleted.union(ranges);
        Ok(())
    }

    /// Makes the values durable.
    pub(super) fn finish(&mut self) -> Result<Store, StorageError> {
        self.output.finish()
    }

    /// Commits `version` with the finished `values`, and without the keys in `tombstones`. Returns
    /// false if the keyspace is gone. The caller holds the update lock.
    pub(super) fn commit(
        mut self,
        values: Store,
        tombstones: &[TableMeta],
        version: &Version,
        parts: &IngestParts,
        publish: Publish<'_>,
    ) -> Result<bool, StorageError> {
        let (id, last) = (version.id(), version.last_sequence());
        let base = version.store().filter(|base| base.meta().root.entries > 0);
        let committed = if base.is_some() {
            let mut update =
                StoreOutput::new(&parts.catalog, self.kind, base.cloned(), self.deleted);
            merge(&values, tombstones, &mut update, parts)?;
            let merged = update.finish()?;
            parts.edit(|| update.commit(id, merged, last, publish))?
        } else {
            parts.edit(|| self.output.commit(id, values, last, publish))?
        };
        Ok(committed.is_some())
    }
}

/// Gives `update` the values and the tombstones, which share no key. For a tree they ascend.
fn merge(
    values: &Store,
    tombstones: &[TableMeta],
    update: &mut StoreOutput,
    parts: &IngestParts,
) -> Result<(), StorageError> {
    let mut unchecked_bytes = 0;
    let mut add = |(key, kind, value): (&[u8], Kind, &[u8])| {
        unchecked_bytes += ENTRY_BYTES_MIN.max(key.len() + value.len());
        if unchecked_bytes >= CHECK_BYTES {
            unchecked_bytes = 0;
            if parts.control.is_closed() {
                return Err(StorageError::Closed);
            }
            if parts.catalog.space().has_only_log_space() {
                return Err(StorageError::DiskFull { is_visible: false });
            }
        }
        update.add(key, kind, value)
    };
    let mut values = values.walk();
    let mut has_value = values.advance()?;
    for table in tombstones {
        let table = parts.catalog.open_table(table.clone())?;
        let mut deleted = EntryCursor::once(Arc::clone(table.reader()));
        deleted.seek_first()?;
        while let Some((key, _)) = deleted.entry() {
            while has_value && values.entry().0 < key {
                add(values.entry())?;
                has_value = values.advance()?;
            }
            add((key, Kind::Delete, &[]))?;
            deleted.next()?;
        }
    }
    while has_value {
        add(values.entry())?;
        has_value = values.advance()?;
    }
    Ok(())
}
