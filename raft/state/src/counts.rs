//! How many keys and bytes the state has. Nothing here is replicated, and apply does not depend on it.
//!
//! A put does not read the old value, so no write knows whether it adds a key. The applier shows
//! each batch to [`StateCounts::before_write`], which reads nothing else (docs/adr/0050).
//!
//! - `exact` counts a [`KeyScope`] once. Later it looks up the keys of the `journal` in the view of
//!   that count and in the new one.
//! - `estimates` keeps `samples` of the rows in memory, and a read of them touches no disk.
//! - `usage` finds the largest keys and the bytes by prefix, from those samples and from `largest`.
//!
//! The node calls [`CountUpkeep::step`] for the background work of both. For the same reason no put
//! knows whether it leaves rows behind; `replaced` notes the keys where it may.

mod deleted_ranges;
mod estimates;
mod exact;
mod journal;
mod largest;
mod replaced;
mod sample;
mod samples;
mod scope;
mod spans;
mod usage;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use kelp_redis::{Event, Lookups};
use kelp_storage::{IndexedBatch, Keyspace};

use crate::apply::EntryApplier;
use crate::state::{StateError, StateView};
use estimates::Estimates;
use exact::{KeyScan, Tracked};
use journal::{Journal, Position};

pub use estimates::Estimate;
pub use samples::{DatabaseCounts, IndexSample, SlotCounts};
pub use scope::KeyScope;
pub use usage::{KeySize, PrefixSize, Sizes, UsageDeadlines, UsageScope};

/// The counts of one replica's state.
///
/// Lock order: `writing`, `tracked`, then one of the others. Only `writing` is held while the engine works.
pub struct StateCounts {
    keyspace: Keyspace,
    /// Held from noting a batch until it is visible.
    writing: Mutex<()>,
    /// The scopes that clients have counted, the least recently used first.
    tracked: Mutex<Vec<Tracked>>,
    journal: Mutex<Journal>,
    estimates: Mutex<Estimates>,
    totals: Mutex<AppliedTotals>,
    surplus_bytes: Arc<AtomicU64>,
}

/// What the entries have done that this replica has applied since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppliedTotals {
    /// Keys that were removed or replaced after their deadline.
    pub expired_keys: u64,
    /// Keys that were removed for `maxmemory`.
    pub evicted_keys: u64,
    /// The reads within scripts and transactions that write. Only one replica counts each.
    pub lookups: Lookups,
}

impl StateCounts {
    /// Counts the `state` keyspace, whose every batch must pass [`StateCounts::before_write`].
    pub fn new(keyspace: Keyspace) -> Self {
        let view = keyspace.view();
        let is_empty = view.is_cached_only() && view.sequence().get() == 0;
        Self {
            keyspace,
            writing: Mutex::default(),
            tracked: Mutex::default(),
            journal: Mutex::default(),
            estimates: Mutex::new(Estimates::new(is_empty)),
            totals: Mutex::default(),
            surplus_bytes: Arc::default(),
        }
    }

    /// Notes the batch that `entries` has filled last. The caller holds the result while
    /// it writes the batch. What `is_replay` repeats from an earlier boot is not in the totals.
    pub fn before_write(
        &self,
        batch: &IndexedBatch,
        entries: &EntryApplier,
        is_replay: bool,
    ) -> MutexGuard<'_, ()> {
        let writing = lock(&self.writing);
        let expired_count = lock(&self.estimates).add(batch, entries.time());
        if expired_count > 0 && !is_replay {
            let mut totals = lock(&self.totals);
            totals.expired_keys = totals.expired_keys.saturating_add(expired_count);
        }
        let mut journal = lock(&self.journal);
        if journal.is_recording() {
            let before = self.keyspace.view().sequence();
            let sequence = before.advanced_by(batch.len() as u64);
            let applied = entries.applied().map(|position| position.index);
            journal.add(batch, Position { applied, sequence });
        }
        writing
    }

    /// Adds the effects of a new entry to the totals.
    pub fn add_effects(&self, events: &[Event], lookups: Lookups) {
        for event in events {
            if let Event::Evicted { count } = event {
                lock(&self.totals).evicted_keys += count;
            }
        }
        if lookups != Lookups::default() {
            lock(&self.totals).lookups += lookups;
        }
    }

    /// Notes that a request has stored this much more than it has sent.
    pub fn note_surplus(&self, bytes: u64) {
        self.surplus_bytes.fetch_max(bytes, Ordering::Relaxed);
    }

    /// The largest such surplus. Its reader lowers it as time passes.
    pub fn surplus_bytes(&self) -> &Arc<AtomicU64> {
        &self.surplus_bytes
    }

    /// The totals, which never decrease.
    pub fn totals(&self) -> AppliedTotals {
        *lock(&self.totals)
    }

    /// Forgets all but the totals, after a snapshot has replaced the state.
    pub fn restart(&self) {
        let _writing = lock(&self.writing);
        let mut tracked = lock(&self.tracked);
        tracked.clear();
        *lock(&self.journal) = Journal::default();
        lock(&self.estimates).restart();
    }

    /// Whether [`CountUpkeep::step`] has something to do.
    pub fn needs_upkeep(&self) -> bool {
        let has_counts = !lock(&self.tracked).is_empty() || lock(&self.journal).is_recording();
        has_counts || lock(&self.estimates).needs_upkeep()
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
    /// Does a bounded piece of work, which may read the disk. Returns whether more is left.
    pub fn step(&mut self, counts: &StateCounts) -> Result<bool, StateError> {
        counts.advance_counts()?;
        self.scan = counts.continue_scan(self.scan.take())?;
        let is_walking = match counts.begin_walk_step() {
            Some(step) => counts.finish_walk_step(step)?,
            None => false,
        };
        Ok(is_walking || self.scan.is_some())
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex
        .lock()
        .expect("nothing panics while it holds this lock")
}

#[cfg(test)]
mod tests;
