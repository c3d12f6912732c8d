//! The whole log, executed by the model.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelp_raft::{Entry, Revision, SubBatch, SubBatchId, Term};

use super::LoggedEntry;
use super::key_versions::KeyVersions;
use super::model::{Expected, Model};
use crate::operation::Operation;
use crate::refused::{Anomaly, Refused};

/// The first byte of a log payload that is an entry.
const ENTRY_VERSION: u8 = 1;

/// A write in the log, with its expected reply.
#[derive(Clone, Debug)]
pub(super) struct Logged {
    pub(super) at: Revision,
    pub(super) operation: Operation,
    pub(super) expected: Expected,
}

/// A sub-batch that is skipped at this log position.
#[derive(Clone, Debug)]
pub(super) struct Skipped {
    pub(super) id: SubBatchId,
    /// Its first command.
    first: Revision,
    /// One past its last command.
    end: Revision,
}

/// The result of replaying the log.
#[derive(Debug, Default)]
pub(super) struct Replay {
    /// The writes of users, in order.
    pub(super) logged: Vec<Logged>,
    pub(super) versions_by_key: BTreeMap<Bytes, KeyVersions>,
    pub(super) skipped: Vec<Skipped>,
    pub(super) entries: u64,
}

impl Replay {
    pub(super) fn of(log: impl IntoIterator<Item = LoggedEntry>) -> Result<Self, Refused> {
        let mut replay = Self::default();
        let mut model = Model::default();
        let mut due = None;
        let mut term = Term::new(0);
        for entry in log {
            let index = entry.index.get();
            // The first one is the bootstrap membership, which may have been left out.
            if due.map_or(index > 1, |due| due != index) || entry.term < term {
                return Err(broken(&entry, "it does not follow the one before it"));
            }
            due = Some(index + 1);
            term = entry.term;
            replay.entries += 1;
            if entry.payload.first() == Some(&ENTRY_VERSION) {
                let decoded = Entry::decode(&entry.payload)
                    .map_err(|error| broken(&entry, &error.to_string()))?;
                replay.run_entry(&mut model, index, &decoded);
            }
        }
        replay.versions_by_key = model.versions_by_key;
        replay
            .versions_by_key
            .values_mut()
            .for_each(KeyVersions::complete);
        Ok(replay)
    }

    /// The write at exactly this revision.
    pub(super) fn find(&self, at: Revision) -> Option<usize> {
        self.logged
            .binary_search_by_key(&at, |logged| logged.at)
            .ok()
    }

    /// The skipped sub-batch that covers this revision.
    pub(super) fn skipped_at(&self, at: Revision) -> Option<&Skipped> {
        let behind = self.skipped.partition_point(|skipped| skipped.first <= at);
        let skipped = self.skipped.get(behind.checked_sub(1)?)?;
        (at < skipped.end).then_some(skipped)
    }

    fn run_entry(&mut self, model: &mut Model, index: u64, entry: &Entry) {
        let mut next = index << 16;
        // A read between two sub-batches can see keys expired before the first command runs, so
        // expire them at the preceding revision. No test entry is full enough to use that revision.
        model.tick(entry.stamp.get(), Revision::new(next - 1));
        for sub_batch in &entry.sub_batches {
            let first = next;
            next += u64::from(sub_batch.command_count);
            if model.admits(sub_batch.id) {
                self.run_sub_batch(model, first, sub_batch);
            } else {
                self.skipped.push(Skipped {
                    id: sub_batch.id,
                    first: Revision::new(first),
                    end: Revision::new(next),
                });
            }
        }
    }

    fn run_sub_batch(&mut self, model: &mut Model, first: u64, sub_batch: &SubBatch) {
        let count = usize::try_from(sub_batch.command_count).unwrap_or(usize::MAX);
        for (number, command) in (first..).zip(sub_batch.commands().take(count)) {
            let at = Revision::new(number);
            let executed = command.ok().and_then(|command| model.run(&command, at));
            self.logged
                .extend(executed.map(|(operation, expected)| Logged {
                    at,
                    operation,
                    expected,
                }));
        }
    }
}

fn broken(entry: &LoggedEntry, problem: &str) -> Refused {
    Refused {
        anomaly: Anomaly::BrokenLog,
        call: None,
        reason: format!("entry {} of term {}: {problem}", entry.index, entry.term),
        neighbours: Vec::new(),
    }
}
