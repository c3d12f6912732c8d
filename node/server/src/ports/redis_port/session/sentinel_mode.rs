//! The commands that a connection to the Sentinel port may not send.

use kelp_redis::arguments::shown;
use kelp_redis::command::Command;
use kelp_redis::route::{ClientCommand, DirectCommand, NodeCommand, Route};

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
pub(super) fn lacks(name: &[u8]) -> bool {
    Command::find(name).is_some_and(|command| !COMMANDS.contains(&command.name))
}

/// Clients recognise the start of this error.
#[cold]
pub(super) fn unknown_command(name: &[u8]) -> Failure {
    Failure::new(format!(
        "ERR unknown command '{}' on the Sentinel port; SENTINEL MASTERS names the port for data",
        shown(name)
    ))
}

/// The error for a command that would send or receive messages of applications.
pub(super) fn sentinel_refusal(command: &Command) -> Option<Failure> {
    matches!(
        command.route,
        Route::Direct(DirectCommand::Publish(_))
            | Route::Node(NodeCommand::Client(ClientCommand::Tracking))
    )
    .then(|| Failure::of("ERR the Sentinel port carries no messages of applications"))
}
