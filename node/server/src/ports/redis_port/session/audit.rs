//! The audit records of commands that delete much, or that change or observe a node.
//!
//! A record precedes its command, and names neither keys nor values. CONFIG SET and the changes of
//! users write their own.

use bytes::Bytes;
use kelp_redis::DATABASE_COUNT;
use kelp_redis::arguments::is;
use kelp_redis::table::Spec;

use super::Session;
use crate::observe::logs::AUDIT_TARGET;
use crate::ports::client_port::KEYS_MANY;

impl Session {
    /// Records a command for which [`deletes_much`] holds.
    pub(super) fn audit_deletion(&self, spec: &Spec, key_count: usize, database: u8) {
        let (by, name) = (&self.caller, spec.name);
        let log_cleared = |database: u8, database_last: u8| {
            tracing::info!(target: AUDIT_TARGET, %by, database, database_last, "a client clears databases");
        };
        let description = match name {
            "flushall" => {
                log_cleared(0, DATABASE_COUNT - 1);
                name.to_owned()
            }
            "flushdb" => {
                log_cleared(database, database);
                format!("{name} in database {database}")
            }
            "swapdb" => name.to_owned(),
            _ => {
                tracing::info!(target: AUDIT_TARGET, %by, keys = key_count, "a client deletes many keys");
                format!("{name} of {key_count} keys in database {database}")
            }
        };
        let access = &self.context.port.access;
        access.note_deletion(self.gate.actor(), &description);
    }

    /// Records a command of the node if it affects other clients or erases a record.
    pub(super) fn audit_node_command(&self, spec: &Spec, arguments: &[Bytes]) {
        let description = match spec.name {
            "acl|log" if arguments.get(2).is_some_and(|word| is(word, "reset")) => {
                "acl log reset".to_owned()
            }
            name if affects_node(spec) => name.replace('|', " "),
            _ => return,
        };
        let access = &self.context.port.access;
        access.note(self.gate.actor(), &description);
    }
}

/// Whether a command with this many arguments after its name is a bulk delete.
#[inline]
pub(super) fn deletes_much(spec: &Spec, argument_count: usize) -> bool {
    match spec.name {
        "flushall" | "flushdb" | "swapdb" => true,
        "del" | "unlink" => argument_count >= KEYS_MANY,
        _ => false,
    }
}

/// Whether the command always affects or observes other clients, or erases what the node has recorded.
pub(super) fn affects_node(spec: &Spec) -> bool {
    matches!(
        spec.name,
        "client|kill"
            | "client|pause"
            | "client|unblock"
            | "client|unpause"
            | "config|resetstat"
            | "latency|reset"
            | "monitor"
            | "slowlog|reset"
    )
}
