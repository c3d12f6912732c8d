//! The Redis port among shards: redirections, and the commands that go to another shard.

use std::sync::Arc;
use std::time::Duration;

use kelp_admin::lock::lock;
use kelp_redis::table::{self, Flag};
use kelp_seams::Monotonic;
use kelp_state::Command;
use kelp_state::shard::{Coverage, Served, SharedTable, Target};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::execute::Call;
use super::node::cluster::describe::address_of;
use super::proposal::Purpose;
use super::timeouts::REPLY_TIME_MAX;
use super::tracking::check_broadcast;
use super::{RedisContext, Registry};
use crate::ports::failure::{Failure, Result};
use crate::ports::shard::{self, Owner};
use crate::replica::proposer::outbox::{WriteOutcome, WriteRefusal};
use crate::replica::shard::{ShardError, TableChange};

/// Longer than a suspension while shard 0 answers.
const DECISION_TIME_MAX: Duration = Duration::from_secs(15);

/// About the time in which a child learns of its commit.
const CHILD_PAUSE: Duration = Duration::from_millis(20);

/// Waits for the decision about a split, as long as a command that arrived at `since` may.
pub(super) async fn decided_owner(
    context: &RedisContext,
    target: Target,
    coverage: Coverage,
    since: Monotonic,
) -> Owner {
    let end = since
        + context
            .outage
            .time_max(REPLY_TIME_MAX)
            .min(DECISION_TIME_MAX);
    let left = end.saturating_duration_since(context.port.clock.monotonic());
    let decided = timeout(
        left,
        shard::decided(&context.replica().raft, target, coverage),
    );
    decided.await.unwrap_or(Owner::Paused)
}

/// Like `decided_owner`, for a command that this shard may have refused.
pub(super) async fn settled_owner(
    context: &RedisContext,
    target: Target,
    coverage: Coverage,
    since: Monotonic,
) -> Owner {
    // The leader reports an outcome before this node has applied the suspension.
    if Owner::of(&context.replica().raft, target, coverage) == Owner::Here {
        let _applied_or_late = context.view().await;
    }
    decided_owner(context, target, coverage, since).await
}

/// The error for a command that was not executed.
pub(super) async fn redirection(
    context: &RedisContext,
    target: Target,
    coverage: Coverage,
    since: Monotonic,
) -> Failure {
    match (
        settled_owner(context, target, coverage, since).await,
        target,
    ) {
        (Owner::Shard(shard), Target::Slot(slot)) if coverage == Coverage::OwnShard => {
            match address_of(context, slot.into()).await {
                Some(address) => Failure::new(format!("MOVED {slot} {address}")),
                None => Failure::no_leader(format!(
                    "no cluster-mode port of shard {shard} is known; not executed"
                )),
            }
        }
        (Owner::Shard(_), _) if coverage == Coverage::OwnShard => {
            Failure::of("ERR the other databases need the ordinary Redis port")
        }
        (owner, _) => owner.refusal(&context.replica().raft, target),
    }
}

/// Executes a request that changes a shared table.
pub(super) async fn change_table(
    context: &RedisContext,
    table: SharedTable,
    call: &Call,
    command: &Command,
    time_max: Duration,
) -> Result<WriteOutcome> {
    let adds =
        |arguments: &Vec<_>| table::resolve(arguments).is_ok_and(|spec| spec.has(Flag::DenyOom));
    let (credential, adds) = (call.credential, call.request.commands.iter().any(adds));
    let change = TableChange {
        table,
        credential,
        command,
        adds,
    };
    match context
        .replica()
        .shards
        .change_table(change, time_max)
        .await
    {
        Ok(WriteOutcome::NotExecuted(WriteRefusal::NoLeader)) => Err(Failure::no_leader(
            "no leader of shard 0 took the change; not executed",
        )),
        Ok(outcome) => {
            // A stale read must see the change, which has not passed this node's proposer.
            let _applied_or_late = context.view().await;
            Ok(outcome)
        }
        Err(ShardError::Refused(text)) => Err(Failure::new(format!("ERR {text}"))),
        Err(ShardError::Unavailable(text)) => {
            Err(Failure::unavailable(format!("{text}; not executed")))
        }
        Err(ShardError::Unconfirmed(text)) => Err(Failure::executed(text)),
        Err(ShardError::Unknown(text)) => Err(Failure::unknown(text)),
    }
}

/// Like `outcome_of`, in the shard that has the keys by then. It is for a step that completes an
/// earlier one, which no client could repeat. The reply must be short.
pub(super) async fn outcome_at_owner(
    context: &RedisContext,
    call: &Call,
    purpose: Purpose<'_>,
) -> Result<WriteOutcome> {
    let (raft, end) = (&context.replica().raft, Instant::now() + DECISION_TIME_MAX);
    while Instant::now() < end {
        let outcome = context.outcome_of(call, purpose).await?;
        let (Some(target), WriteOutcome::Done { index, .. }) =
            (shard::unserved(&outcome), &outcome)
        else {
            return Ok(outcome);
        };
        let decided = async {
            context.applied(*index).await.ok()?;
            Some(shard::decided(raft, target, Coverage::Cluster).await)
        };
        match timeout_at(end, decided).await {
            Ok(Some(Owner::Here)) => {}
            Ok(Some(Owner::Shard(owner))) => {
                let (command, time_max) = call.command()?;
                let shards = &context.replica().shards;
                let outcome = shards
                    .execute_in(owner, call.credential, &command, time_max)
                    .await;
                if shard::unserved(&outcome).is_none() {
                    return Ok(outcome);
                }
                sleep(CHILD_PAUSE).await;
            }
            _ => break,
        }
    }
    Ok(WriteOutcome::NotExecuted(WriteRefusal::DeadlinePassed))
}

/// Wakes blocked clients and invalidates tracked keys when slots leave this shard: their next
/// changes are made elsewhere. Runs until the port closes.
pub(super) async fn follow_slots(context: Arc<RedisContext>) {
    let (raft, registry) = (&context.replica().raft, context.registry());
    registry.port.get_or_init(|| Arc::downgrade(&context));
    let (mut states, mut known) = (raft.shard_watch(), None);
    loop {
        let served = raft.slot_guard().served();
        if std::mem::replace(&mut known, served) != served {
            lock(&registry.tracking).invalidate_all();
            registry.waiting.wake_all();
            if let Some(served) = served {
                close_broadcasts(registry, served);
            }
        }
        // The replica keeps the channel open.
        let _changed = states.changed().await;
    }
}

/// Closes the clients whose BCAST would now be refused. Their caches would stay stale.
fn close_broadcasts(registry: &Registry, served: Served) {
    let cluster_port = registry.topology.own.get().map(|(address, _)| *address);
    for client in lock(&registry.tracking).broadcasting() {
        let database = client.details().database;
        if Some(client.listener) != cluster_port && check_broadcast(served, database).is_err() {
            tracing::warn!(
                client = client.id,
                "closing a Redis client that tracks prefixes with keys in another shard"
            );
            client.kill();
        }
    }
}
