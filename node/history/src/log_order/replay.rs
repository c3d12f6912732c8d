//! The whole log, executed by the model.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelp_state::reference::{Executed, KeyChange, ReferenceModel};
use kelp_state::{Entry, OperationRef, Revision, SubBatchId, SubBatchOutcome, Term};

use super::LoggedEntry;
use super::expected::Expected;
use super::key_versions::KeyVersions;
use super::plain::plain;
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
        let mut model = ReferenceModel::default();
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

    fn run_entry(&mut self, model: &mut ReferenceModel, index: u64, entry: &Entry) {
        let mut next = index << 16;
        // A read between two sub-batches can see keys expired before the first command runs, so
        // expire them at the preceding revision. No test entry is full enough to use that revision.
        self.add_versions(Revision::new(next - 1), model.tick(entry.stamp.get()));
        for sub_batch in &entry.sub_batches {
            let first = next;
            next += u64::from(sub_batch.command_count);
            let outcome = model.apply(first, sub_batch, |executed| self.add_command(executed));
            if !matches!(outcome, SubBatchOutcome::Executed(_)) {
                self.skipped.push(Skipped {
                    id: sub_batch.id,
                    first: Revision::new(first),
                    end: Revision::new(next),
                });
            }
        }
    }

    fn add_command(&mut self, executed: Executed<'_>) {
        let at = executed.revision;
        if executed.command.head.database == 0
            && let Ok(operation) = OperationRef::decode(&executed.command)
            && let Some(operation) = plain(&operation)
        {
            let expected = Expected::of(&operation, &executed);
            self.logged.push(Logged {
                at,
                operation,
                expected,
            });
        }
        self.add_versions(at, executed.changes);
    }

    /// Histories cover database 0 only.
    fn add_versions(&mut self, at: Revision, changes: Vec<KeyChange>) {
        for (_, key, value) in changes.into_iter().filter(|(database, ..)| *database == 0) {
            let versions = self.versions_by_key.entry(key);
            versions.or_insert_with(KeyVersions::new).set(at, value);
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
