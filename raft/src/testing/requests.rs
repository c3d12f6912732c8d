//! The writes of tests, and ways to propose them.

use std::time::Duration;

use kelp_state::testing::commands;
use kelp_state::{EntryBuilder, EntryOutcome, Operation, SubBatch, SubBatchId};

use crate::base::error::ProposeError;
use crate::replica::{Proposal, Raft};

/// How long one attempt of a client may take, in virtual time.
const ATTEMPT: Duration = Duration::from_secs(2);

pub(crate) fn put(key: &str, value: &str) -> Operation {
    Operation::put(key.to_owned().into(), value.to_owned().into())
}

pub(crate) fn sub_batch(id: SubBatchId, operations: &[Operation]) -> SubBatch {
    kelp_state::testing::sub_batch(id, 1, &commands(operations))
}

/// Proposes an entry of `sub_batch` without waiting for its outcome.
pub(crate) async fn propose(raft: &Raft, sub_batch: &SubBatch) -> Result<Proposal, ProposeError> {
    let mut builder = EntryBuilder::new();
    builder.push(sub_batch.clone()).unwrap();
    raft.propose(builder.finish(raft.now_stamp())).await
}

/// Proposes once; `None` when there is no outcome in time.
pub(crate) async fn attempt(raft: &Raft, sub_batch: &SubBatch) -> Option<EntryOutcome> {
    raft.clock_known().await;
    let proposal = propose(raft, sub_batch).await.ok()?;
    tokio::time::timeout(ATTEMPT, proposal).await.ok()?.ok()
}
