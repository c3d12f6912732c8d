//! The one path of a command from the parser to its start.

use kelp_redis::command::Command;
use kelp_redis::table::Flag;
use kelp_wire::{RespArguments, Status};

use super::{given_away, guard, obstacles, rights, sentinel_mode};
use crate::ports::connections::connection::Flow;
use crate::ports::redis_port::arguments::Arguments;
use crate::ports::redis_port::order::Turn;
use crate::ports::redis_port::plan::{Obstacle, Passed, plan};
use crate::ports::redis_port::record::record;
use crate::ports::redis_port::run::Runners;
use crate::ports::redis_port::run::incoming::Incoming;
use crate::ports::redis_port::run::parts::Parts;
use crate::ports::redis_port::run::relay::{Admitted, take_preamble};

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
    runners: &mut Runners,
    parts: &mut Parts,
    found: Option<&'static Command>,
    arguments: &mut Arguments<'_>,
    input: &[u8],
    bytes: usize,
) -> Option<Flow> {
    parts.pass.begin_command(bytes, input.len());
    let flow = command(runners, parts, found, arguments, bytes);
    runners.blocking.end_command(&mut parts.order, input, bytes);
    flow.inspect(|_| parts.replies.recorder.activity.input_bytes += bytes as u64)
}

#[inline]
fn command(
    runners: &mut Runners,
    parts: &mut Parts,
    mut found: Option<&'static Command>,
    arguments: &mut Arguments<'_>,
    bytes: usize,
) -> Option<Flow> {
    let sent = arguments.sent;
    let Some(name) = sent.get(0) else {
        return Some(Flow::Continue);
    };
    if found.is_none() && guard::is_http(name) {
        // It gets no reply that a web page could read.
        guard::note_wrong_protocol(&parts.connection, &"it sent an HTTP request");
        parts.context.metrics.failed(Status::BadRequest);
        return Some(Flow::Close);
    }
    if found.is_none() && take_preamble(&mut parts.connection, &parts.replies, name, sent) {
        return Some(Flow::Continue);
    }
    let allowed = if parts.connection.is_sentinel()
        && let Some(failure) = sentinel_mode::refusal(&parts.context, name)
    {
        found = None;
        Err(failure)
    } else if parts.replies.pipeline.has_failed() && !parts.passes_failure(found) {
        // This precedes the check of rights, which may wait or log in.
        Err(parts.behind_failure())
    } else {
        rights::allow(parts, &mut found, arguments)?
    };
    match allowed {
        Ok(command) => {
            let incoming = &mut Incoming::new(command, arguments, bytes);
            if start(runners, parts, incoming, Passed::Nothing) == Taken::Later {
                return None;
            }
        }
        Err(failure) => {
            let mark = parts.open(found, sent, bytes);
            parts.reject(mark, failure);
        }
    }
    runners.settle(parts);
    Some(Flow::Continue)
}

/// Plans a command and starts it. It may have to be presented again, so nothing before the order's
/// answer opens a slot or counts the command.
pub(super) fn start(
    runners: &mut Runners,
    parts: &mut Parts,
    incoming: &mut Incoming<'_, '_>,
    passed: Passed,
) -> Taken {
    let facts = parts
        .connection
        .facts(parts.pass.facts(&parts.context), passed);
    let has_shards = facts.node.slots.is_some();
    let plan = match plan(incoming.command, incoming.arguments, &facts) {
        Ok(plan) => plan,
        Err(obstacle) => return obstacles::meet(runners, parts, incoming, obstacle),
    };
    if parts.connection.is_cluster()
        && let Some(failure) = given_away::redirection(&mut parts.connection, incoming)
            .or_else(|| given_away::outdated_listing(&parts.connection, incoming))
    {
        return obstacles::meet(runners, parts, incoming, Obstacle::Refused(failure));
    }
    // Only a batch decides by the next command. Other turns are taken when the command starts.
    if has_shards {
        // Before the record: it may turn EVALSHA into the EVAL that is executed.
        match runners.relay.admit(parts, plan, incoming) {
            Admitted::Yes => {}
            Admitted::Later => return Taken::Later,
            Admitted::Refused => return Taken::Yes,
        }
    } else if !parts.order.admits(Turn::Pipelined, &parts.replies.slots) {
        return Taken::Later;
    }
    record(
        &parts.connection,
        &mut parts.replies,
        &mut parts.pass,
        plan,
        incoming,
    );
    runners.start(parts, plan, incoming);
    // Only now: EXEC registers the keys of its commands while it starts.
    parts.connection.forget_caching(incoming.command);
    Taken::Yes
}
