//! How many keys the state has. Nothing here is replicated, and apply does not depend on it.
//!
//! A put does not read the old value, so no write knows whether it adds a key. The applier shows
//! each batch to [`StateCounts::before_write`], which only looks at its keys (docs/adr/0051).
//!
//! `exact` counts a [`KeyScope`] once. Later it looks up the keys of the `journal` in the view of
//! that count and in the new one. The node calls [`CountUpkeep::step`] for the background work.

mod exact;
mod journal;
mod scope;
mod spans;

use std::sync::{Mutex, MutexGuard};

use kelp_storage::{IndexedBatch, Keyspace};

use crate::model::LogIndex;
use crate::state::{StateError, StateView};
use exact::{KeyScan, Tracked};
use journal::{Journal, Position};

pub use scope::KeyScope;

/// The counts of one replica's state.
///
/// Lock order: `writing`, `tracked`, `journal`. Only `writing` is held while the engine works.
pub struct StateCounts {
    keyspace: Keyspace,
    /// Held from noting a batch until it is visible.
    writing: Mutex<()>,
    /// The scopes that clients have counted, the least recently used first.
    tracked: Mutex<Vec<Tracked>>,
    journal: Mutex<Journal>,
}

impl StateCounts {
    /// Counts the `state` keyspace, whose every batch must pass [`StateCounts::before_write`].
    pub fn new(keyspace: Keyspace) -> Self {
        Self {
            keyspace,
            writing: Mutex::default(),
            tracked: Mutex::default(),
            journal: Mutex::default(),
        }
    }

    /// Notes a batch whose last entry is `applied`. The caller holds the result while it writes it.
    pub fn before_write(
        &self,
        batch: &IndexedBatch,
        applied: Option<LogIndex>,
    ) -> MutexGuard<'_, ()> {
        let writing = lock(&self.writing);
        let mut journal = lock(&self.journal);
        if journal.is_recording() {
            let before = self.keyspace.view().sequence();
            let sequence = before.advanced_by(batch.len() as u64);
            journal.add(batch, Position { applied, sequence });
        }
        writing
    }

    /// Forgets everything, after a snapshot has replaced the state.
    pub fn restart(&self) {
        let _writing = lock(&self.writing);
        let mut tracked = lock(&self.tracked);
        tracked.clear();
        *lock(&self.journal) = Journal::default();
    }

    /// Whether [`CountUpkeep::step`] has something to do.
    pub fn needs_upkeep(&self) -> bool {
        !lock(&self.tracked).is_empty() || lock(&self.journal).is_recording()
    }

    fn view(&self) -> StateView {
        StateView::new(self.keyspace.view())
    }
}

/// The background work on [`StateCounts`]. Without it, old counts retain old memtables and tables.
#[derive(Default)]
pub struct CountUpkeep {
    /// A count that no client waits for.
    scan: Option<KeyScan>,
}

impl CountUpkeep {
    /// Does a bounded piece of work, which may read the disk. Returns whether a scan is unfinished.
    pub fn step(&mut self, counts: &StateCounts) -> Result<bool, StateError> {
        counts.advance_counts()?;
        self.scan = counts.continue_scan(self.scan.take())?;
        Ok(self.scan.is_some())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex
        .lock()
        .expect("nothing panics while it holds this lock")
}

#[cfg(test)]
mod tests;
