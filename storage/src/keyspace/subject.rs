//! The interface between compaction and a keyspace.

use std::sync::Arc;

use kelp_seams::{Completion, WallMillis};

use super::Keyspace;
use super::maintenance::CompactionRequest;
use super::notices::HandleId;
use crate::base::error::StorageError;
use crate::base::kind::KeyspaceKind;
use crate::base::sync::atomic::Ordering;
use crate::tables::version::Version;

/// A keyspace as compaction sees it.
pub(crate) trait Subject: Send + Sync {
    /// For log messages.
    fn name(&self) -> &str;

    fn handle_id(&self) -> HandleId;

    /// Its newest version.
    fn version(&self) -> Arc<Version>;

    /// Compaction may remove values that have expired by this time.
    fn expired_by(&self) -> WallMillis;

    /// Makes `version` the newest one; called while no other edit can happen.
    fn publish(&self, version: &Arc<Version>);

    /// Takes the callbacks of stalled writers that give up when the disk is full.
    fn take_refused(&self) -> Vec<Completion> {
        Vec::new()
    }

    /// Takes the new requests for a full compaction.
    fn take_requests(&self) -> Vec<CompactionRequest> {
        Vec::new()
    }

    /// Reports that a rewrite of its store would free much space.
    fn suggest_rewrite(&self) {}

    /// Fails if no request can succeed any more.
    fn check(&self) -> Result<(), StorageError> {
        Ok(())
    }
}

impl Subject for Keyspace {
    fn name(&self) -> &str {
        &self.shared.name
    }

    fn handle_id(&self) -> HandleId {
        Self::handle_id(self)
    }

    fn version(&self) -> Arc<Version> {
        Arc::clone(self.sources().version())
    }

    fn expired_by(&self) -> WallMillis {
        let from_caller = || WallMillis::new(self.shared.expired_by.load(Ordering::Relaxed));
        let log = self.shared.log.as_ref();
        match log {
            Some(log) if self.sources().expires() => log.time().settled(),
            Some(_) => WallMillis::default(),
            None => from_caller(),
        }
    }

    fn publish(&self, version: &Arc<Version>) {
        self.publish_flushed(version, &[]);
    }

    fn take_refused(&self) -> Vec<Completion> {
        self.shared.stalls.take(|| self.has_room(), true)
    }

    fn take_requests(&self) -> Vec<CompactionRequest> {
        match self.kind() {
            KeyspaceKind::Lsm => self.take_compaction_requests(),
            // The rewrite job serves these.
            KeyspaceKind::Tree | KeyspaceKind::Hash => Vec::new(),
        }
    }

    fn suggest_rewrite(&self) {
        self.want_rewrite();
    }

    fn check(&self) -> Result<(), StorageError> {
        Self::check(self)
    }
}
