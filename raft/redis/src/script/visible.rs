//! The commands that a script can see.
//!
//! A script's result must be equal on replicas of different versions. It therefore depends on no row
//! of the table except those of data commands, and a version may add node commands freely.

use bytes::Bytes;

use crate::arguments::is;
use crate::table::{self, Flag, Handler, Spec};

/// Commands of Redis 7.2 that are not data commands here, or have subcommands that are not. For a
/// script they are "not allowed" instead of "unknown". The list is part of the log format.
const REFUSED: &str = "acl asking auth bgrewriteaof bgsave client cluster command config debug discard \
    exec failover hello info lastsave latency lolwut memory module monitor multi \
    psubscribe psync pubsub punsubscribe quit readonly readwrite replconf replicaof reset role save \
    shutdown slaveof slowlog ssubscribe subscribe sunsubscribe sync unsubscribe unwatch \
    waitaof watch";

/// Finds a data command, or WAIT, without checking its arity.
pub(super) fn find(arguments: &[Bytes]) -> Option<&'static Spec> {
    /// Longer than the name of any command or subcommand. A search costs no steps.
    const NAME_BYTES_MAX: usize = 64;
    let name = |index: usize| {
        arguments
            .get(index)
            .filter(|name| name.len() <= NAME_BYTES_MAX)
    };
    let mut spec = table::find(name(0)?).filter(|spec| !spec.name.contains('|'))?;
    if matches!(spec.handler, Handler::Container) {
        spec = table::find(&[spec.name.as_bytes(), b"|", name(1)?].concat())?;
    }
    let is_data = matches!(spec.handler, Handler::Data(_))
        && !spec.has(Flag::Internal)
        && !spec.describes_table();
    (is_data || spec.name == "wait").then_some(spec)
}

/// Finds PUBSUB NUMSUB or SHARDNUMSUB. In a script they read the replicated counts of subscribers.
pub(super) fn find_numsub(arguments: &[Bytes]) -> Option<&'static Spec> {
    match arguments {
        [name, child, ..] if is(name, "pubsub") && is(child, "numsub") => {
            table::find(b"pubsub|numsub")
        }
        [name, child, ..] if is(name, "pubsub") && is(child, "shardnumsub") => {
            table::find(b"pubsub|shardnumsub")
        }
        _ => None,
    }
}

/// Whether a command that `find` does not find counts as known.
pub(super) fn is_refused(name: &[u8]) -> bool {
    REFUSED.split(' ').any(|refused| is(name, refused))
}

/// Whether it is the HELP of a command whose other subcommands are data commands.
pub(super) fn asks_for_help(arguments: &[Bytes]) -> bool {
    let parents = ["function", "object", "script", "xgroup", "xinfo"];
    matches!(arguments, [name, child] if is(child, "help") && parents.iter().any(|parent| is(name, parent)))
}
