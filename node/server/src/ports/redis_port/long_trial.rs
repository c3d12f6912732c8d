//! Runs the trial of a request within the node's memory, in two tries as a disk read does.

use std::sync::Arc;

use kelp_redis::{Outcome, Reply};
use kelp_state::StateError;
use kelp_wire::Status;
use tokio::sync::SemaphorePermit;

use super::RedisContext;
use super::execute::{Call, Executed};
use super::timeouts::{DEADLINE, REPLY_TIME_MAX};
use crate::ports::connections::SMALL_REPLY_BYTES;
use crate::ports::connections::disk_read::{ReadLimit, Shortage};
use crate::ports::failure::{Failure, Result};

/// The work budget of the first try: enough to compile a large script and to read the largest value.
const SHORT_WORK_MAX: u64 = 12 << 20;

const BUSY: &str = "this node is busy with long reads; not executed";

/// Runs `trial` once or twice on a thread that may block. It returns `None` over its limit.
pub(super) async fn within_memory<T: Send + 'static>(
    context: &RedisContext,
    reply_bytes: fn(&T) -> usize,
    trial: impl Fn(ReadLimit) -> Result<Option<T>, StateError> + Send + Sync + 'static,
) -> Result<T> {
    let (budget, trial) = (&context.port.budget, Arc::new(trial));
    let (first, limit) = (Arc::clone(&trial), ReadLimit::short(budget, SHORT_WORK_MAX));
    if let Some(outcome) = context.on_disk(move || first(limit)).await? {
        return Ok(outcome);
    }
    let busy = || shortage_failure(Shortage::Busy);
    let time_max = context.outage.time_max(REPLY_TIME_MAX);
    let permit = tokio::time::timeout(time_max, budget.long_read_permit()).await;
    let _permit = permit
        .map_err(|_| Failure::overloaded(BUSY))?
        .ok_or_else(busy)?;
    let limit = ReadLimit::long(budget);
    let Some(outcome) = context.on_disk(move || trial(limit)).await? else {
        budget.memory().count_refusal();
        return Err(shortage_failure(Shortage::TooLarge));
    };
    let bytes = reply_bytes(&outcome);
    if bytes > SMALL_REPLY_BYTES {
        // The session counts the reply when it has it. This only waits until it would fit.
        drop(budget.reserve(bytes).await.ok_or_else(busy)?);
    }
    Ok(outcome)
}

/// Waits for the turn of a read that may pass all keys.
pub(super) async fn walk_permit(context: &RedisContext) -> Result<SemaphorePermit<'_>> {
    let permit = tokio::time::timeout(DEADLINE, context.port.disk_reads.walk_permit()).await;
    permit.map_err(|_| Failure::overloaded(BUSY))
}

/// Encodes a reply from a view once it has memory. One write may wake thousands of readers.
pub(super) async fn answer_reserved(
    context: &RedisContext,
    call: &Call,
    reply: &Reply,
) -> Result<Executed> {
    let bytes = reply.bytes();
    if bytes <= SMALL_REPLY_BYTES {
        return Ok(call.answered(reply));
    }
    let share = context.port.budget.reserve(bytes).await;
    let share = share.ok_or_else(|| shortage_failure(Shortage::Busy))?;
    let mut executed = call.answered(reply);
    executed.reply = share.attach(executed.reply);
    Ok(executed)
}

/// Frees what only the execution in the log will decide, because the caller holds the outcome of its
/// trial while it waits for that.
pub(super) fn without_dropped_results(mut outcome: Outcome) -> Outcome {
    outcome.events = Vec::new();
    if outcome.needs_log && outcome.blocked.is_none() {
        outcome.reply = Reply::Null;
    }
    outcome
}

/// The error for a command that was not executed for lack of memory.
pub(super) fn shortage_failure(shortage: Shortage) -> Failure {
    match shortage {
        Shortage::Busy => Failure::overloaded(shortage.text()),
        Shortage::TooLarge => {
            Failure::new(format!("OOM {}", shortage.text())).caused_by(Status::TooLarge)
        }
    }
}
