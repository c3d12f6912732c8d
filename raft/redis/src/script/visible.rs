//! The commands that a script can see.
//!
//! A script's result must be equal on replicas of different versions. It therefore depends on no row
//! of the table except data commands and those with `in_script`. A version may add others freely.

use bytes::Bytes;

use crate::Context;
use crate::arguments::is;
use crate::command::{Command, Property};
use crate::table::{Flag, Handler};

/// Commands of Redis 7.2 that are not data commands here, or have subcommands that are not. For a
/// script they are "not allowed" instead of "unknown". The list is part of the log format.
const REFUSED: &str = "acl asking auth bgrewriteaof bgsave client cluster command config debug discard \
    exec failover hello info lastsave latency lolwut memory module monitor multi \
    psubscribe psync pubsub punsubscribe quit readonly readwrite replconf replicaof reset role save \
    shutdown slaveof slowlog ssubscribe subscribe sunsubscribe sync unsubscribe unwatch \
    waitaof watch";

/// Finds a command that scripts see at the cluster's feature version, without checking its arity.
pub(super) fn find(context: &Context<'_>, arguments: &[Bytes]) -> Option<&'static Command> {
    /// Longer than the name of any command or subcommand. A search costs no steps.
    const NAME_BYTES_MAX: usize = 64;
    let name = |index: usize| {
        arguments
            .get(index)
            .filter(|name| name.len() <= NAME_BYTES_MAX)
    };
    let mut command = Command::find(name(0)?).filter(|command| !command.is_subcommand)?;
    if matches!(command.handler, Handler::Container) {
        command = Command::find(&[command.name.as_bytes(), b"|", name(1)?].concat())?;
    }
    let is_data = matches!(command.handler, Handler::Data(_))
        && !command.has(Flag::Internal)
        && !command.is(Property::DescribesTable);
    let is_known = command.is_known(context.rules)
        && (command.extras.script_rule).is_none_or(|rule| rule(context.rules));
    (is_known && (is_data || command.extras.in_script.is_some())).then_some(command)
}

/// Whether a command that `find` does not find counts as known.
pub(super) fn is_refused(name: &[u8]) -> bool {
    REFUSED.split(' ').any(|refused| is(name, refused))
}

/// Whether it is the HELP of a command whose other subcommands are data commands. Like `REFUSED`,
/// the list is part of the log format, so it does not follow the table.
pub(super) fn asks_for_help(arguments: &[Bytes]) -> bool {
    let parents = ["function", "object", "script", "xgroup", "xinfo"];
    matches!(arguments, [name, child] if is(child, "help") && parents.iter().any(|parent| is(name, parent)))
}
