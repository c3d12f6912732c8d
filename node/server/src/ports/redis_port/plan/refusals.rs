//! The commands that a connection, a port or the cluster does not take now.

use bytes::Bytes;
use kelp_redis::arguments::{integer, is};
use kelp_redis::command::{Command, Property};
use kelp_redis::own::once;
use kelp_redis::route::{
    ClientCommand, ConnectionCommand, DirectCommand, NodeCommand, Route, ServerCommand,
};
use kelp_redis::shard::Violation;
use kelp_redis::table::Flag;
use kelp_wire::Status;

use super::facts::{Facts, NodeFacts};
use super::opcodes::{operation_of, size_failure};
use super::{Form, Place, Plan, Reading};
use crate::ports::admission::Refusal;
use crate::ports::failure::{Failure, Result};
use crate::ports::redis_port::answer::upgrade_failure;
use crate::ports::redis_port::arguments::Arguments;
use crate::ports::redis_port::listener::ServerKind;
use crate::ports::redis_port::node::sentinel::event_refusal;
use crate::ports::redis_port::tracking::check_broadcast;
use crate::ports::shard::{SHARED_ALONE, check_redis, is_shared};

/// EXEC checks the data commands of a transaction together.
#[inline(never)]
pub(super) fn check_slot_rule(
    command: &Command,
    arguments: &Arguments<'_>,
    facts: &Facts<'_>,
) -> Result<(), Violation> {
    if facts.transaction.is_open() && !matches!(command.route, Route::Node(_)) {
        return Ok(());
    }
    check_redis(facts.database, command, facts.is_cluster(), || {
        arguments.words()
    })
    .map(drop)
}

pub(super) fn check_among_shards(
    command: &'static Command,
    words: &[Bytes],
    facts: &Facts<'_>,
) -> Result<()> {
    if command.route == Route::Node(NodeCommand::Server(ServerCommand::Sync)) {
        return Err(Failure::of(
            "ERR no node of a cluster with several shards has all keys; `kelp export` writes an RDB file",
        ));
    }
    if facts.transaction.is_open() && is_shared(command, words) {
        return Err(Failure::new(format!("ERR {SHARED_ALONE}")));
    }
    if !facts.is_cluster()
        && let Some((slots, database)) = facts.node.slots.zip(command.selected_database(words))
        && (facts.tracking.is_broadcast() || facts.transaction.has_broadcast())
    {
        check_broadcast(slots.served, database)?;
    }
    Ok(())
}

#[inline]
pub(super) fn check_subscriber(command: &Command, facts: &Facts<'_>) -> Result<()> {
    if !facts.only_receives || is_for_subscribers(command.route) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "ERR Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are \
         allowed in this context",
        command.name
    )))
}

/// The checks of a command that has its place. Another shard checks its own disk and version.
#[inline]
pub(super) fn check(
    command: &'static Command,
    arguments: &Arguments<'_>,
    plan: Plan,
    facts: &Facts<'_>,
) -> Result<()> {
    if let Place::Log(Form::Operation(opcode)) = plan.place
        && let Some((_, operation)) = operation_of(opcode, arguments)
        && let Some(failure) = size_failure(operation)
    {
        return Err(failure);
    }
    if facts.node.admission.may_refuse() && plan.is_for_own_shard() {
        check_admission(command, arguments, plan.place, facts.node)?;
    }
    if facts.transaction.is_open() && command.is(Property::OutsideTransactions) {
        return Err(Failure::of("ERR Command not allowed inside a transaction"));
    }
    if matches!(plan.place, Place::Queued) {
        facts.transaction.check_order(command)?;
    }
    // The ordinary port limits only KELP.ONCE and PUBLISH.
    if facts.kind != ServerKind::Standalone || matches!(command.route, Route::Direct(_)) {
        check_port(command, arguments, facts.kind)?;
    }
    Ok(())
}

/// Apply refuses other commands beyond `maxmemory`. As in Redis, a queued one fails its transaction.
pub(super) fn check_memory(command: &Command, node: &NodeFacts) -> Result<()> {
    if command.has(Flag::DenyOom) && node.settings.is_full {
        return Err(kelp_redis::Error::out_of_memory().into());
    }
    Ok(())
}

#[cold]
fn check_admission(
    command: &Command,
    arguments: &Arguments<'_>,
    place: Place,
    node: &NodeFacts,
) -> Result<()> {
    let refusal = match place {
        // No call with an opcode is new, so its arguments need no copy.
        Place::View(Reading::Get) | Place::Log(Form::Operation(_) | Form::Puts | Form::Deletes) => {
            node.admission.disk_refusal(command)
        }
        _ => node.admission.refusal(command, || arguments.words()),
    };
    match refusal {
        None => Ok(()),
        Some(Refusal::FullDisk(reason)) => {
            Err(Failure::new(format!("OOM {reason}")).caused_by(Status::Unavailable))
        }
        Some(Refusal::Upgrade { version }) => Err(upgrade_failure(version, node.is_upgrade_held)),
    }
}

#[inline(never)]
fn check_port(
    command: &'static Command,
    arguments: &Arguments<'_>,
    kind: ServerKind,
) -> Result<()> {
    let mut inner = command;
    if matches!(command.route, Route::Direct(DirectCommand::Once)) {
        once::wrapped(arguments.words())?;
        inner = command.innermost(arguments.words()).0;
    }
    let words = || command.innermost(arguments.words()).1;
    let is_publish = matches!(inner.route, Route::Direct(DirectCommand::Publish(_)));
    let refusal = match kind {
        ServerKind::Sentinel => sentinel_refusal(inner),
        _ if is_publish => event_refusal(inner, words()),
        ServerKind::Cluster => cluster_refusal(inner, words),
        ServerKind::Standalone => None,
    };
    refusal.map_or(Ok(()), Err)
}

/// The error for a command that names another database than 0.
fn cluster_refusal<'a>(command: &Command, words: impl Fn() -> &'a [Bytes]) -> Option<Failure> {
    let is_other = |database: &Bytes| integer(database).is_ok_and(|number| number != 0);
    let subject = if command.route == Route::Direct(DirectCommand::Select) {
        is_other(&words()[1]).then(|| command.name.to_uppercase())?
    } else if command.is(Property::DatabaseAfterKey) || command.is(Property::SwapsDatabases) {
        command.name.to_uppercase()
    } else if command.is(Property::DatabaseOption) {
        let mut options = words()[3..].windows(2);
        options.find(|pair| is(&pair[0], "db") && is_other(&pair[1]))?;
        "Copying to another database".to_owned()
    } else {
        return None;
    };
    Some(Failure::new(format!(
        "ERR {subject} is not allowed in cluster mode"
    )))
}

/// The error for a command that would send or receive messages of applications.
fn sentinel_refusal(command: &Command) -> Option<Failure> {
    matches!(
        command.route,
        Route::Direct(DirectCommand::Publish(_))
            | Route::Node(NodeCommand::Client(ClientCommand::Tracking))
    )
    .then(|| Failure::of("ERR the Sentinel port carries no messages of applications"))
}

/// Whether a subscriber may send the command in RESP2.
fn is_for_subscribers(route: Route) -> bool {
    matches!(
        route,
        Route::Direct(DirectCommand::Ping)
            | Route::Node(
                NodeCommand::Subscribe(_)
                    | NodeCommand::Unsubscribe(_)
                    | NodeCommand::Connection(ConnectionCommand::Quit | ConnectionCommand::Reset)
            )
    )
}
