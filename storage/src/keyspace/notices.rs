//! The keyspaces that the background jobs must check.
//!
//! A database may have tens of thousands of keyspaces, most of them idle. No job walks through all
//! of them: a keyspace adds itself to a set here when it changes, and the job empties the set.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};

use kelp_seams::JobHandle;

use super::{Keyspace, Shared, lock};
use crate::base::ids::KeyspaceId;
use crate::base::sync::Mutex;

/// Identifies an open keyspace. It is the ID at the open, so it survives a clear or an install.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HandleId(pub(crate) KeyspaceId);

/// The keyspaces that need a job's attention.
#[derive(Default)]
pub(crate) struct Notices {
    /// For the flush job: the list of memtables changed, or a flush was requested.
    pub(crate) memtables: KeyspaceSet,
    /// For the flush job: a caller waits for a flush or for the end of a write stall.
    pub(crate) waiters: KeyspaceSet,
    /// For the compactor: the tables changed, or a compaction was requested.
    pub(crate) tables: KeyspaceSet,
    /// For the rewrite job: a rewrite of the store is due or was requested.
    pub(crate) rewrites: KeyspaceSet,
    compactor: OnceLock<JobHandle>,
}

impl Notices {
    pub(crate) fn attach_compactor(&self, job: JobHandle) {
        let _ = self.compactor.set(job);
    }

    pub(crate) fn notify_compactor(&self) {
        if let Some(job) = self.compactor.get() {
            job.notify();
        }
    }
}

impl Keyspace {
    pub(crate) fn handle_id(&self) -> HandleId {
        self.shared.id
    }

    /// Gives notice of the data that the keyspace was opened with. Without any, no job is started.
    pub(super) fn announce(&self) {
        let (sources, notices) = (self.sources(), self.shared.control.notices());
        if sources.memtable_usage().entries > 0 {
            self.memtables_changed();
        }
        if !sources.version().is_empty() {
            notices.tables.add(self);
            notices.notify_compactor();
        }
    }

    /// Gives notice of a first write to the active memtable, or of a new list of memtables.
    pub(super) fn memtables_changed(&self) {
        let control = &self.shared.control;
        self.record_memory();
        control.notices().memtables.add(self);
        control.notify();
    }
}

/// A set of keyspaces. It does not keep them alive, because they refer to it.
#[derive(Default)]
pub(crate) struct KeyspaceSet(Mutex<BTreeMap<HandleId, Weak<Shared>>>);

impl KeyspaceSet {
    pub(crate) fn add(&self, keyspace: &Keyspace) {
        lock(&self.0).insert(keyspace.handle_id(), Arc::downgrade(&keyspace.shared));
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.0).is_empty()
    }

    /// Removes one keyspace from the set.
    pub(crate) fn pop(&self) -> Option<Keyspace> {
        let mut set = lock(&self.0);
        let shared = std::iter::from_fn(|| set.pop_first()).find_map(|(_, weak)| weak.upgrade())?;
        Some(Keyspace::of(shared))
    }

    /// Empties the set.
    pub(crate) fn take(&self) -> Vec<Keyspace> {
        let taken = std::mem::take(&mut *lock(&self.0));
        let alive = taken.values().filter_map(Weak::upgrade);
        alive.map(Keyspace::of).collect()
    }
}
