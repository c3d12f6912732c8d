//! The leader's queue of sub-batches and of the senders that wait for their outcomes.
//!
//! A node resends a sub-batch after a link failure. While the first copy is queued or being
//! committed, a duplicate is dropped and gets the first one's outcome. So late replies add no
//! duplicates to the log, and each node queues at most its window.

use std::collections::VecDeque;
use std::collections::btree_map::{BTreeMap, Entry};

use kelp_raft::SendPermit;
use kelp_state::{
    BatchNumber, Boot, COMMAND_BYTES_MAX, EntryBuilder, EntryOutcome, NodeId, SubBatch, SubBatchId,
};
use tokio::sync::oneshot;

use super::packer::{SubmitError, SubmitResult};
use super::resends_late_writes;

/// A sub-batch submitted to the packer.
pub(super) struct Submission {
    pub(super) sub_batch: SubBatch,
    /// Claimed when it is packed.
    pub(super) permit: SendPermit,
    pub(super) answer: oneshot::Sender<SubmitResult>,
}

/// An entry to be proposed.
pub(super) struct Packed {
    pub(super) entry: EntryBuilder,
    pub(super) contents: Contents,
}

/// The sub-batches of an entry.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) sub_batches: Vec<SubBatchCopy>,
    pub(super) command_count: u64,
    /// Whether it is over [`COMMAND_BYTES_MAX`].
    pub(super) is_large: bool,
}

/// One copy of a sub-batch, identified by its permit.
pub(super) struct SubBatchCopy {
    pub(super) id: SubBatchId,
    permit: SendPermit,
}

struct Waiting {
    sub_batch: SubBatch,
    permit: SendPermit,
}

struct Awaited {
    /// The permit of the copy that is queued or in the log.
    permit: SendPermit,
    command_count: u32,
    answer: oneshot::Sender<SubmitResult>,
}

/// Invariants:
/// - Each sub-batch in `waiting` that was not withdrawn is in `awaited`, with the same permit.
///   Test: `a_copy_gets_the_outcome_of_the_one_that_waits_or_is_in_the_log`.
///   Test: `a_withdrawn_sub_batch_is_refused_and_its_next_version_is_not`.
/// - `command_count` is the sum over `waiting`. Asserted in `pack`.
#[derive(Default)]
pub(super) struct Queue {
    waiting: VecDeque<Waiting>,
    /// The reply channels of queued and packed sub-batches.
    awaited: BTreeMap<SubBatchId, Awaited>,
    command_count: u64,
}

impl Queue {
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Commands that wait.
    pub(super) fn command_count(&self) -> u64 {
        self.command_count
    }

    /// The node of each sub-batch that waits.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.waiting.iter().map(|waiting| waiting.sub_batch.id.node)
    }

    /// Whether a sub-batch of `node` waits.
    pub(super) fn has_queued(&self, node: NodeId) -> bool {
        self.nodes().any(|queued| queued == node)
    }

    /// The commands without an outcome, of the process that has sent `id`.
    pub(super) fn outstanding_with(&self, id: SubBatchId) -> usize {
        let at = |batch| SubBatchId {
            batch: BatchNumber::new(batch),
            ..id
        };
        let awaited = self.awaited.range(at(0)..=at(u64::MAX));
        awaited
            .map(|(_, awaited)| awaited.command_count as usize)
            .sum()
    }

    /// Whether the next entry will be large.
    pub(super) fn is_next_large(&self) -> bool {
        let next = self.waiting.front();
        next.is_some_and(|next| next.sub_batch.encoded_bytes() > COMMAND_BYTES_MAX)
    }

    /// Adds a sub-batch at the end, unless a copy of it is here.
    pub(super) fn push(&mut self, next: Submission) {
        let Submission {
            sub_batch,
            permit,
            answer,
        } = next;
        let id = sub_batch.id;
        if !resends_late_writes()
            && let Some(awaited) = self.awaited.get_mut(&id)
            && awaited.permit.claim()
        {
            let (answer, result) = if permit.claim() {
                // The sender of the first copy has timed out or lost its link.
                let earlier = std::mem::replace(&mut awaited.answer, answer);
                (earlier, Err(SubmitError::Unknown))
            } else {
                (answer, Err(SubmitError::Overloaded))
            };
            let _ = answer.send(result);
            return;
        }
        self.forget_before(id);
        self.command_count += u64::from(sub_batch.command_count);
        let awaited = Awaited {
            permit: permit.clone(),
            command_count: sub_batch.command_count,
            answer,
        };
        if let Some(earlier) = self.awaited.insert(id, awaited) {
            let _ = earlier.answer.send(Err(error_of(&earlier.permit)));
        }
        self.waiting.push_back(Waiting { sub_batch, permit });
    }

    /// Drops the node's sub-batches from earlier boots, so that restarts cannot fill the queue.
    fn forget_before(&mut self, SubBatchId { node, boot, .. }: SubBatchId) {
        let first = |boot| SubBatchId {
            node,
            boot,
            batch: BatchNumber::new(0),
        };
        let mut earlier = self.awaited.range(first(Boot::new(0))..first(boot));
        if earlier.next().is_none() {
            return;
        }
        let (awaited, command_count) = (&mut self.awaited, &mut self.command_count);
        self.waiting.retain(|waiting| {
            let id = waiting.sub_batch.id;
            let is_kept = id.node != node || id.boot >= boot;
            if !is_kept {
                *command_count -= u64::from(waiting.sub_batch.command_count);
                awaited.remove(&id);
            }
            is_kept
        });
    }

    /// Takes as many sub-batches as fit into one entry.
    pub(super) fn pack(&mut self) -> Packed {
        let mut entry = EntryBuilder::new();
        let mut contents = Contents::default();
        while let Some(next) = self
            .waiting
            .pop_front_if(|next| entry.fits(&next.sub_batch))
        {
            let Waiting { sub_batch, permit } = next;
            let (id, command_count) = (sub_batch.id, u64::from(sub_batch.command_count));
            self.command_count -= command_count;
            if permit.claim() {
                contents.command_count += command_count;
                contents.sub_batches.push(SubBatchCopy { id, permit });
                entry.push(sub_batch).expect("it was just found to fit");
            } else {
                // The sender has withdrawn it.
                self.answer(&SubBatchCopy { id, permit }, Err(SubmitError::Overloaded));
            }
        }
        assert!(
            !self.is_empty() || self.command_count == 0,
            "an empty queue counts {} commands",
            self.command_count
        );
        contents.is_large = entry.bytes() > COMMAND_BYTES_MAX;
        Packed { entry, contents }
    }

    /// Reports the outcomes of a packed entry.
    pub(super) fn settle(
        &mut self,
        contents: Contents,
        outcome: Result<EntryOutcome, SubmitError>,
    ) {
        let sub_batches = contents.sub_batches.into_iter();
        match outcome {
            Ok(EntryOutcome {
                index,
                sub_batches: outcomes,
                ..
            }) => {
                for (copy, outcome) in sub_batches.zip(outcomes) {
                    self.answer(&copy, Ok((outcome, index)));
                }
            }
            Err(error) => sub_batches.for_each(|copy| self.answer(&copy, Err(error.clone()))),
        }
    }

    /// Reports a copy's outcome, unless a later version replaced it. A dropped receiver means a
    /// broken link, after which the sub-batch is resent.
    fn answer(&mut self, copy: &SubBatchCopy, result: SubmitResult) {
        if let Entry::Occupied(awaited) = self.awaited.entry(copy.id)
            && awaited.get().permit.is_same(&copy.permit)
        {
            let _ = awaited.remove().answer.send(result);
        }
    }
}

/// The error for a replaced copy.
fn error_of(permit: &SendPermit) -> SubmitError {
    if permit.claim() {
        SubmitError::Unknown
    } else {
        SubmitError::Overloaded
    }
}

#[cfg(test)]
mod tests;
