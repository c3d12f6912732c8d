//! `kelp dev`: runs and controls a cluster of processes on one machine.
//!
//! ```text
//! kelp dev ──┬─ pipe ─> kelp start (node 1)      cluster.json: who runs where
//!            ├─ pipe ─> kelp start (node 2)      supervisor.json: who supervises
//!            └─ pipe ─> kelp start (node 3)      control/: requests and replies
//! ```
//!
//! Invariants:
//! - A child exits when its pipe closes, so none outlives the parent. The parent reaps every child.
//! - A process is signalled only by its parent, or after checking both its pid and start time.

pub(crate) mod child;
pub(crate) mod cluster;
pub(crate) mod cluster_file;
pub(crate) mod control;
pub(crate) mod growth;
pub(crate) mod http;
pub(crate) mod layout;
mod monitoring;
pub(crate) mod overview;
pub(crate) mod ports;
pub(crate) mod readiness;
mod running;
mod shards;
pub(crate) mod signals;
pub(crate) mod supervisor;
pub(crate) mod test_writes;

use std::path::PathBuf;

use clap::{Args, Subcommand, value_parser};
use cluster::{BASE_PORT, DevOptions, NODES_MAX, Place, TopologyOptions};
use control::Order;
use kelp_command::{Environment, Exit, Failure, block_on, terminal};

use crate::cluster::node_name::NodeName;
use crate::cluster::shard::routing::ShardChoice;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, after_help = EXAMPLES)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(super) struct DevArgs {
    #[command(subcommand)]
    command: Option<DevCommand>,
    /// Number of nodes, with --shards in each shard [default: 3, or as many as DIR holds]
    #[arg(
        long,
        value_name = "N",
        value_parser = value_parser!(u16).range(1..=i64::from(NODES_MAX)),
    )]
    nodes: Option<u16>,
    /// Divide a new cluster into N equal shards
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..))]
    shards: Option<u16>,
    /// Cluster directory; an existing cluster is resumed [default: kelp/dev/PORT in your
    /// data directory, such as ~/.local/share/kelp/dev/4800]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Start a new cluster whose data is deleted on exit
    #[arg(long, conflicts_with_all = ["dir", "fresh", "keep"])]
    temporary: bool,
    /// Delete the cluster that is in the directory, and start a new one
    #[arg(long)]
    fresh: bool,
    /// First port: node 1 uses PORT for clients, PORT+1 for peers and PORT+2 for HTTP; node 2
    /// starts at PORT+10, and so on; the console is at PORT+9; 0 picks free ports [default: 4800]
    #[arg(long, value_name = "PORT")]
    base_port: Option<u16>,
    /// First Redis port: node 1 uses PORT, node 2 uses PORT+1, and so on; 0 picks free ports
    /// [default: 6379, or free ports with --base-port 0]
    #[arg(long, value_name = "PORT")]
    resp_port: Option<u16>,
    /// First port for Redis Cluster clients: node 1 uses PORT, node 2 uses PORT+1, and so on
    /// [default: none; with --shards 7000, or free ports with --base-port 0]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    resp_cluster_port: Option<u16>,
    /// First port for Redis Sentinel clients: node 1 uses PORT, node 2 uses PORT+1, and so on
    /// [default: none]
    #[arg(long, value_name = "PORT", value_parser = value_parser!(u16).range(1..))]
    resp_sentinel_port: Option<u16>,
    /// Keep the data on exit, which is the default
    #[arg(long, hide = true)]
    keep: bool,
    /// Restart a killed node within a second
    #[arg(long)]
    restart: bool,
}

const EXAMPLES: &str = "\
Every node is a process of its own, with certificates and a data directory, so it can be killed
like a real one. DIR/cluster.json names addresses, process ids and log files. The console, at
http://127.0.0.1:4809 by default, shows the cluster in a browser. Ctrl-C stops all nodes. Their
data stays, and the same command resumes the cluster.

Examples:
  kelp dev                                  three nodes on ports 4800-4822 (Redis: 6379-6381)
  kelp dev --fresh                          the same, without the data of earlier starts
  kelp dev --nodes 1 --dir ./data           one node with its data in ./data, like redis-server
  kelp dev --temporary --base-port 0        on any free ports, and deleted at the end
  kelp dev --temporary --shards 4           four shards of three nodes (Redis Cluster: 7000-7011)
  kelp dev node kill 2                      kill -9 node 2; see what `kelp status` says
  kelp dev node start 2                     bring it back
  kelp dev node add --dir ./demo            one more node, if several clusters run";

#[derive(Debug, Subcommand)]
enum DevCommand {
    /// Start, stop, kill, halt, cut off or add a node in a running development cluster
    Node {
        #[command(subcommand)]
        action: NodeAction,
    },
}

#[derive(Debug, Subcommand)]
enum NodeAction {
    /// Start a node that is down
    Start(NodeArgs),
    /// Stop a node gracefully; it stays down
    Stop(NodeArgs),
    /// Kill a node as `kill -9` does; it stays down unless the cluster runs with --restart
    Kill(NodeArgs),
    /// Suspend a node as `kill -STOP` does; it keeps its connections and answers nothing
    Halt(NodeArgs),
    /// Let a halted node continue
    Resume(NodeArgs),
    /// Stop a node gracefully and start it again
    Restart(NodeArgs),
    /// Cut a node off from the other nodes; clients still reach it
    Cut(NodeArgs),
    /// Connect a node that is cut off
    Heal(NodeArgs),
    /// Add a node, which becomes a voter once it has caught up; `kelp member remove` removes one
    Add(AddArgs),
}

#[derive(Debug, Args)]
struct AddArgs {
    #[command(flatten)]
    choice: ShardChoice,
    /// The directory of the cluster, as `kelp dev` printed it [default: that of the only one that
    /// you run]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

#[derive(Debug, Args)]
struct NodeArgs {
    /// Node id, starting at 1
    #[arg(value_name = "N", value_parser = NodeName::parse_id)]
    node: u16,
    /// The directory of the cluster, as `kelp dev` printed it [default: that of the only one that
    /// you run]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

pub(super) fn run(args: DevArgs, environment: Environment<'_>) -> Result<Exit, Failure> {
    // Children die with the thread that spawned them, so spawn them on the main thread.
    match args.command {
        Some(DevCommand::Node { action }) => {
            let (order, args) = match action {
                NodeAction::Start(args) => (Order::Start, args),
                NodeAction::Stop(args) => (Order::Stop, args),
                NodeAction::Kill(args) => (Order::Kill, args),
                NodeAction::Halt(args) => (Order::Halt, args),
                NodeAction::Resume(args) => (Order::Resume, args),
                NodeAction::Restart(args) => (Order::Restart, args),
                NodeAction::Cut(args) => (Order::Cut, args),
                NodeAction::Heal(args) => (Order::Heal, args),
                NodeAction::Add(args) => {
                    let directory = args.dir.map_or_else(running::only_directory, Ok)?;
                    let node = block_on(growth::add_to_shard(&directory, args.choice))?;
                    let text = format!(
                        "node {} runs: client {}, redis {}\n",
                        node.id,
                        node.client,
                        node.resp.as_deref().unwrap_or("-")
                    );
                    terminal::data(text.as_bytes())?;
                    block_on(growth::show_join(&directory, &node, args.choice))?;
                    return Ok(Exit::Done);
                }
            };
            let directory = args.dir.map_or_else(running::only_directory, Ok)?;
            block_on(control::send(&directory, order, args.node))?;
            Ok(Exit::Done)
        }
        None => block_on(cluster::run(
            &DevOptions {
                nodes: args.nodes,
                place: match args.dir {
                    Some(directory) => Place::Kept(directory),
                    None if args.temporary => Place::Temporary,
                    None => Place::usual(args.base_port.unwrap_or(BASE_PORT), environment)?,
                },
                base_port: args.base_port,
                resp_port: args.resp_port,
                is_fresh: args.fresh,
                restart: args.restart,
            },
            TopologyOptions {
                shards: args.shards,
                cluster_port: args.resp_cluster_port,
                sentinel_port: args.resp_sentinel_port,
            },
        )),
    }
}
