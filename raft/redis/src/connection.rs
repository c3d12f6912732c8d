//! Commands about the connection. The node executes those that scripts cannot call.

use bytes::Bytes;

use crate::arguments::is;
use crate::route::NodeCommand::{AllNodes, Client, Connection};
use crate::route::{AllNodesCommand, ClientCommand, ConnectionCommand, DirectCommand};
use crate::table::{commands, help};
use crate::{Context, Error, Reply, Result, Rules, arguments};

commands! {
    Connection:
    "client|help" 2 [Loading; KeepsCaching DescribesTable] NoKey, Stateless => help, "5.0.0"
        "Lists the subcommands.";
    "auth" -2 [NoScript Loading Fast NoAuth] NoKey, Node(Connection(ConnectionCommand::Auth)), "1.0.0"
        "Logs in.";
    "client" -2 [] NoKey, Container, "2.4.0"
        "Manages connections.";
    "client|caching" 3 [NoScript Loading; KeepsCaching] NoKey, Node(Client(ClientCommand::Caching)), "6.0.0"
        "Chooses whether the next command's keys are tracked.";
    "client|capa" -3 [NoScript Loading; KeepsCaching] NoKey, Node(Client(ClientCommand::Capabilities)), "8.0.0"
        "Names what the client can do, which CLIENT LIST shows.";
    "client|getname" 2 [NoScript Loading; KeepsCaching] NoKey, Node(Client(ClientCommand::GetName)), "2.6.9"
        "Returns the name of the connection.";
    "client|getredir" 2 [NoScript Loading; KeepsCaching] NoKey, Node(Client(ClientCommand::GetRedirect)), "6.0.0"
        "Returns the id that receives the invalidations.";
    "client|id" 2 [NoScript Loading; KeepsCaching] NoKey, Node(Client(ClientCommand::Id)), "5.0.0"
        "Returns the id of the connection.";
    "client|info" 2 [NoScript Loading; KeepsCaching] NoKey, Node(Client(ClientCommand::Info)), "6.2.0"
        "Describes the connection.";
    "client|kill" -3 [Admin NoScript Loading; AffectsOthers Audited KeepsCaching] NoKey, Node(AllNodes(AllNodesCommand::ClientKill)), "2.4.0"
        "Closes connections, on any node." { option_rule: (Rules::has_valkey_client_filters, kills_by_valkey_filter) };
    "client|list" -2 [Admin NoScript Loading; KeepsCaching] NoKey, Node(AllNodes(AllNodesCommand::ClientList)), "2.4.0"
        "Describes the connections of all nodes." { option_rule: (Rules::has_valkey_client_filters, lists_by_valkey_filter) };
    "client|no-evict" 3 [Admin NoScript Loading; KeepsCaching] NoKey, Node(Client(ClientCommand::NoEvict)), "7.0.0"
        "Sets a flag that CLIENT LIST shows.";
    "client|no-touch" 3 [NoScript Loading; KeepsCaching] NoKey, Node(Client(ClientCommand::NoTouch)), "7.2.0"
        "Stops the connection's reads from counting for eviction.";
    "client|pause" -3 [Admin NoScript Loading; OneOptionalArgument AffectsOthers Audited KeepsCaching] NoKey, Node(AllNodes(AllNodesCommand::ClientPause)), "3.0.0"
        "Delays commands on the Redis ports of all nodes.";
    "client|reply" 3 [NoScript Loading; KeepsCaching] NoKey, Node(Client(ClientCommand::Reply)), "3.2.0"
        "Turns replies on or off.";
    "client|setinfo" 4 [NoScript Loading; KeepsCaching] NoKey, Node(Client(ClientCommand::SetInfo)), "7.2.0"
        "Names the client library.";
    "client|setname" 3 [NoScript Loading; KeepsCaching] NoKey, Node(Client(ClientCommand::SetName)), "2.6.9"
        "Names the connection.";
    "client|tracking" -3 [NoScript Loading; KeepsCaching] NoKey, Node(Client(ClientCommand::Tracking)), "6.0.0"
        "Turns invalidation messages on or off.";
    "client|trackinginfo" 2 [NoScript Loading; KeepsCaching] NoKey, Node(Client(ClientCommand::TrackingInfo)), "6.2.0"
        "Returns the tracking options.";
    "client|unblock" -3 [Admin NoScript Loading; OneOptionalArgument AffectsOthers Audited KeepsCaching] NoKey, Node(AllNodes(AllNodesCommand::ClientUnblock)), "5.0.0"
        "Ends another connection's blocking command.";
    "client|unpause" 2 [Admin NoScript Loading; AffectsOthers Audited KeepsCaching] NoKey, Node(AllNodes(AllNodesCommand::ClientUnpause)), "6.2.0"
        "Ends a pause.";
    "echo" 2 [Loading Fast] NoKey, Stateless => (|_, arguments| Ok(Reply::Bulk(arguments[1].clone()))), "1.0.0"
        "Returns its argument.";
    "hello" -1 [NoScript Loading Fast NoAuth] NoKey, Node(Connection(ConnectionCommand::Hello)), "6.0.0"
        "Chooses the protocol version.";
    "kelp.reads" -2 [NoScript Loading Fast; OutsideTransactions] NoKey, Node(Connection(ConnectionCommand::Reads)), "7.2.0"
        "Chooses whether the connection's reads may be stale.";
    "ping" -1 [Loading Fast] NoKey, Direct(DirectCommand::Ping) => ping, "1.0.0"
        "Shows that the connection works.";
    "quit" -1 [NoScript Loading Fast NoAuth] NoKey, Node(Connection(ConnectionCommand::Quit)), "1.0.0"
        "Closes the connection.";
    "reset" 1 [NoScript Loading Fast NoAuth] NoKey, Node(Connection(ConnectionCommand::Reset)), "6.2.0"
        "Returns the connection to its initial state.";
    "select" 2 [Loading Fast] NoKey, Direct(DirectCommand::Select) => select, "1.0.0"
        "Chooses the database.";
}

/// The commands of transactions.
pub(crate) mod transactions {
    use crate::route::NodeCommand::Transaction;
    use crate::route::TransactionCommand;

    crate::table::commands! {
        Transactions:
        "discard" 1 [NoScript Loading Fast] NoKey, Node(Transaction(TransactionCommand::Discard)), "2.0.0"
            "Drops the queued commands.";
        "exec" 1 [NoScript] NoKey, Node(Transaction(TransactionCommand::Exec)), "1.2.0"
            "Executes the queued commands atomically.";
        "multi" 1 [NoScript Loading Fast] NoKey, Node(Transaction(TransactionCommand::Multi)), "1.2.0"
            "Starts queuing commands.";
        "unwatch" 1 [NoScript Loading Fast] NoKey, Node(Transaction(TransactionCommand::Unwatch)), "2.2.0"
            "Forgets the watched keys.";
        "watch" -2 [NoScript Fast; NeverTouches] Range(1, -1, 1): Read, Node(Transaction(TransactionCommand::Watch)), "2.2.0"
            "Makes the next EXEC depend on keys staying unchanged.";
    }
}

/// Whether a CLIENT KILL has more than the filters of Redis. An older node would refuse it, after
/// the others have closed their connections.
fn kills_by_valkey_filter(arguments: &[Bytes]) -> bool {
    const NAMES: [&str; 7] = ["id", "type", "addr", "laddr", "user", "maxage", "skipme"];
    let is_of_redis = |filter: &[Bytes]| {
        matches!(filter, [name, value]
            if NAMES.iter().any(|own| is(name, own)) && !(is(name, "type") && is(value, "primary")))
    };
    arguments.len() > 3 && !arguments[2..].chunks(2).all(is_of_redis)
}

/// Like `kills_by_valkey_filter`, for CLIENT LIST.
fn lists_by_valkey_filter(arguments: &[Bytes]) -> bool {
    match &arguments[2..] {
        [] | [_] => false,
        [name, value] if is(name, "type") => is(value, "primary"),
        [name, ids @ ..] => !is(name, "id") || ids.iter().any(|id| arguments::integer(id).is_err()),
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
