//! What is noted of a command before it starts: its audit record, MONITOR, the use of its keys for
//! eviction and by slot, and tracking. That happens once, however often the command is sent on.
//!
//! An audit record names neither keys nor values. CONFIG SET and the changes of users write their own.

use bytes::Bytes;
use kelp_admin::logs::AUDIT_TARGET;
use kelp_redis::arguments::is;
use kelp_redis::command::{Command, Property};
use kelp_redis::eviction::Order;
use kelp_redis::route::{AclCommand, NodeCommand, Route};
use kelp_redis::table::{Flag, Keys};
use kelp_redis::{DATABASE_COUNT, Settings};

use super::arguments::Arguments;
use super::connection::Connection;
use super::connection::login::Login;
use super::input_pass::InputPass;
use super::node::clients::Client;
use super::plan::{Place, Plan};
use super::replies::Replies;
use super::run::incoming::Incoming;
use super::state::Queued;
use super::{RedisContext, slot_use};
use crate::ports::admission::{bulk_delete, deletes_much};
use crate::ports::shard::{Locality, is_flush};

#[inline]
pub(super) fn record(
    connection: &Connection,
    replies: &mut Replies,
    pass: &mut InputPass,
    plan: Plan,
    incoming: &mut Incoming<'_, '_>,
) {
    let (command, arguments) = (incoming.command, &*incoming.arguments);
    let facts = pass.facts(&connection.context);
    if deletes_much(command, arguments.sent.len() - 1) || command.is(Property::WrapsCommand) {
        incoming.is_major = audit_planned(connection, plan, command, arguments.words());
    }
    // MONITOR shows a command of a transaction when it is queued.
    if facts.is_observed {
        let Replies {
            recorder, slots, ..
        } = replies;
        let slot = incoming.meta.map_or(slots.next_slot(), |meta| meta.slot);
        recorder.observe(connection, slots, slot, command, arguments.words());
    }
    if touches(command, facts.settings, &connection.client) && plan.is_for_own_shard() {
        sample(connection, command, arguments);
    }
    // Keys are registered before they are read, or a write in between would not invalidate them.
    if connection.recipient.tracking.is_on()
        && !matches!(plan.place, Place::Queued | Place::Shard(_) | Place::Spread)
    {
        connection.recipient.track(command, arguments.words());
    }
    if facts.checks_slots {
        slot_use::check(connection, replies, pass, command, arguments);
    }
    if replies.recorder.slot_use.sampler.is_due() {
        slot_use::sample(connection, replies, command, arguments);
    }
}

/// Records the bulk deletes of a transaction, at its EXEC.
pub(super) fn audit_queue(connection: &Connection, queue: &[Queued]) {
    let mut database = connection.database;
    for Queued {
        command, arguments, ..
    } in queue
    {
        database = command.selected_database(arguments).unwrap_or(database);
        if let Some((command, key_count)) = bulk_delete(command, arguments) {
            let description = log_deletion(&connection.login, command, key_count, database);
            connection
                .context
                .port
                .access
                .note_deletion(connection.login.gate.actor(), &description);
        }
    }
}

/// Records a command of the node if it affects other clients or erases a record.
pub(super) fn audit_node_command(
    context: &RedisContext,
    login: &Login,
    command: &Command,
    arguments: &[Bytes],
) {
    let is_log = command.route == Route::Node(NodeCommand::Acl(AclCommand::Log));
    let description = if command.is(Property::Audited) {
        command.name.replace('|', " ")
    } else if is_log && arguments.get(2).is_some_and(|word| is(word, "reset")) {
        "acl log reset".to_owned()
    } else {
        return;
    };
    context.port.access.note(login.gate.actor(), &description);
}

/// Returns whether it is a bulk delete that this node's slow log shows.
#[cold]
fn audit_planned(
    connection: &Connection,
    plan: Plan,
    command: &'static Command,
    words: &[Bytes],
) -> bool {
    let (access, login) = (&connection.context.port.access, &connection.login);
    // The serving node records what is relayed to it.
    let is_relayed = matches!(plan.locality, Locality::Elsewhere(_));
    let Some((command, key_count)) = bulk_delete(command, words).filter(|_| !is_relayed) else {
        return false;
    };
    if !matches!(plan.place, Place::Queued) {
        let description = log_deletion(login, command, key_count, connection.database);
        // Each shard writes its own record of a flush.
        if !(plan.locality == Locality::Spread && is_flush(command)) {
            access.note_deletion(login.gate.actor(), &description);
        }
    }
    true
}

/// Logs a bulk delete on this node, and returns the text of its record.
fn log_deletion(login: &Login, command: &Command, key_count: usize, database: u8) -> String {
    let (by, name) = (&login.caller, command.name);
    let log_cleared = |database: u8, database_last: u8| {
        tracing::info!(target: AUDIT_TARGET, %by, database, database_last, "a client clears databases");
    };
    if command.is(Property::ClearsAllDatabases) {
        log_cleared(0, DATABASE_COUNT - 1);
        name.to_owned()
    } else if command.is(Property::ClearsDatabase) {
        log_cleared(database, database);
        format!("{name} in database {database}")
    } else if command.is(Property::DeletesKeys) {
        tracing::info!(target: AUDIT_TARGET, %by, keys = key_count, "a client deletes many keys");
        format!("{name} of {key_count} keys in database {database}")
    } else {
        name.to_owned()
    }
}

/// Whether the command counts as a use of its keys.
#[inline]
fn touches(command: &Command, settings: Settings, client: &Client) -> bool {
    match settings.eviction_order() {
        // The revision of a key already says when it was written.
        Some(Order::Recency) if command.has(Flag::DenyOom) => false,
        Some(Order::Recency | Order::Frequency) => {
            command.is(Property::AlwaysTouches)
                || !(command.is(Property::NeverTouches) || client.details().no_touch)
        }
        _ => false,
    }
}

fn sample(connection: &Connection, command: &Command, arguments: &Arguments<'_>) {
    let samples = &connection.context.registry().samples;
    if matches!(command.keys, Keys::OneKey) {
        samples.add(connection.database, arguments.first());
    } else if !command.is(Property::DeletesKeys) {
        for key in command.keys_of(arguments.words()) {
            samples.add(connection.database, key);
        }
    }
}
