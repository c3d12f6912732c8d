//! One replica's state, without a log and without a network.

use std::ops::Bound;

use kelp_storage::{Keyspace, WriteBatch};

use super::*;
use crate::changes::Change;
use crate::state::{Record, StateView};
use crate::testing::redis::entry_of;
use crate::testing::{commands, keyspace};

/// The stamp of entries with Redis requests.
pub(super) const NOW: u64 = 1_800_000_000_000;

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
        let mut batch = IndexedBatch::sharing_buffers();
        let mut entries = Vec::new();
        for payload in payloads {
            let position = position(self.next_index());
            let applied = self.applier.apply(position, payload, &view, &mut batch);
            entries.push(applied.unwrap());
        }
        let written = self.keyspace.write(batch.into_batch()).unwrap();
        let view_of = |own: &AppliedSubBatch| own.view(&written);
        let applied = entries.into_iter().map(|entry| Applied {
            views: entry.sub_batches.iter().map(view_of).collect(),
            outcome: entry.outcome,
            changes: entry.changes,
        });
        applied.collect()
    }

    /// Applies one payload as the next entry.
    pub(super) fn apply(&mut self, payload: &Bytes) -> Applied {
        self.apply_together(std::slice::from_ref(payload)).remove(0)
    }

    /// Applies an entry with one sub-batch and returns its outcome.
    pub(super) fn send(&mut self, sub_batch: SubBatch) -> SubBatchOutcome {
        let mut applied = self.apply(&entry(1, vec![sub_batch]));
        applied.outcome.sub_batches.remove(0)
    }

    /// Executes `commands` as the next sub-batch of node 1.
    pub(super) fn execute(&mut self, commands: &[Command]) -> Vec<CommandReply> {
        let progress = self.applier.progress_of(NodeId::new(1));
        let batch = progress.map_or(1, |progress| progress.last.get() + 1);
        executed(self.send(sub_batch(id(1, 1, batch), 0, commands)))
    }

    /// Like `execute`, in database 0.
    pub(super) fn run(&mut self, operations: &[Operation]) -> Vec<CommandReply> {
        self.execute(&commands(operations))
    }

    /// Applies an entry with this stamp. Each earlier entry must have been a sub-batch of node 1.
    pub(super) fn run_at(&mut self, stamp: u64, operations: &[Operation]) -> Vec<CommandReply> {
        let mut applied = self.apply(&entry_of(self.next_index(), stamp, operations));
        executed(applied.outcome.sub_batches.remove(0))
    }

    /// Like `run_at` [`NOW`], without writing the batch.
    pub(super) fn trial(
        &self,
        operations: &[Operation],
    ) -> (Vec<CommandReply>, IndexedBatch, RedisEffects) {
        let (index, view) = (self.next_index(), self.keyspace.view());
        let (mut batch, mut effects) = (IndexedBatch::sharing_buffers(), RedisEffects::default());
        let (mut applier, payload) = (self.applier.clone(), entry_of(index, NOW, operations));
        let result =
            applier.apply_with_effects(position(index), &payload, &view, &mut batch, &mut effects);
        let replies = executed(result.unwrap().outcome.sub_batches.remove(0));
        (replies, batch, effects)
    }

    /// Writes directly to the state, in place of a log command.
    pub(super) fn write(&mut self, key: &StateKey, value: Bytes) {
        let mut batch = WriteBatch::new();
        batch.put(key.encode(), value);
        self.keyspace.write(batch).unwrap();
        self.applier = EntryApplier::load(&self.keyspace.view()).unwrap();
    }

    /// Writes a record of database 0 that expires at `deadline`, without an index entry.
    pub(super) fn write_expiring(&mut self, key: &'static str, value: &'static str, deadline: u64) {
        let record = Record {
            revision: Revision::new(1),
            expire_at: Some(clock(deadline)),
            value: value.into(),
        };
        let key = key.into();
        self.write(&StateKey::Record { database: 0, key }, record.encode());
    }

    /// The record of a key in database 0, which must exist.
    pub(super) fn record(&self, key: &[u8]) -> Record {
        self.view().get(0, key).unwrap().unwrap()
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
        let applied = self.applier.applied();
        applied.map_or(0, |position| position.index.get() + 1)
    }

    pub(super) fn view(&self) -> StateView {
        StateView::new(self.keyspace.view())
    }

    /// Every key and value.
    pub(super) fn dump(&self) -> Vec<(Bytes, Bytes)> {
        let everything = (Bound::Unbounded, Bound::Unbounded);
        let rows = self.keyspace.view().range(everything, Direction::Forward);
        rows.map(Result::unwrap).collect()
    }
}
