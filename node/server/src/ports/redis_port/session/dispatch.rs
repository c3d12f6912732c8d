//! The one path of a command from the parser to its start.

use kelp_redis::command::Command;
use kelp_redis::table::Flag;
use kelp_wire::{RespArguments, Status};

use super::{given_away, guard, obstacles, rights, sentinel_mode};
use crate::ports::connections::connection::Flow;
use crate::ports::failure::Failure;
use crate::ports::redis_port::arguments::Arguments;
use crate::ports::redis_port::order::StartRule;
use crate::ports::redis_port::plan::{Obstacle, Passed, plan};
use crate::ports::redis_port::record::record;
use crate::ports::redis_port::run::incoming::{Incoming, open_slot};
use crate::ports::redis_port::run::relay::{Admitted, take_preamble};
use crate::ports::redis_port::scheduler::Scheduler;

/// Whether the session has taken a command that has passed its check of rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(super) enum Taken {
    /// It has started, waits in its reply slot, or was refused.
    Yes,
    /// It must be presented again.
    Later,
}

/// The row of a command's name, if clients may call it.
#[inline]
pub(super) fn row_of(sent: RespArguments<'_>) -> Option<&'static Command> {
    Command::find(sent.get(0)?).filter(|command| !command.has(Flag::Internal))
}

/// Takes the command in the first `bytes` of `input`. `found` is its [`row_of`].
/// `None`: nothing has happened, and it must be presented again.
pub(super) fn take(
    scheduler: &mut Scheduler,
    found: Option<&'static Command>,
    arguments: &mut Arguments<'_>,
    input: &[u8],
    bytes: usize,
) -> Option<Flow> {
    scheduler.pass.begin_command(bytes, input.len());
    let flow = command(scheduler, found, arguments, bytes);
    scheduler
        .blocking
        .end_command(&mut scheduler.order, input, bytes);
    flow.inspect(|_| scheduler.replies.recorder.activity.input_bytes += bytes as u64)
}

#[inline]
fn command(
    scheduler: &mut Scheduler,
    mut found: Option<&'static Command>,
    arguments: &mut Arguments<'_>,
    bytes: usize,
) -> Option<Flow> {
    let (sent, connection) = (arguments.sent, &mut scheduler.connection);
    let Some(name) = sent.get(0) else {
        return Some(Flow::Continue);
    };
    if found.is_none() && guard::is_http(name) {
        // It gets no reply that a web page could read.
        guard::note_wrong_protocol(connection, &"it sent an HTTP request");
        connection.context.metrics.failed(Status::BadRequest);
        return Some(Flow::Close);
    }
    if found.is_none() && take_preamble(connection, &scheduler.replies, name, sent) {
        return Some(Flow::Continue);
    }
    let allowed = if connection.is_sentinel()
        && let Some(failure) = sentinel_mode::refusal(&connection.context, name)
    {
        found = None;
        Err(failure)
    } else if scheduler.replies.pipeline.has_failed() && !scheduler.passes_failure(found) {
        // This precedes the check of rights, which may wait or log in.
        Err(scheduler.behind_failure())
    } else {
        let (connection, order) = (&mut scheduler.connection, &mut scheduler.order);
        let (replies, pass) = (&mut scheduler.replies, &mut scheduler.pass);
        rights::allow(connection, order, replies, pass, &mut found, arguments)?
    };
    match allowed {
        Ok(command) => {
            let incoming = &mut Incoming::new(command, arguments, bytes);
            if start(scheduler, incoming, Passed::Nothing) == Taken::Later {
                return None;
            }
        }
        Err(failure) => reject(scheduler, found, sent, bytes, failure),
    }
    scheduler.settle();
    Some(Flow::Continue)
}

/// Refuses a command that has not passed its check of rights.
pub(super) fn reject(
    scheduler: &mut Scheduler,
    row: Option<&'static Command>,
    sent: RespArguments<'_>,
    bytes: usize,
    failure: Failure,
) {
    let (connection, replies) = (&mut scheduler.connection, &mut scheduler.replies);
    let meta = open_slot(connection, replies, &mut scheduler.pass, row, sent, bytes);
    scheduler.reject(&meta, failure);
}

/// Plans a command and starts it. It may have to be presented again, so nothing before the order's
/// answer opens a slot or counts the command.
pub(super) fn start(
    scheduler: &mut Scheduler,
    incoming: &mut Incoming<'_, '_>,
    passed: Passed,
) -> Taken {
    let (connection, order) = (&mut scheduler.connection, &mut scheduler.order);
    let (replies, pass) = (&mut scheduler.replies, &mut scheduler.pass);
    let facts = connection.facts(pass.facts(&connection.context), passed);
    let has_shards = facts.node.slots.is_some();
    let plan = match plan(incoming.command, incoming.arguments, &facts) {
        Ok(plan) => plan,
        Err(obstacle) => return obstacles::meet(scheduler, incoming, obstacle),
    };
    if connection.is_cluster()
        && let Some(failure) = given_away::redirection(connection, incoming)
            .or_else(|| given_away::outdated_listing(connection, incoming))
    {
        return obstacles::meet(scheduler, incoming, Obstacle::Refused(failure));
    }
    // Only a batch decides by the next command. Other turns are taken when the command starts.
    if has_shards {
        // Before the record: it may turn EVALSHA into the EVAL that is executed.
        match scheduler
            .relay
            .admit(connection, order, replies, pass, plan, incoming)
        {
            Admitted::Yes => {}
            Admitted::Later => return Taken::Later,
            Admitted::Refused { is_ordered } => {
                let meta = scheduler.open(incoming);
                scheduler.refuse_behind_shard(&meta, is_ordered);
                return Taken::Yes;
            }
        }
    } else if !order.admits(StartRule::Pipelined, &replies.slots) {
        return Taken::Later;
    }
    record(connection, replies, pass, plan, incoming);
    scheduler.start(plan, incoming);
    // Only now: EXEC registers the keys of its commands while it starts.
    scheduler.connection.forget_caching(incoming.command);
    Taken::Yes
}
