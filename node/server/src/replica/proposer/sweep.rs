//! Removes expired keys on all replicas.
//!
//! The replicated clock advances only with log entries. So the leader checks every [`PERIOD`] for a
//! passed deadline and only then proposes a sweep, which carries the time and removes expired keys.
//! TTLs and absolute deadlines are swept separately, since wall clocks may change. Reads do not
//! wait for it (docs/adr/0090).

use std::sync::Arc;
use std::time::Duration;

use bytes::Buf;
use kelp_seams::{Executor, blocking};
use kelp_state::{
    CommandReply, Deadline, LogIndex, Operation, ReplyStatus, SWEEP_KEYS_MAX, StateError,
};

use super::outbox::WriteOutcome;
use crate::replica::Replica;

/// Maximum time from a deadline to the removal of its key, plus the latency of one write.
const PERIOD: Duration = Duration::from_millis(100);

/// Commit timeout of one sweep.
const DEADLINE: Duration = Duration::from_secs(5);

/// Runs until the node stops.
pub(crate) async fn run(replica: Arc<Replica>, executor: Arc<dyn Executor>) {
    let mut found = [None; 2];
    // No deadline is left before these: later writes have later deadlines.
    let mut from = Deadline::FIRST;
    let mut unix_offset = 0;
    loop {
        replica.raft.ticks().next(PERIOD).await;
        if !replica.leads() {
            from = Deadline::FIRST;
            continue;
        }
        // After wall clocks go back, earlier absolute deadlines can appear again.
        let now = replica.raft.now();
        if now.unix_offset != unix_offset {
            unix_offset = now.unix_offset;
            from = Deadline::FIRST;
        }
        for (from, found) in from.iter_mut().zip(&mut found) {
            while is_due(&replica, &*executor, *from, found).await {
                match sweep(&replica, *from).await {
                    Some(left_from) => *from = left_from,
                    None => break,
                }
            }
        }
    }
}

/// The result of the last search, which holds until the next entry is applied.
#[derive(Clone, Copy)]
struct Found {
    applied: Option<LogIndex>,
    from: Deadline,
    first: Option<Deadline>,
}

/// Whether a deadline from `from` on has passed by now.
async fn is_due(
    replica: &Replica,
    executor: &dyn Executor,
    from: Deadline,
    found: &mut Option<Found>,
) -> bool {
    // Before the search, whose view is then at least as new.
    let applied = replica.raft.last_applied();
    if found.is_none_or(|found| (found.applied, found.from) != (applied, from)) {
        let state = replica.raft.state();
        *found = match blocking(executor, move || state.view().first_deadline(from)).await {
            Ok(Ok(first)) => Some(Found {
                applied,
                from,
                first,
            }),
            Ok(Err(error)) => {
                let error: &StateError = &error;
                tracing::error!(%error, "the deadlines of keys cannot be read");
                None
            }
            // The executor ends before this task does.
            Err(_) => None,
        };
    }
    let first = found.and_then(|found| found.first);
    first.is_some_and(|first| replica.raft.now().has_reached(first))
}

/// Removes a batch of expired keys. Returns the deadline to continue from, if known.
async fn sweep(replica: &Replica, from: Deadline) -> Option<Deadline> {
    let sweep = Operation::Sweep {
        from,
        count_max: SWEEP_KEYS_MAX,
    };
    match replica.execute(&sweep, DEADLINE).await {
        WriteOutcome::Done { reply, .. } if reply.status == ReplyStatus::Ok => {
            let (removed, left_from) = read(&reply)?;
            replica.proposer.metrics.count_expired(u64::from(removed));
            Some(from.with_millis(left_from))
        }
        _ => None,
    }
}

/// Layout: `docs/formats/entry.md`.
fn read(reply: &CommandReply) -> Option<(u32, u64)> {
    let mut value = &reply.value[..];
    let removed = value.try_get_u32().ok()?;
    Some((removed, value.try_get_u64().ok()?))
}
