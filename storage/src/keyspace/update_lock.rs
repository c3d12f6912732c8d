//! The update lock: one flush, rewrite or bulk load at a time changes a keyspace's flushed data.
//!
//! Jobs never block on it. A flush only tries it. The others queue for it and so come first.
//! A rewrite copies without the lock, and tracks what the flushes change meanwhile.

use std::collections::VecDeque;

use super::Keyspace;
use super::sources::Sources;
use crate::base::error::StorageError;
use crate::base::event;
use crate::base::kind::KeyspaceKind;
use crate::base::sync::{Mutex, MutexGuard, lock, mpsc};
use crate::entries::sequence_number::SequenceNumber;
use crate::tables::stores::ChangedKeys;
use crate::tables::version::Version;

pub(super) struct UpdateLock(Mutex<State>);

/// Invariant: `waiters` is empty unless `is_held`.
#[derive(Default)]
struct State {
    is_held: bool,
    /// The rewrite job, and the threads that finish a bulk load.
    waiters: VecDeque<Box<dyn FnOnce(UpdateGuard) + Send>>,
    /// What the [`ChangeTracker`] has not taken yet, if there is one.
    changed: Option<ChangedKeys>,
    /// The last write of the newest flush that may have been committed in parts.
    in_parts_through: Option<SequenceNumber>,
}

/// The held lock. It can move between threads.
pub(crate) struct UpdateGuard(Keyspace);

/// Makes flushes record their keys until it is dropped.
pub(crate) struct ChangeTracker(Keyspace);

impl UpdateLock {
    /// No file says whether a tree has a part of the writes that were replayed into `sources`.
    pub(super) fn new(sources: &Sources) -> Self {
        let version = sources.version();
        let has_tree = version.options().kind() == KeyspaceKind::Tree && version.store().is_some();
        let replayed = sources
            .memtables()
            .filter(|memtable| has_tree && !memtable.is_empty());
        Self(Mutex::new(State {
            in_parts_through: replayed.map(|memtable| memtable.published()).max(),
            ..State::default()
        }))
    }
}

impl Keyspace {
    /// Takes the lock for a flush, unless it is held or the tracked keys take the memory of a
    /// memtable. The flush job is notified when that ends.
    pub(crate) fn try_lock_updates(&self) -> Option<UpdateGuard> {
        let mut state = self.updates();
        let tracked_bytes = state.changed.as_ref().map_or(0, ChangedKeys::bytes);
        if state.is_held || tracked_bytes > self.shared.limits.memtable_bytes {
            return None;
        }
        state.is_held = true;
        Some(UpdateGuard(self.detached()))
    }

    /// Queues for the lock, and returns where it arrives. Calls `notify` when it has.
    pub(crate) fn request_update_lock(&self, notify: fn(&Self)) -> mpsc::Receiver<UpdateGuard> {
        let (sender, receiver) = mpsc::channel();
        let grant = move |guard: UpdateGuard| {
            let keyspace = guard.0.clone();
            // If the receiver is gone, the guard is dropped and serves the next waiter.
            if sender.send(guard).is_ok() {
                notify(&keyspace);
            }
        };
        let mut state = self.updates();
        if std::mem::replace(&mut state.is_held, true) {
            state.waiters.push_back(Box::new(grant));
        } else {
            drop(state);
            grant(UpdateGuard(self.detached()));
        }
        receiver
    }

    /// Waits for the lock. A listener does not, because its own job may hold it.
    pub(crate) fn lock_updates(&self) -> Result<UpdateGuard, StorageError> {
        if event::is_notifying() {
            return self.try_lock_updates().ok_or(StorageError::Stalled);
        }
        let granted = self.request_update_lock(|_| {}).recv();
        Ok(granted.expect("each guard serves the next waiter"))
    }

    /// Whether the flush that holds the lock must call [`note_changed`](Self::note_changed).
    pub(crate) fn tracks_changes(&self) -> bool {
        self.updates().changed.is_some()
    }

    /// Records the keys of a flush, after it has published them.
    pub(crate) fn note_changed(&self, keys: &ChangedKeys) {
        if let Some(changed) = &mut self.updates().changed {
            changed.extend(keys);
        }
    }

    /// Call before a part of the flush of the writes up to `last` is published.
    pub(crate) fn note_flush_in_parts(&self, last: SequenceNumber) {
        let through = &mut self.updates().in_parts_through;
        *through = Some(last).max(*through);
    }

    /// Whether `version` may have a part of a flush, and so a part of a batch.
    pub(super) fn is_partial(&self, version: &Version) -> bool {
        Some(version.last_sequence()) < self.updates().in_parts_through
    }

    fn updates(&self) -> MutexGuard<'_, State> {
        lock(&self.shared.updates.0)
    }
}

impl UpdateGuard {
    /// Announces a change whose keys are not recorded.
    pub(crate) fn end_tracking(&self) {
        self.0.updates().changed = None;
    }

    /// Tracks all flushes from now on. A keyspace has one tracker at a time.
    pub(crate) fn track_changes(&self) -> ChangeTracker {
        let earlier = self.0.updates().changed.replace(ChangedKeys::default());
        assert!(earlier.is_none(), "two rewrites track one keyspace");
        ChangeTracker(self.0.clone())
    }
}

impl Drop for UpdateGuard {
    fn drop(&mut self) {
        // A flush holds the lock until it ends, in whatever way.
        self.0.flush_forecast().clear();
        let mut state = self.0.updates();
        let next = state.waiters.pop_front();
        state.is_held = next.is_some();
        drop(state);
        match next {
            Some(grant) => grant(Self(self.0.clone())),
            None => self.0.shared.control.notify(),
        }
    }
}

impl ChangeTracker {
    /// The memory of what `take` would return.
    pub(crate) fn bytes(&self) -> usize {
        self.0
            .updates()
            .changed
            .as_ref()
            .map_or(0, ChangedKeys::bytes)
    }

    /// The keys since the last call; `None` after a change that was not tracked. A version that is
    /// read after the call has these changes.
    pub(crate) fn take(&self) -> Option<ChangedKeys> {
        let changed = self.0.updates().changed.as_mut().map(std::mem::take);
        self.0.shared.control.notify();
        changed
    }
}

impl Drop for ChangeTracker {
    fn drop(&mut self) {
        self.0.updates().changed = None;
        self.0.shared.control.notify();
    }
}
