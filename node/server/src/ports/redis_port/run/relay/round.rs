//! The start and the early end of a round, in the session that serves another node.

use kelp_state::shard::Target;
use kelp_wire::RespArguments;

use crate::ports::failure::PORT_ERROR;
use crate::ports::redis_port::connection::Connection;
use crate::ports::redis_port::relay::preamble::{self, Preamble};
use crate::ports::redis_port::replies::Replies;
use crate::ports::redis_port::run::Next;

/// Takes the [`Preamble`] of another node, which has no reply. Returns false for any other command.
#[cold]
pub(crate) fn take_preamble(
    connection: &mut Connection,
    replies: &Replies,
    name: &[u8],
    arguments: RespArguments<'_>,
) -> bool {
    let argument = arguments
        .get(1)
        .filter(|_| connection.hops > 0 && name == preamble::NAME);
    let Some(preamble) = argument.and_then(Preamble::decode) else {
        return false;
    };
    connection.database = preamble.database;
    connection.version = preamble.version;
    connection.numbers = preamble.numbers(replies.slots.next_slot()).map(Box::new);
    connection.client.details().no_touch = preamble.is_no_touch;
    !preamble.is_transaction || connection.transaction.begin().is_ok()
}

/// Ends a numbered round at a command of another shard. Nothing behind it has been parsed.
pub(super) fn turn_back(connection: &Connection, target: Target) -> Next {
    connection.client.quit();
    let reply = [&[PORT_ERROR], target.to_string().as_bytes(), b"\r\n"].concat();
    Next::Shared(reply.into())
}
