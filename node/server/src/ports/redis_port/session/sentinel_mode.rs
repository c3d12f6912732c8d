//! The commands that a connection to the Sentinel port may not send.

use kelp_redis::arguments::shown;
use kelp_redis::command::Command;

use crate::ports::failure::Failure;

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

/// Whether only the other Redis ports have this command. A name that no port knows takes the usual
/// way, which also recognises HTTP.
#[cold]
pub(crate) fn lacks(name: &[u8]) -> bool {
    Command::find(name).is_some_and(|command| !COMMANDS.contains(&command.name))
}

/// Clients recognise the start of this error.
#[cold]
pub(crate) fn unknown_command(name: &[u8]) -> Failure {
    Failure::new(format!(
        "ERR unknown command '{}' on the Sentinel port; SENTINEL MASTERS names the port for data",
        shown(name)
    ))
}
