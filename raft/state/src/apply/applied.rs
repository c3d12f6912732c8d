//! The result of applying an entry, and the states between its sub-batches.

use bytes::Bytes;
use kelp_storage::{ReadView, Written};

use crate::changes::Change;
use crate::model::{ChainHash, EntryOutcome, Revision, SubBatchId};
use crate::state::StateView;

/// The result of applying one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedEntry {
    /// The replies, to be sent once the batch is visible.
    pub outcome: EntryOutcome,
    /// The entry's sub-batches in order, as many as there are outcomes.
    pub sub_batches: Vec<AppliedSubBatch>,
    /// The changes to user keys, in order.
    pub changes: Vec<Change>,
    /// The chain hash after this entry.
    pub chain: ChainHash,
    /// The length of the batch after this entry.
    pub operation_count: usize,
    /// The range that every replica must hash as of this entry.
    pub hash_range: Option<HashRange>,
}

/// A range of the state that is to be hashed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HashRange {
    /// The byte limit, which the last record may exceed.
    pub bytes_max: u32,
    /// The engine key to start at; empty: the first key.
    pub from: Bytes,
}

impl AppliedEntry {
    /// The state right after the entry, once the batch is written.
    pub fn view(&self, written: &Written) -> ReadView {
        view_after(self.operation_count, written)
    }
}

/// Where the effects of one sub-batch end within the batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AppliedSubBatch {
    /// The sub-batch id.
    pub id: SubBatchId,
    /// The operations in the batch up to and including its own: the state right after it is the one
    /// at sequence number `first + operation_count - 1`. Never 0.
    pub operation_count: usize,
    /// Changes up to and including this sub-batch have at most this revision; later ones exceed it.
    pub last_revision: Revision,
}

impl AppliedSubBatch {
    /// The state right after it, once the batch is written.
    pub fn view(&self, written: &Written) -> StateView {
        let view = view_after(self.operation_count, written);
        StateView::within_entry(view, self.last_revision)
    }
}

/// The state after the first `operation_count` operations of a batch.
fn view_after(operation_count: usize, written: &Written) -> ReadView {
    let last = u64::try_from(operation_count).expect("a batch is bounded") - 1;
    written.view_at(written.first.advanced_by(last))
}
