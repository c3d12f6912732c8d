//! Checks the relative order and the monotonicity of a replica's progress marks.

use std::fmt::Debug;

use kelp_raft::Inspection;
use kelp_state::{LogIndex, NodeId};
use kelp_storage::raft::LogPosition;

use super::{InvariantViolation, Mark, Order};

fn index(position: Option<LogPosition>) -> Option<LogIndex> {
    position.map(|position| position.index)
}

/// The higher of the commit indexes of the log and the core.
fn committed(now: &Inspection) -> Option<LogIndex> {
    let core = now.core_committed.filter(|_| now.reported);
    index(now.committed).max(index(core))
}

/// Checks the order of the marks in one inspection.
pub(super) fn check_order(node: NodeId, now: &Inspection) -> Result<(), InvariantViolation> {
    let snapshot = now.snapshot.filter(|_| now.reported);
    // An installed snapshot commits by itself, and the state knows of it first.
    let committed = committed(now).max(now.flushed);
    let last = index(now.last).max(index(now.purged));
    // While a snapshot is installed the log is behind, and so is its mark of what is committed.
    let is_logged = now.flushed <= index(now.committed);
    let flushed_from_log = now.flushed.filter(|_| is_logged);
    let durable = index(now.durable).max(index(now.purged));
    let orders = [
        (Order::PurgedFlushed, index(now.purged), now.flushed),
        (Order::SnapshotFlushed, index(snapshot), now.flushed),
        (Order::FlushedWritten, now.flushed, now.written),
        (Order::FlushedDurable, flushed_from_log, durable),
        (Order::AppliedWritten, now.applied, now.written),
        (Order::WrittenCommitted, now.written, committed),
        (Order::CommittedLast, index(now.committed), last),
    ];
    for (order, lower, upper) in orders {
        if lower > upper {
            return Err(InvariantViolation::OutOfOrder {
                node,
                order,
                lower,
                upper,
            });
        }
    }
    Ok(())
}

/// Checks that no mark decreased between two inspections of one process.
pub(super) fn check_forward(
    node: NodeId,
    before: &Inspection,
    now: &Inspection,
) -> Result<(), InvariantViolation> {
    forward(node, Mark::Vote, &before.vote, &now.vote)?;
    forward(
        node,
        Mark::Committed,
        &index(before.committed),
        &index(now.committed),
    )?;
    forward(node, Mark::Applied, &before.applied, &now.applied)?;
    forward(node, Mark::Stamp, &before.stamp, &now.stamp)?;
    forward(node, Mark::Flushed, &before.flushed, &now.flushed)?;
    forward(
        node,
        Mark::Purged,
        &index(before.purged),
        &index(now.purged),
    )?;
    if before.reported && now.reported {
        forward(node, Mark::Term, &before.term, &now.term)?;
        forward(
            node,
            Mark::DurableVote,
            &before.durable_vote,
            &now.durable_vote,
        )?;
        let (core_before, core) = (index(before.core_committed), index(now.core_committed));
        forward(node, Mark::Committed, &core_before, &core)?;
    }
    Ok(())
}

fn forward<T: PartialOrd + Debug>(
    node: NodeId,
    mark: Mark,
    before: &T,
    now: &T,
) -> Result<(), InvariantViolation> {
    if now >= before {
        return Ok(());
    }
    Err(InvariantViolation::WentBack {
        node,
        mark,
        expected: format!("{before:?}"),
        found: format!("{now:?}"),
    })
}
