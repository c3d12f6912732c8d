//! The commands that a connection to the Sentinel port may not send.

use kelp_redis::arguments::shown;
use kelp_redis::command::Command;

use crate::ports::failure::Failure;
use crate::ports::redis_port::RedisContext;
use crate::ports::redis_port::node::sentinel::NO_MASTER;

/// The commands of Redis Sentinel, except SHUTDOWN, which Kelp lacks.
const COMMANDS: [&str; 14] = [
    "acl",
    "auth",
    "client",
    "command",
    "hello",
    "info",
    "ping",
    "psubscribe",
    "publish",
    "punsubscribe",
    "role",
    "sentinel",
    "subscribe",
    "unsubscribe",
];

/// The commands with which clients open a connection. In RESP2 they send AUTH, or else PING.
const HANDSHAKES: [&str; 3] = ["auth", "hello", "ping"];

/// Why the Sentinel port does not take a command. A name that no port knows takes the usual way,
/// which also recognises HTTP.
#[cold]
pub(crate) fn refusal(context: &RedisContext, name: &[u8]) -> Option<Failure> {
    let command = Command::find(name)?;
    if !COMMANDS.contains(&command.name) {
        // Clients recognise the start of this error.
        return Some(Failure::new(format!(
            "ERR unknown command '{}' on the Sentinel port; SENTINEL MASTERS names the port for data",
            shown(name)
        )));
    }
    // Lettuce stays with the first Sentinel whose handshake succeeds.
    let is_handshake = HANDSHAKES.contains(&command.name);
    (is_handshake && context.registry().sentinel.is_down()).then_some(NO_MASTER)
}
