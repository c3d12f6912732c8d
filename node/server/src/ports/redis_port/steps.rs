//! Runs a command that is too large for one log entry as a series of `kelp.stage`.
//!
//! Writes to its sources are held meanwhile. One that gets through, because it was already in flight
//! or does not name its key, makes apply begin again (docs/adr/0077). Steps are never held, so a
//! command waits for the holds of others before its first step.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kelp_redis::command::{Command, Staging};
use kelp_redis::eviction::key_hash;
use kelp_redis::rdb::{PAYLOAD_TOO_LARGE, split_payload};
use kelp_redis::{Reply, Request, is_short_store};
use kelp_state::ReplyStatus;
use kelp_wire::{RespLimits, Status};

use super::RedisContext;
use super::execute::{Call, Executed};
use super::held::wait_for_targets;
use super::peers::bytes_of;
use super::proposal::Purpose;
use super::shard::outcome_at_owner;
use crate::ports::failure::{Effect, Failure, Result};
use crate::replica::proposer::holds::HOLD_TIME_MAX;
use crate::replica::proposer::outbox::WriteOutcome;

/// About 200,000 set members, or a second.
const DIRECT_WORK_MAX: u64 = kelp_redis::WORK_MAX / 2;
/// About as many short elements.
const DIRECT_BYTES_MAX: u64 = 8 << 20;

/// The pause before a restart doubles from this. Together they outlast the writes in flight.
const RESTART_PAUSE: Duration = Duration::from_millis(10);
const RESTARTS_MAX: u32 = 8;
/// After this many restarts all scripts are held, because one may write a key that it does not name.
const RESTARTS_WITH_SCRIPTS: u32 = 3;

const MODIFIED: &str = "TRYAGAIN a source was modified again and again while the command ran in steps; nothing was changed";

/// The places of the state, and of the payload of RESTORE, in `kelp.stage`.
const STATE: usize = 1;
const PAYLOAD: usize = 5;

/// The first rows can show that a key is large, but only all rows that it is small.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sizing {
    FirstRows,
    AllRows,
}

impl Call {
    pub(super) fn staging(&self) -> Option<Staging> {
        Command::resolve(&self.request.commands[0]).ok()?.staging()
    }

    /// The request for the bytes of its first key, for [`bytes_in`].
    pub(super) fn size_request(&self, sizing: Sizing) -> Request {
        let key = self.request.commands[0][1].clone();
        let mut words = vec!["memory".into(), "usage".into(), key];
        if sizing == Sizing::AllRows {
            words.extend(["samples", "0"].map(Bytes::from));
        }
        Request::command(words, self.request.version)
    }

    /// The hashes of the keys that must not change between its steps.
    fn sources(&self) -> BTreeSet<u64> {
        let words = &self.request.commands[0];
        let keys = Command::resolve(words).map_or(Vec::new(), |own| own.keys_of(words));
        let sources = match self.staging() {
            Some(Staging::Transfer) => keys.get(..1),
            Some(Staging::Result) => keys.get(1..),
            Some(Staging::Payload) | None => None,
        };
        let sources = sources.into_iter().flatten();
        sources.map(|key| key_hash(self.database, key)).collect()
    }
}

pub(super) fn bytes_in(reply: &Reply) -> u64 {
    match reply {
        Reply::Integer(bytes) => bytes.unsigned_abs(),
        _ => 0,
    }
}

/// Runs a command of the route `Staged`, in steps if it would delay other writes for long.
pub(super) async fn store(context: &RedisContext, call: &Arc<Call>) -> Result<Executed> {
    let mut refused = None;
    if is_long(context, call).await?
        && let Some(executed) = stage(context, call).await?
    {
        // One entry may still take it, and needs neither a source at rest nor space for a copy.
        let is_refused = executed.failure().is_some_and(|failure| {
            failure.effect == Effect::NotExecuted || failure.is_out_of_memory()
        });
        if !is_refused || call.staging() == Some(Staging::Payload) {
            return Ok(executed);
        }
        refused = Some(executed);
    }
    let outcome = context.outcome_of(call, Purpose::Command).await?;
    // Little work can still be too many bytes for apply, which a trial does not limit.
    if let WriteOutcome::Done { reply, .. } = &outcome
        && reply.status == ReplyStatus::TransactionTooLarge
    {
        let staged = match refused {
            None => stage(context, call).await?,
            refused => refused,
        };
        if let Some(executed) = staged {
            return Ok(executed);
        }
    }
    context.executed(outcome, Purpose::Command).await
}

/// Returns `None` for a command that has no steps.
pub(super) async fn stage(context: &RedisContext, call: &Call) -> Result<Option<Executed>> {
    if call.request.is_transaction {
        return Ok(None);
    }
    let mut step = call.clone();
    step.request.commands[0].splice(..0, [Bytes::from("kelp.stage"), Bytes::new()]);
    let (replica, sources) = (context.replica(), call.sources());
    wait_for_targets(context, call).await;
    if call.staging() == Some(Staging::Payload) {
        return restore(context, call, step).await;
    }
    let hold = replica.proposer.holds.begin();
    let until = replica.clock.monotonic() + HOLD_TIME_MAX;
    let mut restart_count = 0;
    loop {
        let has_time = replica.clock.monotonic() < until;
        // Before each step, because a change of the leader ends it.
        if has_time {
            hold.keys(
                sources.clone(),
                restart_count >= RESTARTS_WITH_SCRIPTS,
                until,
            );
        }
        let had_begun = !step.request.commands[0][STATE].is_empty();
        if let ControlFlow::Break(executed) = take_step(context, &mut step).await? {
            return Ok(executed);
        }
        if had_begun && step.request.commands[0][STATE].is_empty() {
            if restart_count == RESTARTS_MAX || !has_time {
                return Ok(Some(call.answered(&Reply::Error(MODIFIED.into()))));
            }
            tokio::time::sleep(RESTART_PAUSE * (1 << restart_count)).await;
            restart_count += 1;
        }
    }
}

async fn is_long(context: &RedisContext, call: &Arc<Call>) -> Result<bool> {
    let raft = &context.replica().raft;
    match call.staging() {
        Some(Staging::Payload) => Ok(true),
        Some(Staging::Transfer) => {
            // In one entry, RENAME needs neither holds nor space.
            if call.request.is_disk_full || context.settings().is_full {
                return Ok(false);
            }
            let (view, own) = (raft.state().view(), Arc::clone(call));
            let is_large = move || {
                for sizing in [Sizing::FirstRows, Sizing::AllRows] {
                    let size = view
                        .redis(0)?
                        .execute(own.database, &own.size_request(sizing))?;
                    if size.is_over_budget || bytes_in(&size.reply) > DIRECT_BYTES_MAX {
                        return Ok(true);
                    }
                }
                Ok(false)
            };
            context.on_disk(is_large).await
        }
        Some(Staging::Result) | None => {
            // A trial costs as much as the command.
            let (view, own) = (raft.state().view(), Arc::clone(call));
            let is_short = move || {
                let words = &own.request.commands[0];
                view.redis(0)?
                    .read(|store| Ok(is_short_store(store, own.database, words, DIRECT_WORK_MAX)))
            };
            if context.on_disk(is_short).await? {
                return Ok(false);
            }
            match context.trial(call).await {
                Err(error) if error.is_too_large() => Ok(true),
                // Other trials keep the node busy. Steps are right at any size.
                Err(error) if error.cause() == Status::Overloaded => Ok(true),
                trial => trial.map(|own| own.is_over_budget || own.work > DIRECT_WORK_MAX),
            }
        }
    }
}

/// Sends the payload in parts. An empty one ends them.
async fn restore(context: &RedisContext, call: &Call, mut step: Call) -> Result<Option<Executed>> {
    // It limits the memory of the parts.
    let _permit = context.registry().restoring.lock().await;
    // A hold may have begun while earlier payloads were restored.
    wait_for_targets(context, call).await;
    let payload = step.request.commands[0][PAYLOAD].clone();
    let fits_entry = payload.len() <= RespLimits::LARGE.bulk_bytes_max;
    let mut done_count = 0;
    while done_count == 0 || !step.request.commands[0][PAYLOAD].is_empty() {
        let payload = payload.clone();
        let split = move || Ok(split_payload(&payload, done_count));
        let parts = match context.on_disk(split).await? {
            Ok(parts) if !parts.is_empty() => parts,
            Err(error) if !fits_entry || error == PAYLOAD_TOO_LARGE => return Err(error.into()),
            // Apply reports the errors of the key and the options first, as Redis does.
            _ => return Ok(None),
        };
        done_count += parts.len();
        for part in parts {
            step.request.commands[0][PAYLOAD] = part;
            if let ControlFlow::Break(executed) = take_step(context, &mut step).await? {
                return Ok(executed);
            }
        }
    }
    Err(malformed())
}

/// Executes a step, and makes it the next one.
async fn take_step(
    context: &RedisContext,
    step: &mut Call,
) -> Result<ControlFlow<Option<Executed>>> {
    let outcome = Box::pin(outcome_at_owner(context, step, Purpose::Command)).await?;
    let executed = context.executed(outcome, Purpose::Command).await?;
    Ok(match Reply::decode(&mut executed.reply.clone()) {
        Some(Reply::Null) => ControlFlow::Break(None),
        Some(Reply::Push(state) | Reply::Array(state)) => {
            step.request.commands[0][STATE] =
                state.first().and_then(bytes_of).ok_or_else(malformed)?;
            ControlFlow::Continue(())
        }
        _ => ControlFlow::Break(Some(executed)),
    })
}

fn malformed() -> Failure {
    Failure::of("ERR malformed staging reply")
}
