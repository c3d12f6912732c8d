//! The commands without a plan: they are refused, or wait and are planned again.

use std::sync::Arc;

use bytes::Bytes;
use kelp_raft::copy_step;
use kelp_redis::command::Command;
use kelp_redis::table::Flag;
use kelp_state::shard::{Coverage, Served, Target};
use tokio::sync::oneshot;

use super::dispatch::{self, Taken};
use crate::ports::failure::Failure;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::arguments::Arguments;
use crate::ports::redis_port::connection::Input;
use crate::ports::redis_port::mark::Mark;
use crate::ports::redis_port::node::cluster::topology::served_slots;
use crate::ports::redis_port::node::sentinel::check_rights;
use crate::ports::redis_port::order::Turn;
use crate::ports::redis_port::plan::{Obstacle, Passed, counts_as_write};
use crate::ports::redis_port::run::Runners;
use crate::ports::redis_port::run::incoming::Incoming;
use crate::ports::redis_port::run::parts::Parts;
use crate::ports::redis_port::shard::decided_owner;
use crate::ports::shard::Owner;

#[cold]
pub(super) fn meet(
    runners: &mut Runners,
    parts: &mut Parts,
    incoming: &mut Incoming<'_, '_>,
    obstacle: Obstacle,
) -> Taken {
    let failure = match obstacle {
        Obstacle::Refused(failure) => failure,
        Obstacle::CrossSlot(violation) => {
            let (guard, caller) = (
                parts.context.replica().raft.slot_guard(),
                &parts.connection.login.caller,
            );
            match guard.refusal(&violation, &caller.to_string()) {
                Some(text) => Failure::new(text),
                None => return dispatch::start(runners, parts, incoming, Passed::SlotRule),
            }
        }
        Obstacle::NotServed(..) | Obstacle::Paused => {
            if !parts.order.admits(Turn::Alone, &parts.replies.slots) {
                return Taken::Later;
            }
            let (mark, words) = (incoming.open(parts), incoming.arguments.take_words());
            match obstacle {
                Obstacle::NotServed(served, target) => {
                    wait_or_turn_away(parts, mark, words, served, target);
                }
                _ => wait_for_pause(parts, mark, incoming.command, words),
            }
            return Taken::Yes;
        }
    };
    let mark = incoming.open(parts);
    parts.reject(mark, failure);
    Taken::Yes
}

/// If the client leaves or the node stops meanwhile, the command is not executed.
fn wait_for_pause(parts: &mut Parts, mark: Mark, command: &'static Command, arguments: Vec<Bytes>) {
    let writes = if command.is_exec() {
        parts.connection.transaction.writes().cloned().collect()
    } else {
        vec![arguments.clone()]
    };
    let is_write = counts_as_write(command) || command.is_exec();
    let (context, client) = (
        Arc::clone(&parts.context),
        Arc::clone(&parts.connection.client),
    );
    let (paused, cancelled) = oneshot::channel();
    parts.connection.paused = (parts.connection.input == Input::Open).then_some(paused);
    let ended = async move {
        let is_write = is_write && !are_harmless(&context, writes).await;
        client.details().is_blocked = true;
        let has_ended = tokio::select! {
            biased;
            () = context.registry().pause_ended(is_write) => true,
            _ = cancelled => false,
        };
        client.details().is_blocked = false;
        has_ended
    };
    parts.alone(mark, ended, move |parts, has_ended| {
        if !has_ended {
            return parts.close_unanswered(mark);
        }
        plan_again(parts, mark, arguments, Passed::Pause);
    });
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
    parts: &mut Parts,
    mark: Mark,

    words: Vec<Bytes>,
    served: Served,
    target: Target,
) {
    if !served.is_paused(target) {
        return turn_away(parts, mark, target);
    }
    let context = Arc::clone(&parts.context);
    let decided =
        async move { decided_owner(&context, target, Coverage::OwnShard, mark.started).await };
    parts.alone(mark, decided, move |parts, owner| {
        // A flush or a listing was meant for the child's slots too.
        let has_shrunk = served_slots(&parts.context).end < served.paused_end.into();
        if owner != Owner::Here || (target == Target::AllSlots && has_shrunk) {
            return turn_away(parts, mark, target);
        }
        plan_again(parts, mark, words, Passed::Split);
    });
}

/// A WATCH of another shard's key must not fail the connection's next transaction. Its own
/// transaction is refused anyway.
fn turn_away(parts: &mut Parts, mark: Mark, target: Target) {
    let owner = Owner::of(
        &parts.context.replica().raft,
        target,
        parts.connection.coverage(),
    );
    if matches!(owner, Owner::Shard(_)) && !parts.connection.transaction.is_open() {
        parts.refuse(mark, target.into());
    } else {
        parts.reject(mark, target.into());
    }
}

/// The facts have changed while the command waited, and the wait is not latency.
fn plan_again(parts: &mut Parts, mut mark: Mark, words: Vec<Bytes>, passed: Passed) {
    mark.started = parts.now();
    let command = mark.command.expect("it has passed the check of rights");
    // Apply may see only an opcode, and not the command whose right was revoked meanwhile.
    let connection = &parts.connection;
    let database = connection
        .transaction
        .selected()
        .unwrap_or(connection.database);
    if !command.has(Flag::NoAuth)
        && let Err(failure) = connection.login.check_again(|own| {
            check_rights(own, database, command, &words, connection.is_sentinel())
        })
    {
        return parts.reject(mark, failure);
    }
    parts.tasks.push(Box::new(move |runners, parts| {
        let start = || {
            Arguments::of_words(words, |mut arguments| {
                let mut incoming = Incoming::new(command, &mut arguments, mark.bytes);
                incoming.mark = Some(mark);
                dispatch::start(runners, parts, &mut incoming, passed)
            })
        };
        let taken = copy_step(mark.bytes, start);
        assert_eq!(
            taken,
            Taken::Yes,
            "a batch is open although all earlier commands are answered"
        );
    }));
}
