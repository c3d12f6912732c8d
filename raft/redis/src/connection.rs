//! Commands about the connection. The node executes those that scripts cannot call.

use bytes::Bytes;

use crate::table::{commands, help};
use crate::{Context, Error, Reply, Result, arguments};

commands! {
    "connection":
    "client|help" 2 [Loading] NoKey, Data(help), "5.0.0"
        "Lists the subcommands.";
    "auth" -2 [NoScript Loading Fast NoAuth] NoKey, Node, "1.0.0"
        "Logs in.";
    "client" -2 [] NoKey, Container, "2.4.0"
        "Manages connections.";
    "client|caching" 3 [NoScript Loading] NoKey, Node, "6.0.0"
        "Chooses whether the next command's keys are tracked.";
    "client|getname" 2 [NoScript Loading] NoKey, Node, "2.6.9"
        "Returns the name of the connection.";
    "client|getredir" 2 [NoScript Loading] NoKey, Node, "6.0.0"
        "Returns the id that receives the invalidations.";
    "client|id" 2 [NoScript Loading] NoKey, Node, "5.0.0"
        "Returns the id of the connection.";
    "client|info" 2 [NoScript Loading] NoKey, Node, "6.2.0"
        "Describes the connection.";
    "client|kill" -3 [Admin NoScript Loading] NoKey, Node, "2.4.0"
        "Closes connections, on any node.";
    "client|list" -2 [Admin NoScript Loading] NoKey, Node, "2.4.0"
        "Describes the connections of all nodes.";
    "client|no-evict" 3 [Admin NoScript Loading] NoKey, Node, "7.0.0"
        "Sets a flag that CLIENT LIST shows.";
    "client|no-touch" 3 [NoScript Loading] NoKey, Node, "7.2.0"
        "Stops the connection's reads from counting for eviction.";
    "client|pause" -3 [Admin NoScript Loading] NoKey, Node, "3.0.0"
        "Delays commands on the Redis ports of all nodes.";
    "client|reply" 3 [NoScript Loading] NoKey, Node, "3.2.0"
        "Turns replies on or off.";
    "client|setinfo" 4 [NoScript Loading] NoKey, Node, "7.2.0"
        "Names the client library.";
    "client|setname" 3 [NoScript Loading] NoKey, Node, "2.6.9"
        "Names the connection.";
    "client|tracking" -3 [NoScript Loading] NoKey, Node, "6.0.0"
        "Turns invalidation messages on or off.";
    "client|trackinginfo" 2 [NoScript Loading] NoKey, Node, "6.2.0"
        "Returns the tracking options.";
    "client|unblock" -3 [Admin NoScript Loading] NoKey, Node, "5.0.0"
        "Ends another connection's blocking command.";
    "client|unpause" 2 [Admin NoScript Loading] NoKey, Node, "6.2.0"
        "Ends a pause.";
    "echo" 2 [Loading Fast] NoKey, Data(|_, arguments| Ok(Reply::Bulk(arguments[1].clone()))), "1.0.0"
        "Returns its argument.";
    "hello" -1 [NoScript Loading Fast NoAuth] NoKey, Node, "6.0.0"
        "Chooses the protocol version.";
    "ping" -1 [Loading Fast] NoKey, Data(ping), "1.0.0"
        "Shows that the connection works.";
    "quit" -1 [NoScript Loading Fast NoAuth] NoKey, Node, "1.0.0"
        "Closes the connection.";
    "reset" 1 [NoScript Loading Fast NoAuth] NoKey, Node, "6.2.0"
        "Returns the connection to its initial state.";
    "select" 2 [Loading Fast] NoKey, Data(select), "1.0.0"
        "Chooses the database.";
}

/// The commands of transactions.
pub(crate) mod transactions {
    crate::table::commands! {
        "transactions":
        "discard" 1 [NoScript Loading Fast] NoKey, Node, "2.0.0"
            "Drops the queued commands.";
        "exec" 1 [NoScript] NoKey, Node, "1.2.0"
            "Executes the queued commands atomically.";
        "multi" 1 [NoScript Loading Fast] NoKey, Node, "1.2.0"
            "Starts queuing commands.";
        "unwatch" 1 [NoScript Loading Fast] NoKey, Node, "2.2.0"
            "Forgets the watched keys.";
        "watch" -2 [NoScript Fast] Range(1, -1, 1), Node, "2.2.0"
            "Makes the next EXEC depend on keys staying unchanged.";
    }
}

fn ping(_: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    match arguments {
        [_] => Ok(Reply::simple("PONG")),
        [_, text] => Ok(Reply::Bulk(text.clone())),
        _ => Err(Error::arity("ping")),
    }
}

fn select(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    context.database = arguments::database(&arguments[1])?;
    Ok(Reply::ok())
}
