//! Deduplication of sub-batches, and the state it needs.
//!
//! A node numbers its sub-batches without gaps within one boot and may send each of them several
//! times. Only the next one of the newest boot is executed:
//!
//! ```text
//! boot older than the newest           stale boot, no effect
//! boot newer, batch 1                  executed; the results of the older boot are dropped
//! boot newer, batch above 1            gap, no effect
//! same boot, batch = last + 1          executed; the results below its floor are dropped
//! same boot, batch above that          gap, no effect
//! same boot, floor <= batch <= last    the stored result, no effect
//! same boot, batch below the floor     executed, result forgotten, no effect
//! ```

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use kelp_seams::mutant;
use kelp_storage::{Direction, IndexedBatch, ReadView};

use crate::model::{BatchNumber, DecodeError, NodeId, SubBatchId, SubBatchOutcome};
use crate::state::{NodeProgress, StateError, StateKey};

/// What to do with a sub-batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// Execute its commands.
    Execute,
    /// Answer with the stored result.
    Stored,
    /// Answer with this outcome.
    Refuse(SubBatchOutcome),
}

/// Decides from the node's `progress`, which is `None` if the node has sent nothing yet.
pub(super) fn admit(progress: Option<&NodeProgress>, id: SubBatchId) -> Admission {
    let first_of_boot = |batch| match batch {
        BatchNumber::FIRST => Admission::Execute,
        _ => Admission::Refuse(SubBatchOutcome::Gap {
            expected: BatchNumber::FIRST,
        }),
    };
    let Some(progress) = progress else {
        return first_of_boot(id.batch);
    };
    match id.boot.cmp(&progress.boot) {
        Ordering::Less => Admission::Refuse(SubBatchOutcome::StaleBoot),
        Ordering::Greater => first_of_boot(id.batch),
        Ordering::Equal => {
            let expected = progress.last.next();
            if id.batch == progress.last && mutant!("sub_batch_twice") {
                Admission::Execute
            } else if id.batch <= progress.last {
                if id.batch >= progress.floor {
                    Admission::Stored
                } else {
                    Admission::Refuse(SubBatchOutcome::ExecutedForgotten)
                }
            } else if id.batch == expected {
                Admission::Execute
            } else {
                Admission::Refuse(SubBatchOutcome::Gap { expected })
            }
        }
    }
}

/// The progress after executing `id`. Its node still needs the replies from `floor` on.
///
/// The floor never decreases or passes `id`, whose reply is kept until the next one is executed.
pub(super) fn advance(
    progress: Option<&NodeProgress>,
    id: SubBatchId,
    floor: BatchNumber,
) -> NodeProgress {
    let floor_before = progress
        .filter(|progress| progress.boot == id.boot)
        .map_or(BatchNumber::FIRST, |progress| progress.floor);
    NodeProgress {
        boot: id.boot,
        last: id.batch,
        floor: floor.clamp(floor_before, id.batch),
    }
}

/// Writes the progress and replies of `id`, and deletes replies that are no longer needed.
pub(super) fn record(
    before: Option<&NodeProgress>,
    id: SubBatchId,
    after: &NodeProgress,
    replies: Bytes,
    batch: &mut IndexedBatch,
) {
    if let Some(before) = before {
        let dropped_until = if before.boot == after.boot {
            after.floor
        } else {
            before.last.next()
        };
        for number in before.floor.get()..dropped_until.get() {
            let dropped = SubBatchId {
                node: id.node,
                boot: before.boot,
                batch: BatchNumber::new(number),
            };
            batch.delete(StateKey::SubBatchResult(dropped).encode());
        }
    }
    batch.put(StateKey::SubBatchResult(id).encode(), replies);
    batch.put(
        StateKey::NodeProgress { node: id.node }.encode(),
        after.encode(),
    );
}

/// Reads the progress of every node, stepping over the results between them.
pub(super) fn load_nodes(view: &ReadView) -> Result<BTreeMap<NodeId, NodeProgress>, StateError> {
    let mut nodes = BTreeMap::new();
    let end = StateKey::NodeProgress {
        node: NodeId::new(u16::MAX),
    }
    .encode();
    let mut node = NodeId::new(0);
    loop {
        let start = StateKey::NodeProgress { node }.encode();
        let bounds = (Bound::Included(start), Bound::Included(end.clone()));
        let Some(entry) = view.range(bounds, Direction::Forward).next() else {
            return Ok(nodes);
        };
        let (key, value) = entry?;
        let corrupt = |source| StateError::corrupt(&key, source);
        let StateKey::NodeProgress { node: found } = StateKey::decode(&key).map_err(corrupt)?
        else {
            return Err(corrupt(DecodeError::malformed("node progress key")));
        };
        nodes.insert(found, NodeProgress::decode(&value).map_err(corrupt)?);
        let Some(next) = found.get().checked_add(1) else {
            return Ok(nodes);
        };
        node = NodeId::new(next);
    }
}
