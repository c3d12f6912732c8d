//! Copies a store into a new file, while flushes continue to update the old one.
//!
//! ```text
//! all entries --> the keys flushed meanwhile --> ... --> the last such keys, under the lock --> commit
//! ```
//!
//! No manifest names the new file before the commit, so a crash or a failure loses only the work.

use std::sync::Arc;

use kelp_seams::WallMillis;

use super::Progress;
use crate::base::error::StorageError;
use crate::base::ids::KeyspaceId;
use crate::entries::batch::Change;
use crate::entries::expiring::has_expired;
use crate::entries::internal_key::Kind;
use crate::entries::range_tombstone::RangeSet;
use crate::keyspace::Keyspace;
use crate::keyspace::subject::Subject;
use crate::keyspace::update_lock::{ChangeTracker, UpdateGuard};
use crate::tables::catalog::Catalog;
use crate::tables::stores::{ChangedKeys, Store, StoreCursor};
use crate::upkeep::flush::STEP_BYTES;
use crate::upkeep::store_output::StoreOutput;

/// A copy is synced in pieces of this size, so that no sync of the log waits behind a large one.
const SYNC_BYTES: usize = 32 << 20;

pub(super) struct StoreCopy {
    id: KeyspaceId,
    expired_by: WallMillis,
    /// `None` only during a step.
    pass: Option<Pass>,
    output: StoreOutput,
    tracker: ChangeTracker,
    copied_bytes: usize,
    /// The size of the keys of the last pass.
    changed_bytes: usize,
}

enum Pass {
    All(Box<dyn StoreCursor>),
    /// These keys are copied from this state of the old file.
    Changed(ChangedKeys, Arc<Store>),
    /// The durable result of the last pass.
    Finished(Store),
}

impl StoreCopy {
    /// `store` is the newest state of keyspace `id`.
    pub(super) fn new(
        catalog: &Arc<Catalog>,
        id: KeyspaceId,
        store: &Store,
        expired_by: WallMillis,
        lock: &UpdateGuard,
    ) -> Self {
        Self {
            id,
            expired_by,
            pass: Some(Pass::All(store.walk())),
            output: StoreOutput::new(catalog, store.meta().kind, None, RangeSet::default()),
            tracker: lock.track_changes(),
            copied_bytes: 0,
            changed_bytes: usize::MAX,
        }
    }

    /// Copies the next piece, or commits after the last.
    pub(super) fn step(
        &mut self,
        keyspace: &Keyspace,
        catalog: &Catalog,
        is_locked: bool,
    ) -> Result<Progress, StorageError> {
        if keyspace.version().id() != self.id {
            return Ok(Progress::Done);
        }
        let mut pass = self.pass.take().expect("a failed copy is dropped");
        let before = self.copied_bytes;
        let is_copied = match pass {
            Pass::Finished(copy) => return self.after_pass(copy, keyspace, is_locked),
            // A store that fits one piece may use the log's disk space.
            _ if before > 0 && catalog.space().has_only_log_space() => {
                return Err(StorageError::DiskFull { is_visible: false });
            }
            Pass::All(ref mut cursor) => self.copy_entries(&mut **cursor)?,
            Pass::Changed(ref mut keys, ref source) => self.copy_keys(keys, source)?,
        };
        if is_copied {
            pass = Pass::Finished(self.output.finish()?);
        } else if self.copied_bytes / SYNC_BYTES > before / SYNC_BYTES {
            self.output.sync()?;
        }
        self.pass = Some(pass);
        Ok(Progress::More)
    }

    /// Copies a piece, and returns whether it was the last.
    fn copy_entries(&mut self, cursor: &mut dyn StoreCursor) -> Result<bool, StorageError> {
        let end = self.copied_bytes + STEP_BYTES;
        while self.copied_bytes < end {
            if !cursor.advance()? {
                return Ok(true);
            }
            let (key, kind, value) = cursor.entry();
            if kind != Kind::PutUntil || !has_expired(value, self.expired_by) {
                self.output.add(key, kind, value)?;
            }
            self.copied_bytes += key.len() + value.len();
        }
        Ok(false)
    }

    /// Like `copy_entries`, for the changed `keys`.
    fn copy_keys(&mut self, keys: &mut ChangedKeys, source: &Store) -> Result<bool, StorageError> {
        let end = self.copied_bytes + STEP_BYTES;
        while self.copied_bytes < end {
            let Some(key) = keys.pop() else {
                return Ok(true);
            };
            let (kind, value) = source.get(key)?.unwrap_or(Change::Delete).into_stored();
            self.output.add(key, kind, &value)?;
            self.copied_bytes += key.len() + value.len();
        }
        Ok(false)
    }

    /// Begins the next pass, or commits `copy` if it lacks nothing.
    fn after_pass(
        &mut self,
        copy: Store,
        keyspace: &Keyspace,
        is_locked: bool,
    ) -> Result<Progress, StorageError> {
        // Flushes continue as long as each pass halves the rest, so there are few passes.
        if !is_locked && !(1..=self.changed_bytes / 2).contains(&self.tracker.bytes()) {
            self.pass = Some(Pass::Finished(copy));
            return Ok(Progress::NeedsLock);
        }
        let Some(mut keys) = self.tracker.take() else {
            return Ok(Progress::Restart);
        };
        let version = keyspace.version();
        let Some(source) = version.store().filter(|_| version.id() == self.id) else {
            return Ok(Progress::Done);
        };
        if is_locked && keys.is_empty() {
            let (bytes, last) = (copy.meta().root.file_bytes, version.last_sequence());
            let publish = |version: &Arc<_>| keyspace.publish_flushed(version, &[]);
            if self.output.commit(self.id, copy, last, publish)?.is_some() {
                tracing::info!(keyspace = keyspace.name(), bytes, "a store is rewritten");
            }
            return Ok(Progress::Done);
        }
        self.changed_bytes = keys.bytes();
        keys.sort();
        self.output.amend(&copy, keys.deleted().clone())?;
        self.pass = Some(Pass::Changed(keys, Arc::clone(source)));
        Ok(Progress::More)
    }
}
