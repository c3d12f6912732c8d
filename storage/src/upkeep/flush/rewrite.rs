//! Copies a store into a new file, without its free space and its expired values.
//!
//! This is what returns disk space after large deletes. A store for whose copy the disk has no space
//! [shrinks](super::shrink) in place instead. The compactor, a flush on a full disk or
//! [`Keyspace::compact`] asks for it. It is not retried: they ask again after the next flush.

use std::sync::Arc;

use kelp_seams::{Completion, WallMillis};

use super::run::STEP_BYTES;
use super::shrink::Shrink;
use super::store_output::StoreOutput;
use crate::base::error::StorageError;
use crate::entries::expiring::has_expired;
use crate::entries::internal_key::Kind;
use crate::entries::range_tombstone::RangeSet;
use crate::keyspace::Keyspace;
use crate::keyspace::maintenance::CompactionRequest;
use crate::keyspace::subject::Subject;
use crate::tables::catalog::Catalog;
use crate::tables::stores::{Store, StoreCursor};
use crate::tables::version::Version;

/// A copy is synced in pieces of this size, so that no flush waits long for its last sync.
const SYNC_BYTES: usize = 32 << 20;

/// A running rewrite. Its keyspace is not flushed meanwhile.
pub(super) struct Rewrite {
    keyspace: Keyspace,
    method: Method,
    /// The callers that wait for it.
    requests: Vec<CompactionRequest>,
}

enum Method {
    Copy(Box<StoreCopy>),
    Shrink(Shrink),
}

struct StoreCopy {
    /// It stays the newest version unless the keyspace is cleared or dropped.
    version: Arc<Version>,
    cursor: Box<dyn StoreCursor>,
    expired_by: WallMillis,
    output: StoreOutput,
    copied_bytes: usize,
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
        let expired_bytes = meta.expiry.expired_bytes(expired_by);
        let kept = meta.root.used_bytes.saturating_sub(expired_bytes);
        let has_space = kept <= space.merge_bytes_max(0);
        let is_asked = !requests.is_empty();
        let is_wanted = is_asked
            || store.is_worth_rewriting(expired_by)
            || Self::frees_short_disk(store, catalog);
        // Only a copy removes expired values.
        let may_shrink = store.is_worth_shrinking() || is_asked && expired_bytes == 0;
        let method = if is_wanted && !has_space && may_shrink {
            Method::Shrink(Shrink::default())
        } else if is_asked || is_wanted && has_space {
            Method::Copy(Box::new(StoreCopy {
                cursor: store.walk(),
                output: StoreOutput::new(catalog, store.meta().kind, None, RangeSet::default()),
                version,
                expired_by,
                copied_bytes: 0,
            }))
        } else {
            return None;
        };
        Some(Box::new(Self {
            keyspace,
            method,
            requests,
        }))
    }

    /// Whether a nearly full disk needs the space that is free within `store`.
    pub(super) fn frees_short_disk(store: &Store, catalog: &Catalog) -> bool {
        store.is_worth_shrinking() && catalog.space().is_nearly_short()
    }

    pub(super) fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    /// Does the next piece. Returns itself if it is not finished.
    pub(super) fn step(
        mut self: Box<Self>,
        catalog: &Arc<Catalog>,
        completions: &mut Vec<Completion>,
    ) -> Option<Box<Self>> {
        let keyspace = &self.keyspace;
        let is_done = keyspace.check().and_then(|()| match &mut self.method {
            Method::Copy(copy) => copy.step(keyspace, catalog),
            Method::Shrink(shrink) => shrink.round(keyspace, catalog),
        });
        if matches!(is_done, Ok(false)) {
            return Some(self);
        }
        if let (Err(error), Some(store)) = (&is_done, keyspace.version().store()) {
            store.note_failed_rewrite();
            tracing::warn!(keyspace = keyspace.name(), %error, "cannot rewrite a store");
        }
        // It holds the old file, whose removal the callers wait for.
        drop(self.method);
        answer(self.requests, is_done.map(drop), catalog, completions);
        None
    }
}

impl StoreCopy {
    /// Copies the next piece, and commits after the last. Returns whether it has ended.
    fn step(&mut self, keyspace: &Keyspace, catalog: &Catalog) -> Result<bool, StorageError> {
        if !Arc::ptr_eq(&keyspace.version(), &self.version) {
            return Ok(true);
        }
        // A store that fits one piece may use the log's disk space.
        if self.copied_bytes > 0 && catalog.space().has_only_log_space() {
            return Err(StorageError::DiskFull { is_visible: false });
        }
        let synced_pieces = self.copied_bytes / SYNC_BYTES;
        if self.copy_some()? {
            return self.commit(keyspace).map(|()| true);
        }
        if self.copied_bytes / SYNC_BYTES > synced_pieces {
            self.output.sync()?;
        }
        Ok(false)
    }

    /// Returns whether all entries are copied.
    fn copy_some(&mut self) -> Result<bool, StorageError> {
        let end = self.copied_bytes + STEP_BYTES;
        while self.copied_bytes < end {
            let Some((key, change)) = self.cursor.next()? else {
                return Ok(true);
            };
            let (kind, value) = change.into_stored();
            if kind != Kind::PutUntil || !has_expired(&value, self.expired_by) {
                self.output.add(&key, kind, &value)?;
            }
            self.copied_bytes += key.len() + value.len();
        }
        Ok(false)
    }

    fn commit(&mut self, keyspace: &Keyspace) -> Result<(), StorageError> {
        let store = self.output.finish()?;
        let bytes = store.meta().root.file_bytes;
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
