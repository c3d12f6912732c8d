//! Counts of a state that real entries have written, compared with scans.

mod estimates;
mod exact;
mod replaced;
mod usage;

use kelp_redis::Rules;
use kelp_storage::IndexedBatch;

use super::*;
use crate::model::{Deadline, Operation, SWEEP_KEYS_MAX};
use crate::state::ScanRange;
use crate::testing::operations::{clock, raise, remove, set, sweep};
use crate::testing::redis::{FlushedState, redis};
use crate::testing::{entry, first_with, id, position, sub_batch};

/// A state with its counts.
struct Counted {
    state: FlushedState,
    counts: StateCounts,
    applier: EntryApplier,
    /// The stamp of the next entry.
    now: u64,
}

impl Counted {
    fn new() -> Self {
        let mut counted = Self::on(FlushedState::default(), 1_800_000_000_000);
        counted.apply(&[raise(first_with(Rules::has_pages))]);
        counted
    }

    fn on(state: FlushedState, now: u64) -> Self {
        Self {
            counts: StateCounts::new(state.keyspace.clone()),
            applier: EntryApplier::load(&state.keyspace.view()).unwrap(),
            state,
            now,
        }
    }

    fn restarted(self) -> Self {
        Self::on(self.state.reopened(), self.now)
    }

    fn apply(&mut self, operations: &[Operation]) {
        self.apply_in(0, operations);
    }

    fn apply_in(&mut self, database: u8, operations: &[Operation]) {
        let index = self.applier.applied().map_or(0, |at| at.index.get() + 1);
        let commands: Vec<_> = operations.iter().map(|own| own.command(database)).collect();
        let own = sub_batch(id(1, 1, index + 1), index + 1, &commands);
        let (at, payload) = (position(1, 1, index), entry(self.now, vec![own]));
        let (view, mut batch) = (self.state.keyspace.view(), IndexedBatch::new());
        self.applier.apply(at, &payload, &view, &mut batch).unwrap();
        let _writing = self.counts.before_write(&batch, &self.applier, false);
        self.state.keyspace.write(batch.into_batch()).unwrap();
    }

    /// Applies Redis commands that are separated by `; `.
    fn run(&mut self, lines: &str) {
        self.apply(&lines.split("; ").map(redis).collect::<Vec<_>>());
    }

    /// Applies one operation for each of the keys `key0`, `key1` and so on.
    fn for_keys(&mut self, numbers: std::ops::Range<u32>, operation: fn(String) -> Operation) {
        let keys = numbers.map(|number| format!("key{number}"));
        for chunk in keys.map(operation).collect::<Vec<_>>().chunks(1_000) {
            self.apply(chunk);
        }
    }

    fn sweep(&mut self) {
        self.apply(&[clock(0), Deadline::Date(0)].map(|from| sweep(from, SWEEP_KEYS_MAX)));
    }

    fn finish_upkeep(&self) {
        let mut upkeep = CountUpkeep::default();
        while upkeep.step(&self.counts).unwrap() {}
    }
}

fn put(key: String) -> Operation {
    set(key, "value")
}
