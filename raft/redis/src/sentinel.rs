//! The commands with which clients of Redis Sentinel find a node. The node executes them.

use crate::route::NodeCommand::Sentinel;
use crate::route::SentinelCommand;
use crate::table::{commands, help};

commands! {
    Server:
    "sentinel" -2 [] NoKey, Container, "2.8.4"
        "Names a node that can serve, as Redis Sentinel names a master.";
    "sentinel|get-master-addr-by-name" 3 [NoScript Loading; Free] NoKey, Node(Sentinel(SentinelCommand::MasterAddress)), "2.8.4"
        "Returns the host and port of that node, for any name.";
    "sentinel|help" 2 [Loading; DescribesTable] NoKey, Stateless => help, "6.2.0"
        "Lists the subcommands.";
    "sentinel|master" 3 [NoScript Loading; Free] NoKey, Node(Sentinel(SentinelCommand::Master)), "2.8.4"
        "Describes that node, for any name.";
    "sentinel|masters" 2 [NoScript Loading; Free] NoKey, Node(Sentinel(SentinelCommand::Masters)), "2.8.4"
        "Describes that node once for each name in `sentinel_names`.";
    "sentinel|replicas" 3 [NoScript Loading; Free] NoKey, Node(Sentinel(SentinelCommand::Replicas)), "5.0.0"
        "Returns an empty list, because no node is read-only.";
    "sentinel|sentinels" 3 [NoScript Loading; Free] NoKey, Node(Sentinel(SentinelCommand::Sentinels)), "2.8.4"
        "Describes the other nodes that answer.";
    "sentinel|slaves" 3 [NoScript Loading; Free] NoKey, Node(Sentinel(SentinelCommand::Replicas)), "2.8.0"
        "The older name of REPLICAS.";
}
