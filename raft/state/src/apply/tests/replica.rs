//! One replica's state, without a log and without a network.

use std::ops::Bound;

use kelp_storage::Keyspace;

use super::*;
use crate::changes::Change;
use crate::state::{StateReader, StateView};
use crate::testing::keyspace;

/// A position of term 1.
pub(super) fn position(index: u64) -> LogPosition {
    crate::testing::position(1, 2, index)
}

/// An entry's outcome, and the state after each of its sub-batches.
pub(super) struct Applied {
    pub(super) outcome: EntryOutcome,
    pub(super) views: Vec<StateView>,
    pub(super) changes: Vec<Change>,
}

/// A keyspace and the applier that fills it.
pub(super) struct Replica {
    pub(super) keyspace: Keyspace,
    pub(super) applier: EntryApplier,
}

impl Replica {
    pub(super) fn new() -> Self {
        Self::on(keyspace())
    }

    pub(super) fn on(keyspace: Keyspace) -> Self {
        let applier = EntryApplier::load(&keyspace.view()).unwrap();
        Self { keyspace, applier }
    }

    /// Applies `payloads` as the next entries in one batch.
    pub(super) fn apply_together(&mut self, payloads: &[Bytes]) -> Vec<Applied> {
        let view = self.keyspace.view();
        let mut batch = IndexedBatch::new();
        let entries: Vec<_> = payloads
            .iter()
            .map(|payload| {
                let position = position(self.next_index());
                self.applier
                    .apply(position, payload, &view, &mut batch)
                    .unwrap()
            })
            .collect();
        let written = self.keyspace.write(batch.into_batch()).unwrap();
        entries
            .into_iter()
            .map(|entry| Applied {
                views: entry
                    .sub_batches
                    .iter()
                    .map(|own| own.view(&written))
                    .collect(),
                outcome: entry.outcome,
                changes: entry.changes,
            })
            .collect()
    }

    /// Applies one payload as the next entry.
    pub(super) fn apply(&mut self, payload: &Bytes) -> Applied {
        self.apply_together(std::slice::from_ref(payload)).remove(0)
    }

    /// Applies an entry with one sub-batch and returns its outcome.
    pub(super) fn send(&mut self, sub_batch: SubBatch) -> SubBatchOutcome {
        self.apply(&entry(1, vec![sub_batch]))
            .outcome
            .sub_batches
            .remove(0)
    }

    /// Executes `commands` as the sub-batch `batch` of node 1.
    pub(super) fn execute(&mut self, batch: u64, commands: &[Command]) -> Vec<CommandReply> {
        executed(self.send(sub_batch(id(1, 1, batch), 0, commands)))
    }

    /// The plain value of a key in database 0.
    pub(super) fn value(&self, key: &[u8]) -> Option<Bytes> {
        let record = self.view().get(0, key).unwrap();
        record.map(|record| record.value)
    }

    /// Every key and value, for a golden file.
    pub(super) fn joined(&self) -> Vec<u8> {
        crate::testing::golden::join(self.dump().into_iter().flat_map(<[Bytes; 2]>::from))
    }

    /// Reloads the applier from the keyspace.
    pub(super) fn restart(&mut self) {
        let loaded = EntryApplier::load(&self.keyspace.view()).unwrap();
        assert_eq!(loaded, self.applier, "the applier is what the state says");
        self.applier = loaded;
    }

    pub(super) fn next_index(&self) -> u64 {
        self.applier
            .applied()
            .map_or(0, |position| position.index.get() + 1)
    }

    pub(super) fn view(&self) -> StateView {
        StateReader::new(self.keyspace.clone()).view()
    }

    /// Every key and value.
    pub(super) fn dump(&self) -> Vec<(Bytes, Bytes)> {
        let everything = (Bound::Unbounded, Bound::Unbounded);
        self.keyspace
            .view()
            .range(everything, Direction::Forward)
            .map(|entry| entry.unwrap())
            .collect()
    }
}
