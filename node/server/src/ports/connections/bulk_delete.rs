//! Which deletes are large enough for an audit record, on either port.

use kelp_redis::command::{Command, Property};

/// A request that deletes this many keys is audited. Routine cleanups delete fewer.
pub(crate) const KEYS_MANY: usize = 1_000;

/// Whether a Redis command with this many arguments after its name is a bulk delete.
#[inline]
pub(crate) fn deletes_much(command: &Command, argument_count: usize) -> bool {
    command.replaces_database()
        || (command.is(Property::DeletesKeys) && argument_count >= KEYS_MANY)
}
