//! The audit records of commands that delete much, or that change or observe a node.
//!
//! A record precedes its command, and names neither keys nor values. CONFIG SET and the changes of
//! users write their own.

use bytes::Bytes;
use kelp_redis::DATABASE_COUNT;
use kelp_redis::arguments::is;
use kelp_redis::command::{Command, Property};
use kelp_redis::route::{AclCommand, NodeCommand, Route};

use super::login::Login;
use crate::observe::logs::AUDIT_TARGET;
use crate::ports::redis_port::RedisContext;

/// Records a command that is a bulk delete.
pub(super) fn audit_deletion(
    context: &RedisContext,
    login: &Login,
    command: &Command,
    key_count: usize,
    database: u8,
) {
    let description = log_deletion(login, command, key_count, database);
    context
        .port
        .access
        .note_deletion(login.gate.actor(), &description);
}

/// Logs a bulk delete on this node, and returns the text of its record.
pub(super) fn log_deletion(
    login: &Login,
    command: &Command,
    key_count: usize,
    database: u8,
) -> String {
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
