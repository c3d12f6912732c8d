//! `kelp leader`: shows the leader or transfers leadership.

use clap::{Args, Subcommand};
use kelp_admin::cluster_view::ClusterView;
use kelp_command::{Exit, Failure, block_on, terminal};
use kelp_server::ports::services::members::RequestedChange;
use serde_json::json;

use super::member::request_change;
use super::node_name::NodeName;
use super::shard::routing::{Routing, ShardChoice};
use super::status::query_members;
use crate::base::connection::Target;
use crate::base::{ClientArgs, Context, OutputFormat};

#[derive(Debug, Args)]
pub(crate) struct LeaderArgs {
    #[command(subcommand)]
    command: LeaderCommand,
}

#[derive(Debug, Subcommand)]
enum LeaderCommand {
    /// Show the current leader
    Show(ShowArgs),
    /// Transfer leadership to another node; writes pause for a few milliseconds and none is lost
    Move(MoveArgs),
}

#[derive(Debug, Args)]
struct ShowArgs {
    #[command(flatten)]
    choice: ShardChoice,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Use this to take load off a running node. A graceful stop transfers leadership automatically.

Examples:
  kelp leader move       to the node with the longest log
  kelp leader move 2     to node 2")]
struct MoveArgs {
    /// Id of the new leader [default: the node with the longest log]
    #[arg(value_name = "N")]
    node: Option<NodeName>,
    #[command(flatten)]
    choice: ShardChoice,
    #[command(flatten)]
    client: ClientArgs,
}

pub(crate) fn run(args: LeaderArgs, context: Context<'_>) -> Result<Exit, Failure> {
    match args.command {
        LeaderCommand::Show(args) => {
            let target = args.client.resolve(context)?;
            let (mut report, mut answers) = block_on(query_members(&target))?;
            let routing = block_on(Routing::find(&target))?;
            let shard = routing.choose(args.choice, None)?;
            if !routing.shards().is_empty() {
                (report, answers) = block_on(query_members(&routing.target(shard)))?;
            }
            // A node that is cut off remembers its last leader, which may be itself.
            let heard = report.leader.filter(|_| report.hears_leader);
            let leader = ClusterView::new(report.cluster_id, &answers).leader();
            let message =
                "no node leads now among those that answer: `kelp status` shows who is missing";
            let leader = leader
                .or(heard)
                .ok_or_else(|| Failure::unavailable(message))?;
            print(&target, leader)
        }
        LeaderCommand::Move(args) => {
            let target = args.client.resolve(context)?;
            let id = args
                .node
                .map(|node| block_on(node.id(&target)))
                .transpose()?;
            let target = block_on(args.choice.target(&target, id))?;
            let done = request_change(&target, RequestedChange::Lead { id }, None)?;
            print(&target, done.id)
        }
    }
}

fn print(target: &Target, leader: u16) -> Result<Exit, Failure> {
    match target.output {
        OutputFormat::Table => terminal::line(format!("node {leader} leads"))?,
        OutputFormat::Json => terminal::line(json!({ "leader": leader }))?,
        OutputFormat::Raw => terminal::line(leader)?,
    }
    Ok(Exit::Done)
}
