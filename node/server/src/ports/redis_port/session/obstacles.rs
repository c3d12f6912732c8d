//! The commands without a plan: they are refused, or wait and are planned again.

use std::sync::Arc;

use bytes::Bytes;
use kelp_raft::copy_step;
use kelp_redis::command::Command;
use kelp_redis::table::Flag;
use kelp_seams::Monotonic;
use kelp_state::shard::{Coverage, Served, Target};
use tokio::sync::oneshot;

use super::dispatch::{self, Taken};
use crate::ports::failure::Failure;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::arguments::Arguments;
use crate::ports::redis_port::command_meta::CommandMeta;
use crate::ports::redis_port::connection::{Connection, Input};
use crate::ports::redis_port::node::cluster::topology::served_slots;
use crate::ports::redis_port::node::sentinel::check_rights;
use crate::ports::redis_port::order::StartRule;
use crate::ports::redis_port::plan::{Obstacle, Passed, counts_as_write};
use crate::ports::redis_port::run::Next;
use crate::ports::redis_port::run::incoming::Incoming;
use crate::ports::redis_port::scheduler::Scheduler;
use crate::ports::redis_port::shard::decided_owner;
use crate::ports::shard::Owner;

#[cold]
pub(super) fn meet(
    scheduler: &mut Scheduler,
    incoming: &mut Incoming<'_, '_>,
    obstacle: Obstacle,
) -> Taken {
    let connection = &scheduler.connection;
    let failure = match obstacle {
        Obstacle::Refused(failure) => failure,
        Obstacle::CrossSlot(violation) => {
            let guard = connection.context.replica().raft.slot_guard();
            match guard.refusal(&violation, &connection.login.caller.to_string()) {
                Some(text) => Failure::new(text),
                None => return dispatch::start(scheduler, incoming, Passed::SlotRule),
            }
        }
        Obstacle::NotServed(..) | Obstacle::Paused => {
            let slots = &scheduler.replies.slots;
            if !scheduler.order.admits(StartRule::Alone, slots) {
                return Taken::Later;
            }
            let (mut meta, words) = (scheduler.open(incoming), incoming.arguments.take_words());
            let connection = &mut scheduler.connection;
            let next = match obstacle {
                Obstacle::NotServed(served, target) => {
                    wait_or_turn_away(connection, meta.started, words, served, target)
                }
                _ => wait_for_pause(connection, incoming.command, words),
            };
            scheduler.proceed(&mut meta, next);
            return Taken::Yes;
        }
    };
    let meta = scheduler.open(incoming);
    scheduler.reject(&meta, failure);
    Taken::Yes
}

/// If the client leaves or the node stops meanwhile, the command is not executed.
fn wait_for_pause(connection: &mut Connection, command: &Command, arguments: Vec<Bytes>) -> Next {
    let writes = if command.is_exec() {
        connection.transaction.writes().cloned().collect()
    } else {
        vec![arguments.clone()]
    };
    let is_write = counts_as_write(command) || command.is_exec();
    let (context, client) = connection.handles();
    let (paused, cancelled) = oneshot::channel();
    connection.paused = (connection.input == Input::Open).then_some(paused);
    Next::alone(async move {
        let is_write = is_write && !are_harmless(&context, writes).await;
        client.details().is_blocked = true;
        let has_ended = tokio::select! {
            biased;
            () = context.registry().pause_ended(is_write) => true,
            _ = cancelled => false,
        };
        client.details().is_blocked = false;
        Next::then(move |scheduler, meta| {
            if !has_ended {
                return Next::close(&scheduler.connection);
            }
            plan_again(scheduler, meta, arguments, Passed::Pause)
        })
    })
}

async fn are_harmless(context: &RedisContext, commands: Vec<Vec<Bytes>>) -> bool {
    let view = context.replica().raft.state().view();
    let check = move || {
        view.redis(0)?.read(|store| {
            Ok(commands
                .iter()
                .all(|command| kelp_redis::declares_no_writes(store, command)))
        })
    };
    context.on_disk(check).await == Ok(true)
}

/// On the cluster-mode port, takes a command for a `target` that is not among those `served`.
fn wait_or_turn_away(
    connection: &Connection,
    started: Monotonic,
    words: Vec<Bytes>,
    served: Served,
    target: Target,
) -> Next {
    if !served.is_paused(target) {
        return turn_away(connection, target);
    }
    let context = Arc::clone(&connection.context);
    Next::alone(async move {
        let owner = decided_owner(&context, target, Coverage::OwnShard, started).await;
        Next::then(move |scheduler, meta| {
            // A flush or a listing was meant for the child's slots too.
            let has_shrunk = served_slots(&context).end < served.paused_end.into();
            if owner != Owner::Here || (target == Target::AllSlots && has_shrunk) {
                return turn_away(&scheduler.connection, target);
            }
            plan_again(scheduler, meta, words, Passed::Split)
        })
    })
}

/// A WATCH of another shard's key must not fail the connection's next transaction. Its own
/// transaction is refused anyway.
fn turn_away(connection: &Connection, target: Target) -> Next {
    let raft = &connection.context.replica().raft;
    match Owner::of(raft, target, connection.coverage()) {
        Owner::Shard(_) if !connection.transaction.is_open() => Next::Refuse(target.into()),
        _ => Next::Reject(target.into()),
    }
}

/// The facts have changed while the command waited, and the wait is not latency.
fn plan_again(
    scheduler: &mut Scheduler,
    meta: &mut CommandMeta,
    words: Vec<Bytes>,
    passed: Passed,
) -> Next {
    let connection = &scheduler.connection;
    meta.started = scheduler.pass.now(&connection.context);
    let command = meta.command.expect("it has passed the check of rights");
    // Apply may see only an opcode, and not the command whose right was revoked meanwhile.
    let database = connection
        .transaction
        .selected()
        .unwrap_or(connection.database);
    if !command.has(Flag::NoAuth)
        && let Err(failure) = connection.login.check_again(|own| {
            check_rights(own, database, command, &words, connection.is_sentinel())
        })
    {
        return Next::Reject(failure);
    }
    let start = || {
        Arguments::of_words(words, |mut arguments| {
            let mut incoming = Incoming::new(command, &mut arguments, meta.bytes);
            incoming.meta = Some(*meta);
            dispatch::start(scheduler, &mut incoming, passed)
        })
    };
    let taken = copy_step(meta.bytes, start);
    assert_eq!(
        taken,
        Taken::Yes,
        "a batch is open although all earlier commands are answered"
    );
    Next::Pending
}
