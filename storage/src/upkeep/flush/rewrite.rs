//! Copies a store into a new file, without its free space and its expired values.
//!
//! A store reuses space but never shrinks, so this is what returns disk space after large deletes.
//! The compactor or [`Keyspace::compact`] asks for it. It is not retried: the compactor asks again
//! after the next flush.

use std::sync::Arc;

use kelp_seams::{Completion, WallMillis};

use super::run::STEP_BYTES;
use super::store_output::StoreOutput;
use crate::base::error::StorageError;
use crate::entries::expiring::has_expired;
use crate::entries::internal_key::Kind;
use crate::entries::range_tombstone::RangeSet;
use crate::keyspace::Keyspace;
use crate::keyspace::maintenance::CompactionRequest;
use crate::keyspace::subject::Subject;
use crate::tables::catalog::Catalog;
use crate::tables::stores::StoreCursor;
use crate::tables::version::Version;

/// A running rewrite.
pub(super) struct Rewrite {
    copy: StoreCopy,
    /// The callers that wait for it.
    requests: Vec<CompactionRequest>,
    /// Whether a piece is copied. A store that fits one piece may use the log's disk space.
    has_begun: bool,
}

struct StoreCopy {
    keyspace: Keyspace,
    /// No flush runs meanwhile, so this stays the newest version unless it is cleared or dropped.
    version: Arc<Version>,
    cursor: Box<dyn StoreCursor>,
    expired_by: WallMillis,
    output: StoreOutput,
}

impl Rewrite {
    /// `None` if nobody waits for a rewrite of `keyspace`, and it would not free much.
    pub(super) fn begin(
        keyspace: Keyspace,
        catalog: &Arc<Catalog>,
        completions: &mut Vec<Completion>,
    ) -> Option<Box<Self>> {
        let requests = keyspace.take_compaction_requests();
        let (version, expired_by) = (keyspace.version(), keyspace.expired_by());
        let Some(store) = version.store() else {
            answer(requests, keyspace.check(), catalog, completions);
            return None;
        };
        let (meta, space) = (store.meta(), catalog.space());
        let kept = meta
            .root
            .used_bytes
            .saturating_sub(meta.expiry.expired_bytes(expired_by));
        let has_space = || kept <= space.merge_bytes_max(0);
        if requests.is_empty() && !(store.is_worth_rewriting(expired_by) && has_space()) {
            return None;
        }
        let copy = StoreCopy {
            cursor: store.walk(),
            output: StoreOutput::new(catalog, store.meta().kind, None, RangeSet::default()),
            keyspace,
            version,
            expired_by,
        };
        Some(Box::new(Self {
            copy,
            requests,
            has_begun: false,
        }))
    }

    /// Copies the next piece, and commits after the last. Returns itself if it is not finished.
    pub(super) fn step(
        mut self: Box<Self>,
        catalog: &Arc<Catalog>,
        completions: &mut Vec<Completion>,
    ) -> Option<Box<Self>> {
        let (keyspace, version) = (self.copy.keyspace.clone(), Arc::clone(&self.copy.version));
        let is_replaced = !Arc::ptr_eq(&keyspace.version(), &version);
        let result = match keyspace.check() {
            Ok(()) if !is_replaced && self.has_begun && catalog.space().has_only_log_space() => {
                Err(StorageError::DiskFull { is_visible: false })
            }
            Ok(()) if !is_replaced => match self.copy.copy_some() {
                Ok(false) => {
                    self.has_begun = true;
                    return Some(self);
                }
                Ok(true) => self.copy.commit(),
                Err(error) => Err(error),
            },
            ended => ended,
        };
        if let (Err(error), Some(store)) = (&result, version.store()) {
            store.note_failed_rewrite();
            tracing::warn!(keyspace = keyspace.name(), %error, "cannot rewrite a store");
        }
        answer(self.requests, result, catalog, completions);
        None
    }
}

impl StoreCopy {
    /// Returns whether all entries are copied.
    fn copy_some(&mut self) -> Result<bool, StorageError> {
        let mut bytes = 0;
        while bytes < STEP_BYTES {
            let Some((key, change)) = self.cursor.next()? else {
                return Ok(true);
            };
            let (kind, value) = change.into_stored();
            if kind != Kind::PutUntil || !has_expired(&value, self.expired_by) {
                self.output.add(&key, kind, &value)?;
            }
            bytes += key.len() + value.len();
        }
        Ok(false)
    }

    fn commit(mut self) -> Result<(), StorageError> {
        let store = self.output.finish()?;
        let (keyspace, bytes) = (&self.keyspace, store.meta().root.file_bytes);
        let (id, last) = (self.version.id(), self.version.last_sequence());
        let publish = |version: &Arc<_>| keyspace.publish_flushed(version, &[]);
        if self.output.commit(id, store, last, publish)?.is_some() {
            tracing::info!(keyspace = keyspace.name(), bytes, "a store is rewritten");
        }
        Ok(())
    }
}

/// Gives `result` to the callers, once the files that are no longer needed are removed.
fn answer(
    requests: Vec<CompactionRequest>,
    result: Result<(), StorageError>,
    catalog: &Arc<Catalog>,
    completions: &mut Vec<Completion>,
) {
    if requests.is_empty() {
        return;
    }
    let (catalog, result) = (
        Arc::clone(catalog),
        result.map_err(StorageError::typed_if_no_space),
    );
    let send = move || {
        for request in requests {
            // The receiver is gone if the caller has seen an error itself.
            let _ = request.send(result.clone());
        }
    };
    completions.push(Box::new(move || catalog.after_removals(Box::new(send))));
}
